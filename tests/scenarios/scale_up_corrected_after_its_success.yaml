# A mistyped number succeeds within seconds. Its correction still replaces the raised maximum.
objects:
  - {deployment: web, replicas: 4}
  - {hpa: web, min: 3, max: 8}
command: {line: scale deploy/web 12}
events:
  - check: {state: succeeded, fields: {/spec/minReplicas: 12, /spec/maxReplicas: 12}}
  - ask: {line: scale deploy/web 5}
  - check:
      fields: {/spec/minReplicas: 5, /spec/maxReplicas: 5}
      cards: [{request: 2, status: In effect, says: ["corrects request {1}", returns to a maximum of 8]}]
  - advance: 1h
expect:
  fields: {/spec/minReplicas: 5, /spec/maxReplicas: 8}
