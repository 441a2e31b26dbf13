# More replicas end the cap, and the maximum returns to its lasting value.
objects:
  - {deployment: web, replicas: 6}
  - {hpa: web, min: 2, max: 10}
command: {line: scale deploy/web 4}
events:
  - until: waiting
  - ask: {line: scale deploy/web 7, by: bob}
expect:
  state: succeeded
  fields: {/spec/minReplicas: 7, /spec/maxReplicas: 10}
