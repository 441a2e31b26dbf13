# The earlier number brings all pods back, also those above the lasting minimum.
objects:
  - {deployment: web, replicas: 6}
  - {hpa: web, min: 2, max: 10}
command: {line: scale deploy/web 2}
events:
  - until: waiting
  - ask: {line: scale deploy/web 6}
  - check:
      fields: {/spec/minReplicas: 6, /spec/maxReplicas: 10}
      cards: [{request: 1, status: Ended}, {request: 2, status: In effect}]
  - advance: 1h
expect:
  fields: {/spec/minReplicas: 2, /spec/maxReplicas: 10}
