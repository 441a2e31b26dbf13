# `prepare` changes no lasting value. A lasting request meanwhile counts, and `prepare` goes on.
objects:
  - {deployment: cart, replicas: 3}
  - {deployment: web, replicas: 3}
command: {line: prepare ns/shop --load 3x --for 1h --no-nodes}
events:
  - until: waiting
  - check: {fields: {/spec/replicas: 9}, lasting: {/spec/replicas: 3}}
  - ask: {line: scale deploy/web 12, by: bob}
  - check: {cards: [{request: 1, status: In effect, says: ["{2}"]}, {request: 2, status: Succeeded}]}
  - advance: 2h
expect:
  state: succeeded
  fields: {/spec/replicas: 3}
