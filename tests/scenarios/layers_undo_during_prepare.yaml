# The undo of a request during `prepare` returns to the prepared value.
objects:
  - {deployment: web, replicas: 3}
command: {line: prepare ns/shop --load 2x --for 1h --no-nodes}
events:
  - until: waiting
  - ask: {line: scale deploy/web +1, by: bob}
  - check: {fields: {/spec/replicas: 7}, cards: [{request: 2, status: Succeeded}]}
  - undo: 2
  - check:
      fields: {/spec/replicas: 6}
      lasting: {/spec/replicas: 3}
      cards: [{request: 1, status: In effect}, {request: 3, status: Succeeded}]
  - advance: 2h
expect:
  state: succeeded
  fields: {/spec/replicas: 3}
