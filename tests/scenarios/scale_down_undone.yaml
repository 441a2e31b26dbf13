# `undo` during the cap also restores the minimum.
objects:
  - {deployment: web, replicas: 6}
  - {hpa: web, min: 2, max: 10}
command: {line: scale deploy/web 1}
events:
  - until: waiting
  - undo: 1
expect:
  fields: {/spec/minReplicas: 2, /spec/maxReplicas: 10}
  cards: [{request: 1, status: Undone, offers_undo: false}]
