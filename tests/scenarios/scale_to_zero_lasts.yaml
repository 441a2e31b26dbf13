# `scale 0` has no end, also with an autoscaler.
objects:
  - {deployment: web, replicas: 6}
  - {hpa: web, min: 2, max: 10}
command: {line: scale deploy/web 0}
events:
  - check: {state: succeeded}
  - advance: 2h
expect:
  fields: {/spec/replicas: 0}
  cards: [{request: 1, status: Succeeded}]
