# `scale` down lowers the minimum for good, and caps the maximum for an hour.
objects:
  - {deployment: web, replicas: 6}
  - {hpa: web, min: 2, max: 10}
command: {line: scale deploy/web 1}
events:
  - check:
      fields: {/spec/minReplicas: 1, /spec/maxReplicas: 1}
      lasting: {/spec/minReplicas: 1, /spec/maxReplicas: 10}
      cards: [{request: 1, status: In effect, says: [returns to a maximum of 10, hpa set --max, for good]}]
  - advance: 1h
  - check: {state: succeeded, fields: {/spec/minReplicas: 1, /spec/maxReplicas: 10}}
  - undo: 1
expect:
  fields: {/spec/minReplicas: 2, /spec/maxReplicas: 10}
  cards: [{request: 2, status: Succeeded, says: [adds 1 pod]}]
