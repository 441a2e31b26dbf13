# The card of an undone request says so.
objects:
  - {deployment: web, replicas: 3}
command: {line: scale deploy/web 6}
events:
  - check: {cards: [{request: 1, status: Succeeded, offers_undo: true}]}
  - undo: 1
expect:
  fields: {/spec/replicas: 3}
  cards: [{request: 1, status: Undone, says: ["{2}"], offers_undo: false}]
