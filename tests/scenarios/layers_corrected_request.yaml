# A corrected request offers no way to undo its correction.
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
command: {line: scale deploy/web 50}
events:
  - until: verifying
  - ask: {line: scale deploy/web 5}
expect:
  fields: {/spec/replicas: 5}
  cards:
    - {request: 1, status: Replaced, says: ["{2}"], never: [kubectl, in effect], offers_undo: false}
    - {request: 2, status: Succeeded, says: ["{1}"]}
