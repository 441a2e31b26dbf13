# With an autoscaler, the evening's request lowers the minimum that the morning's has raised.
objects:
  - {deployment: web, replicas: 3}
  - {hpa: web, min: 3, max: 10}
command: {line: scale deploy/web 8, starts_in: 8h}
events:
  - ask: {line: scale deploy/web 3, starts_in: 20h}
  - advance: 8h
  - check: {state: succeeded, fields: {/spec/minReplicas: 8}}
  - advance: 12h
  - check: {fields: {/spec/minReplicas: 3, /spec/maxReplicas: 3}, cards: [{request: 2, status: In effect}]}
  - advance: 1h
expect:
  fields: {/spec/minReplicas: 3, /spec/maxReplicas: 10}
