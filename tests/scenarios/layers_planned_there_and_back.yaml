# A request for the evening starts from what the request for the morning leaves.
objects:
  - {deployment: web, replicas: 3}
command: {line: scale deploy/web 8, starts_in: 8h}
events:
  - ask: {line: scale deploy/web 3, starts_in: 20h}
  - check: {cards: [{request: 1, status: Scheduled}, {request: 2, status: Scheduled, says: [from 8 to 3]}]}
  - advance: 8h
  - check: {state: succeeded, fields: {/spec/replicas: 8}}
  - advance: 12h
expect:
  fields: {/spec/replicas: 3}
  cards: [{request: 2, status: Succeeded}]
