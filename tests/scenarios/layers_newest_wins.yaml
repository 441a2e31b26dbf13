# The end of the newer temporary change uncovers the older one.
objects:
  - {deployment: web, replicas: 3}
command: {line: scale deploy/web 6 --for 2h}
events:
  - until: waiting
  - ask: {line: scale deploy/web 8 --for 1h, by: bob}
  - check: {fields: {/spec/replicas: 8}, lasting: {/spec/replicas: 3}, cards: [{request: 2, status: In effect}]}
  - stop
  - advance: 1h
  - start
  - check: {fields: {/spec/replicas: 6}, cards: [{request: 1, status: In effect}, {request: 2, status: Ended}]}
  - advance: 1h
expect:
  state: succeeded
  fields: {/spec/replicas: 3}
