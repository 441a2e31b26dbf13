# The end of a covered temporary change writes nothing, and its value never returns.
objects:
  - {deployment: web, replicas: 3}
command: {line: scale deploy/web 6 --for 1h}
events:
  - until: waiting
  - ask: {line: scale deploy/web 8 --for 2h, by: bob}
  - check: {cards: [{request: 2, status: In effect}]}
  - advance: 1h
  - check: {state: succeeded, fields: {/spec/replicas: 8}}
  - advance: 1h
expect:
  fields: {/spec/replicas: 3}
  cards: [{request: 2, status: Ended}]
