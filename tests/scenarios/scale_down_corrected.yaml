# A correction replaces both mistyped bounds, and holds its pods for an hour.
objects:
  - {deployment: web, replicas: 6}
  - {hpa: web, min: 2, max: 10}
command: {line: scale deploy/web 1}
events:
  - until: waiting
  - ask: {line: scale deploy/web 4}
  - check:
      fields: {/spec/minReplicas: 4, /spec/maxReplicas: 4}
      lasting: {/spec/minReplicas: 2, /spec/maxReplicas: 10}
      cards:
        - {request: 1, status: Ended, says: ["{2}"], offers_undo: false}
        - {request: 2, status: In effect, says: [returns to a minimum of 2 and a maximum of 10]}
  - advance: 1h
expect:
  fields: {/spec/minReplicas: 2, /spec/maxReplicas: 10}
