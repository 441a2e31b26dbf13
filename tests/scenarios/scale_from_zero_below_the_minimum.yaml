# A careful start lowers the minimum first, so that the autoscaler adds no pods.
objects:
  - {deployment: web, replicas: 0}
  - {hpa: web, min: 3, max: 8}
command: {line: scale deploy/web 2}
events: []
expect:
  state: succeeded
  fields: {/spec/minReplicas: 2, /spec/maxReplicas: 8}
