# A lasting minimum leaves the prepared maximum. Afterwards, the maximum has room for it.
objects:
  - {deployment: web, replicas: 2}
  - {hpa: web, min: 2, max: 3}
command: {line: prepare ns/shop --load 2x --for 1h --no-nodes}
events:
  - until: waiting
  - check: {fields: {/spec/minReplicas: 4, /spec/maxReplicas: 6}}
  - ask: {line: hpa set deploy/web --min 5, by: bob}
  - check:
      fields: {/spec/minReplicas: 5, /spec/maxReplicas: 6}
      lasting: {/spec/minReplicas: 5, /spec/maxReplicas: 5}
      cards: [{request: 2, status: Succeeded}]
  - advance: 2h
expect:
  state: succeeded
  fields: {/spec/minReplicas: 5, /spec/maxReplicas: 5}
