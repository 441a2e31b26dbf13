# `hpa set --max` makes the cap last.
objects:
  - {deployment: web, replicas: 6}
  - {hpa: web, min: 2, max: 10}
command: {line: scale deploy/web 4}
events:
  - until: waiting
  - ask: {line: hpa set deploy/web --max 4}
  - check: {state: succeeded}
  - advance: 1h
expect:
  fields: {/spec/minReplicas: 2, /spec/maxReplicas: 4}
