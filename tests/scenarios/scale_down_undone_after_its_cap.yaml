# The lowered minimum has an undo, also if another request has taken the maximum.
objects:
  - {deployment: web, replicas: 4}
  - {hpa: web, min: 3, max: 8}
command: {line: scale deploy/web 2}
events:
  - until: waiting
  - ask: {line: hpa set deploy/web --max 2}
  - check:
      cards:
        - {request: 1, status: Ended, says: ["request {2} has replaced it"], offers_undo: true}
        - {request: 2, status: Succeeded}
  - undo: 2
  - check: {fields: {/spec/maxReplicas: 8}, cards: [{request: 3, status: Succeeded, never: [came later]}]}
  - undo: 1
expect:
  fields: {/spec/minReplicas: 3, /spec/maxReplicas: 8}
