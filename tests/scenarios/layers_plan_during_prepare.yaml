# A plan that is proposed during `prepare` returns to the lasting replicas.
prometheus: daily_wave
objects:
  - apiVersion: apps/v1
    kind: Deployment
    metadata: {name: web, namespace: shop}
    spec:
      replicas: 3
      selector: {matchLabels: {app: web}}
      template:
        metadata: {labels: {app: web}, annotations: {practice.petrel.dev/cpu: 100m}}
        spec: {containers: [{name: app, image: "shop/app:1", resources: {requests: {cpu: 250m}}}]}
command: {line: prepare ns/shop --load 3x --for 1h --no-nodes}
events:
  - until: waiting
  - check: {fields: {/spec/replicas: 9}}
  - request: hpa propose deploy/web
  - end_early: 1
  - until: ended
  - request: hpa rollback deploy/web
expect:
  fields: {/spec/replicas: 3}
