# A release that crashes during `prepare` is no problem of its end.
objects:
  - {deployment: web, replicas: 2}
command: {line: prepare ns/shop --load 2x --for 1h --no-nodes}
events:
  - until: waiting
  - patch: {by: ci, body: {spec: {template: {spec: {containers: [{name: app, image: "crash:1"}]}}}}}
  - advance: 2h
expect:
  fields: {/spec/replicas: 2}
  cards: [{request: 1, status: Ended}]
