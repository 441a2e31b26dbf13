# Values of the chart for a trial. Nobody approves their own request, so the trial has two people.
people:
  - {name: admin, groups: [oncall]}
  - {name: bob, groups: [oncall]}
