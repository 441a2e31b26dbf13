# The monthly cost and the advice count the lasting pods, also during `prepare`.
prometheus: nothing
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
  - check: {fields: {/spec/replicas: 9}, paid_cores: 0.75}
  - advance: 2h
expect:
  fields: {/spec/replicas: 3}
  paid_cores: 0.75
