# A lasting request that fails ends no temporary change.
objects:
  - {deployment: web, replicas: 3}
command: {line: set-image deploy/web app=shop/app:debug --for 1h}
events:
  - until: waiting
  - ask: {line: set-image deploy/web app=crash, by: bob}
  - check:
      fields: {/spec/template/spec/containers/0/image: "shop/app:debug"}
      cards: [{request: 1, status: In effect}, {request: 2, status: Undone}]
  - advance: 1h
expect:
  state: succeeded
  fields: {/spec/template/spec/containers/0/image: "shop/app:1"}
