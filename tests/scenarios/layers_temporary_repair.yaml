# The end of a temporary repair does not bring back the fault of a drill.
objects:
  - {deployment: web, replicas: 3}
command: drill bad-image deploy/web --for 10m
events:
  - until: verifying
  - ask: {line: set-image deploy/web app=shop/app:2 --for 1h}
  - check: {state: succeeded, cards: [{request: 2, status: In effect}]}
  - advance: 1h
expect:
  fields: {/spec/template/spec/containers/0/image: "shop/app:1"}
  cards: [{request: 2, status: Ended}]
