# A lasting request takes only the field that it names. The temporary change goes on with the other.
objects:
  - {deployment: web, replicas: 3}
command: {line: "set-resources deploy/web --limits cpu=2,memory=3Gi --for 1h"}
events:
  - until: waiting
  - ask: {line: set-resources deploy/web --limits cpu=3, by: bob}
  - check:
      cards: [{request: 1, status: In effect, says: ["{2}"]}, {request: 2, status: Succeeded, says: ["{1}"]}]
  - advance: 1h
expect:
  state: succeeded
  fields:
    /spec/template/spec/containers/0/resources/limits: {cpu: "3"}
