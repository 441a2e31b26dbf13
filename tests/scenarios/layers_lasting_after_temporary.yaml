# A lasting request ends the temporary change of its field, and both cards say so.
objects:
  - {deployment: web, replicas: 3}
command: {line: scale deploy/web 6 --for 1h}
events:
  - until: waiting
  - ask: {line: scale deploy/web 5, by: bob}
  - check:
      fields: {/spec/replicas: 5}
      cards:
        - {request: 1, status: Ended, says: ["request {2} has replaced it"], never: [Somebody else]}
        - {request: 2, status: Succeeded, says: ["{1}"], never: [restores the old values]}
  - advance: 1h
  - undo: 2
expect:
  state: succeeded
  fields: {/spec/replicas: 3}
  cards: [{request: 3, status: Succeeded, never: [came later]}]
