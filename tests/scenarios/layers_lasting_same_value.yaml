# A lasting request for the value of a temporary change keeps that value.
objects:
  - {deployment: web, replicas: 3}
command: {line: scale deploy/web 6 --for 1h}
events:
  - until: waiting
  - ask: {line: scale deploy/web 6, by: bob}
  - check:
      fields: {/spec/replicas: 6}
      cards:
        - {request: 1, status: Ended, says: ["request {2} has replaced it"], never: [Somebody else]}
        - {request: 2, status: Succeeded, says: ["{1}"], never: [restores the old values]}
  - advance: 1h
  - undo: 2
expect:
  state: succeeded
  fields: {/spec/replicas: 3}
