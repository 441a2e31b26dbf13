# The undo of a repair does not bring back the fault of a drill that has ended.
objects:
  - {deployment: web, replicas: 3}
command: drill bad-image deploy/web --for 10m
events:
  - until: verifying
  - ask: {line: set-image deploy/web app=shop/app:2}
  - check: {state: succeeded, cards: [{request: 2, status: Succeeded}]}
  - undo: 2
expect:
  fields: {/spec/template/spec/containers/0/image: "shop/app:1"}
  cards: [{request: 3, status: Succeeded}]
