# The undo of a break-glass request skips the unverified change of another request.
objects:
  - {deployment: web, replicas: 3}
command:
  by: bob
  apply:
    - apiVersion: apps/v1
      kind: Deployment
      metadata: {name: web, namespace: shop}
      spec:
        selector: {matchLabels: {app: web}}
        template:
          metadata: {labels: {app: web}, annotations: {practice.petrel.dev/behaviour: "unready with shop/app:2"}}
          spec: {containers: [{name: app, image: "shop/app:2"}]}
events:
  - until: verifying
  - ask: {line: set-image deploy/web app=crash, break_glass: true}
expect:
  fields: {/spec/template/spec/containers/0/image: "shop/app:1"}
