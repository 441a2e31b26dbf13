# The lowered minimum lasts, so its card says that it ends a temporary one.
objects:
  - {deployment: web, replicas: 2}
  - {hpa: web, min: 2, max: 8}
command: {line: hpa set deploy/web --min 5 --for 2h}
events:
  - until: waiting
  - ask: {line: scale deploy/web 1, by: bob}
  - check:
      cards:
        - {request: 1, status: Ended, says: ["{2}"]}
        - {request: 2, status: In effect, says: [replaces the temporary change, for good], never: [while both last]}
  - advance: 1h
expect:
  fields: {/spec/minReplicas: 1, /spec/maxReplicas: 8}
