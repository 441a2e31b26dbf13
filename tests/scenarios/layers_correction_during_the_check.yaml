# A mistyped temporary change can be corrected while its pods are still missing.
objects:
  # Only a dozen of these pods fit on the nodes.
  - apiVersion: apps/v1
    kind: Deployment
    metadata: {name: web, namespace: shop}
    spec:
      replicas: 3
      selector: {matchLabels: {app: web}}
      template:
        metadata: {labels: {app: web}}
        spec: {containers: [{name: app, image: "shop/app:1", resources: {requests: {cpu: "4"}}}]}
command: {line: scale deploy/web 50 --for 1h}
events:
  - until: {step: 2}
  - ask: {line: scale deploy/web 5 --for 1h}
  - check:
      fields: {/spec/replicas: 5}
      lasting: {/spec/replicas: 3}
      cards:
        - {request: 1, status: Replaced, says: ["{2}"], never: [kubectl], offers_undo: false}
        - {request: 2, status: In effect, says: ["{1}", returns to 3 replicas]}
  - advance: 1h
expect:
  fields: {/spec/replicas: 3}
  cards: [{request: 2, status: Ended}]
