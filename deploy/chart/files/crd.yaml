# The custom resource `Operation`. `petrel docs crd > deploy/crd.yaml` generates this file; do not
# edit it. `petrel operations CLUSTER` prints the resource for your Petrel. The Helm chart installs it
# in its own cluster.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: operations.petrel.dev
spec:
  group: petrel.dev
  names:
    kind: Operation
    plural: operations
    singular: operation
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .status.state
      name: State
      type: string
    - jsonPath: .spec.requestedBy
      name: Requested by
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    name: v1
    schema:
      openAPIV3Schema:
        description: >-
          A change that Petrel makes once, if its policy allows it and the right people
          approve. The finalizer petrel.dev/request keeps a deleted object until the change
          has ended.
        properties:
          spec:
            properties:
              action:
                maxProperties: 1
                minProperties: 1
                properties:
                  canary-abort:
                    description: Give the stable version all traffic again (Argo Rollouts)
                    properties:
                      target:
                        description: The target in the namespace of this object, such as deploy/checkout
                        type: string
                    required:
                    - target
                    type: object
                  canary-istio:
                    description: Shift traffic to a new version step by step, and back if errors rise (Istio)
                    properties:
                      target:
                        description: The target in the namespace of this object, such as deploy/checkout
                        type: string
                      version:
                        description: The label `version` of the new pods
                        type: string
                      watch:
                        description: How long to watch each step
                        type: string
                    required:
                    - version
                    - target
                    type: object
                  canary-next:
                    description: Continue a paused release with its next step, unless errors rise (Argo Rollouts)
                    properties:
                      target:
                        description: The target in the namespace of this object, such as deploy/checkout
                        type: string
                    required:
                    - target
                    type: object
                  canary-promote:
                    description: Give a new version all traffic at once, unless errors rise (Argo Rollouts)
                    properties:
                      target:
                        description: The target in the namespace of this object, such as deploy/checkout
                        type: string
                    required:
                    - target
                    type: object
                  canary-route:
                    description: >-
                      Shift traffic to a new version step by step, and back if errors rise (Gateway
                      API)
                    properties:
                      canary:
                        description: The Service with the new version
                        type: string
                      stable:
                        description: The Service that has the traffic now
                        type: string
                      target:
                        description: The target in the namespace of this object, such as deploy/checkout
                        type: string
                      watch:
                        description: How long to watch each step
                        type: string
                    required:
                    - stable
                    - canary
                    - target
                    type: object
                  config-set:
                    description: Set values of a ConfigMap, and restart the workloads that read them
                    properties:
                      restart_all:
                        description: >-
                          Also restart workloads that mount it as a volume. By default they get the new
                          files without a restart
                        type: boolean
                      target:
                        description: The target in the namespace of this object, such as deploy/checkout
                        type: string
                      values:
                        additionalProperties:
                          type: string
                        description: The new values
                        type: object
                    required:
                    - values
                    - target
                    type: object
                  cordon:
                    description: Keep new pods off nodes
                    properties:
                      target:
                        description: The target in the namespace of this object, such as deploy/checkout
                        type: string
                    required:
                    - target
                    type: object
                  cpu-burst:
                    description: Raise the CPU limit of a workload's pods for a while, without a restart
                    properties:
                      container:
                        description: Name of the container
                        type: string
                      cpu:
                        description: The limit meanwhile, such as 4
                        type: string
                      lasts:
                        description: How long; then the old limit returns
                        type: string
                      target:
                        description: The target in the namespace of this object, such as deploy/checkout
                        type: string
                    required:
                    - container
                    - cpu
                    - target
                    type: object
                  cruise-control-add-brokers:
                    description: Add brokers to a Kafka StatefulSet, and move a share of the data to them
                    properties:
                      brokers:
                        description: Ids of the new brokers, such as 3,4
                        type: string
                      target:
                        description: The target in the namespace of this object, such as deploy/checkout
                        type: string
                    required:
                    - brokers
                    - target
                    type: object
                  cruise-control-rebalance:
                    description: Spread the data and the load evenly over all Kafka brokers
                    properties:
                      target:
                        description: The target in the namespace of this object, such as deploy/checkout
                        type: string
                    required:
                    - target
                    type: object
                  cruise-control-rebuild-broker:
                    description: Delete a broker with its disk, and let it copy its data again
                    properties:
                      target:
                        description: The target in the namespace of this object, such as deploy/checkout
                        type: string
                      volume:
                        description: Name of the volume with the data
                        type: string
                    required:
                    - target
                    type: object
                  cruise-control-remove-broker:
                    description: Move all data off the last broker of a Kafka StatefulSet, and remove it
                    properties:
                      first:
                        description: Id of the broker in the first pod
                        maximum: 1000000
                        minimum: 0
                        type: integer
                      target:
                        description: The target in the namespace of this object, such as deploy/checkout
                        type: string
                    required:
                    - target
                    type: object
                  cruise-control-restart-brokers:
                    description: >-
                      Restart the brokers of a StatefulSet one at a time, with other CPU and memory
                      if you like
                    properties:
                      cpu:
                        description: Requested CPU of each broker, such as 2
                        type: string
                      memory:
                        description: Memory of each broker, such as 8Gi
                        type: string
                      target:
                        description: The target in the namespace of this object, such as deploy/checkout
                        type: string
                    required:
                    - target
                    type: object
                  delete-pod:
                    description: Delete one pod; its controller creates another
                    properties:
                      force:
                        description: Delete a ready pod even if its disruption budget forbids that
                        type: boolean
                      target:
                        description: The target in the namespace of this object, such as deploy/checkout
                        type: string
                    required:
                    - target
                    type: object
                  drain:
                    description: Move the pods off nodes, and keep new ones away
                    properties:
                      force:
                        description: Also evict pods that have emptyDir data or no controller
                        type: boolean
                      target:
                        description: The target in the namespace of this object, such as deploy/checkout
                        type: string
                      within:
                        description: Time for all pods to move, such as 30m
                        type: string
                    required:
                    - target
                    type: object
                  drill:
                    description: Break something on purpose, to see whether it is healed; always reverted
                    properties:
                      fault:
                        description: >-
                          What goes wrong. The API faults are for ns/NAME, the node faults for node/NAME
                          on practice clusters
                        enum:
                        - pod-kill
                        - crash-loop
                        - oom
                        - bad-image
                        - network-delay
                        - slow-api
                        - erroring-api
                        - node-not-ready
                        - node-pressure
                        type: string
                      for:
                        description: Reverted after this time if nobody has healed it
                        type: string
                      target:
                        description: The target in the namespace of this object, such as deploy/checkout
                        type: string
                    required:
                    - fault
                    - target
                    type: object
                  elasticsearch-add-pods:
                    description: Add nodes to a StatefulSet, and wait until they have their share of the shards
                    properties:
                      add:
                        description: Number of nodes to add
                        maximum: 20
                        minimum: 1
                        type: integer
                      target:
                        description: The target in the namespace of this object, such as deploy/checkout
                        type: string
                    required:
                    - target
                    type: object
                  elasticsearch-drain:
                    description: Move the shards off a node for maintenance, and let them return later
                    properties:
                      lasts:
                        description: How long the node stays empty
                        type: string
                      target:
                        description: The target in the namespace of this object, such as deploy/checkout
                        type: string
                    required:
                    - target
                    type: object
                  elasticsearch-rebuild-node:
                    description: Delete a node with its disk, and let it copy its shards again
                    properties:
                      target:
                        description: The target in the namespace of this object, such as deploy/checkout
                        type: string
                    required:
                    - target
                    type: object
                  elasticsearch-rebuild-pod:
                    description: Delete a node with its disk, and let it copy its shards again
                    properties:
                      target:
                        description: The target in the namespace of this object, such as deploy/checkout
                        type: string
                      volume:
                        description: Name of the volume with the data
                        type: string
                    required:
                    - target
                    type: object
                  elasticsearch-remove-pod:
                    description: Move the shards off the last node of a StatefulSet, and remove it
                    properties:
                      target:
                        description: The target in the namespace of this object, such as deploy/checkout
                        type: string
                    required:
                    - target
                    type: object
                  elasticsearch-resize:
                    description: Change the CPU and memory of a node set, one node at a time
                    properties:
                      cpu:
                        description: Requested CPU of each node, such as 2
                        type: string
                      group:
                        description: Name of the node set
                        type: string
                      memory:
                        description: Memory of each node, such as 8Gi
                        type: string
                      target:
                        description: The target in the namespace of this object, such as deploy/checkout
                        type: string
                    required:
                    - group
                    - cpu
                    - memory
                    - target
                    type: object
                  elasticsearch-restart:
                    description: Restart all nodes of a cluster, one at a time (ECK 3.4 or newer)
                    properties:
                      target:
                        description: The target in the namespace of this object, such as deploy/checkout
                        type: string
                    required:
                    - target
                    type: object
                  elasticsearch-restart-pods:
                    description: >-
                      Restart the nodes of a StatefulSet one at a time, with other CPU and memory if
                      you like
                    properties:
                      cpu:
                        description: Requested CPU of each node, such as 2
                        type: string
                      memory:
                        description: Memory of each node, such as 8Gi
                        type: string
                      target:
                        description: The target in the namespace of this object, such as deploy/checkout
                        type: string
                    required:
                    - target
                    type: object
                  elasticsearch-scale:
                    description: Change the number of nodes in a node set; shards move first
                    properties:
                      group:
                        description: Name of the node set
                        type: string
                      nodes:
                        description: Wanted number of nodes
                        maximum: 200
                        minimum: 1
                        type: integer
                      target:
                        description: The target in the namespace of this object, such as deploy/checkout
                        type: string
                    required:
                    - group
                    - nodes
                    - target
                    type: object
                  etcd-restore:
                    description: Restore a snapshot of etcd beside the running one, and show how to switch to it
                    properties:
                      from:
                        description: The snapshot, such as s3:backups/etcd/2026-12-23T14:00:00Z.db
                        type: string
                      target:
                        description: The target in the namespace of this object, such as deploy/checkout
                        type: string
                    required:
                    - from
                    - target
                    type: object
                  etcd-snapshot:
                    description: >-
                      Save a snapshot of etcd, verify it, and copy it out of the cluster, once or
                      regularly
                    properties:
                      schedule:
                        description: When to repeat it, such as "0 */6 * * *"
                        type: string
                      target:
                        description: The target in the namespace of this object, such as deploy/checkout
                        type: string
                      to:
                        description: Where rclone copies it, such as s3:backups/etcd
                        type: string
                    required:
                    - to
                    - target
                    type: object
                  expand-volumes:
                    description: Give volume claims more space
                    properties:
                      size:
                        description: The new size, such as 100Gi
                        type: string
                      target:
                        description: The target in the namespace of this object, such as deploy/checkout
                        type: string
                    required:
                    - size
                    - target
                    type: object
                  external:
                    description: >-
                      Ask people to approve something that Petrel does not run, such as a step of a
                      pipeline
                    properties:
                      callback:
                        description: >-
                          URL that receives the decision. It must start with a URL in [approvals]
                          callbacks
                        type: string
                      details:
                        description: What people need to know for the decision
                        type: string
                      labels:
                        additionalProperties:
                          type: string
                        description: "Labels for policy rules: environment=live"
                        type: object
                      started_by:
                        description: The person who started the change and so may not approve it
                        type: string
                      target:
                        description: The target in the namespace of this object, such as deploy/checkout
                        type: string
                      title:
                        description: "What people approve: \"Deploy web 1.4\""
                        type: string
                      within:
                        description: The approval expires after this time
                        type: string
                    required:
                    - title
                    - target
                    type: object
                  floor:
                    description: >-
                      Set an autoscaler's minimum to what its standing plan says for now, and let the
                      plan move it again
                    properties:
                      target:
                        description: The target in the namespace of this object, such as deploy/checkout
                        type: string
                    required:
                    - target
                    type: object
                  helm-rollback:
                    description: Return a Helm release to an earlier revision
                    properties:
                      target:
                        description: The target in the namespace of this object, such as deploy/checkout
                        type: string
                      to:
                        description: The revision, as `release` lists it; by default the one before
                        maximum: 999999
                        minimum: 1
                        type: integer
                    required:
                    - target
                    type: object
                  helm-uninstall:
                    description: Remove a Helm release with all its objects
                    properties:
                      no_hooks:
                        description: Do not run the hooks of the chart
                        type: boolean
                      target:
                        description: The target in the namespace of this object, such as deploy/checkout
                        type: string
                    required:
                    - target
                    type: object
                  hpa:
                    description: >-
                      Change an autoscaler, let it follow the forecast of the load, or restore the
                      previous one
                    properties:
                      do:
                        description: "propose: a standing plan that scales ahead of the load. set: change an HPA or ScaledObject. rollback: end the plan"
                        enum:
                        - propose
                        - set
                        - rollback
                        type: string
                      external:
                        description: "Also scale by the forecast, as an external metric with this name: predicted_qps"
                        type: string
                      for:
                        description: Undo the change after this time, such as 2h. Pauses Argo CD or Flux meanwhile
                        type: string
                      hours:
                        description: How long the plan lasts; by default it has no end
                        maximum: 8760
                        minimum: 1
                        type: integer
                      load:
                        description: Metric that drives CPU usage, such as qps; by default CPU usage is forecast
                        type: string
                      max:
                        description: Maximum number of replicas
                        maximum: 10000
                        minimum: 1
                        type: integer
                      metric:
                        description: "For set: the name, type or number of the metric that gets the target; by default the only one, or cpu"
                        type: string
                      min:
                        description: Minimum number of replicas; propose takes at least 2 in production
                        maximum: 10000
                        minimum: 0
                        type: integer
                      safety:
                        description: More safety costs more pods, and is less often short; by default normal
                        enum:
                        - low
                        - normal
                        - high
                        type: string
                      target:
                        description: The target in the namespace of this object, such as deploy/checkout
                        type: string
                      target_value:
                        description: "For set, also as --target: the metric's value per pod, such as 70 for 70 % of the CPU request"
                        type: string
                    required:
                    - target
                    type: object
                  inject-delay:
                    description: >-
                      Delay requests to a workload in the service mesh (Istio) for a while; always
                      reverted
                    properties:
                      delay:
                        description: "Delay of each request: 500ms, 2s"
                        type: string
                      for:
                        description: "Reverted after this time: 5m"
                        type: string
                      percent:
                        description: Share of the requests
                        maximum: 100
                        minimum: 1
                        type: integer
                      service:
                        description: Which Service; needed if several lead to the workload
                        type: string
                      target:
                        description: The target in the namespace of this object, such as deploy/checkout
                        type: string
                    required:
                    - delay
                    - for
                    - target
                    type: object
                  kafka-rebalance:
                    description: Spread the data of a Kafka cluster evenly over its brokers
                    properties:
                      target:
                        description: The target in the namespace of this object, such as deploy/checkout
                        type: string
                    required:
                    - target
                    type: object
                  kafka-rebuild-broker:
                    description: Delete a broker with its disk, and let it copy its data again
                    properties:
                      target:
                        description: The target in the namespace of this object, such as deploy/checkout
                        type: string
                    required:
                    - target
                    type: object
                  kafka-resize:
                    description: Change the CPU and memory of a pool's brokers, one broker at a time
                    properties:
                      cpu:
                        description: Requested CPU of each broker, such as 2
                        type: string
                      memory:
                        description: Memory of each broker, such as 8Gi
                        type: string
                      target:
                        description: The target in the namespace of this object, such as deploy/checkout
                        type: string
                    required:
                    - cpu
                    - memory
                    - target
                    type: object
                  kafka-restart:
                    description: Restart the brokers of a pool, one at a time
                    properties:
                      target:
                        description: The target in the namespace of this object, such as deploy/checkout
                        type: string
                    required:
                    - target
                    type: object
                  kafka-scale-in:
                    description: Move the data off the newest brokers of a pool, and remove them
                    properties:
                      remove:
                        description: Number of brokers to remove
                        maximum: 10
                        minimum: 1
                        type: integer
                      target:
                        description: The target in the namespace of this object, such as deploy/checkout
                        type: string
                    required:
                    - target
                    type: object
                  kafka-scale-out:
                    description: Add brokers to a Kafka node pool, and move a share of the data to them
                    properties:
                      add:
                        description: Number of brokers to add
                        maximum: 10
                        minimum: 1
                        type: integer
                      target:
                        description: The target in the namespace of this object, such as deploy/checkout
                        type: string
                    required:
                    - target
                    type: object
                  karpenter-scale:
                    description: Set the size of a static Karpenter pool; removed nodes lose their data
                    properties:
                      nodes:
                        description: Wanted number of nodes
                        maximum: 1000
                        minimum: 0
                        type: integer
                      target:
                        description: The target in the namespace of this object, such as deploy/checkout
                        type: string
                    required:
                    - nodes
                    - target
                    type: object
                  label:
                    description: Give nodes a label, or remove it
                    properties:
                      key:
                        description: Name of the label, such as tier
                        type: string
                      target:
                        description: The target in the namespace of this object, such as deploy/checkout
                        type: string
                      value:
                        description: Its value; without one, the label is removed
                        type: string
                    required:
                    - key
                    - target
                    type: object
                  node-add:
                    description: Check machines, join them to the cluster, and test them (Kubespray)
                    properties:
                      machines:
                        description: Names in the inventory, separated by commas
                        type: string
                      target:
                        description: The target in the namespace of this object, such as deploy/checkout
                        type: string
                    required:
                    - machines
                    - target
                    type: object
                  node-remove:
                    description: Drain nodes, and delete them with their disks (Cluster API or Karpenter)
                    properties:
                      force:
                        description: Also evict pods that have emptyDir data or no controller
                        type: boolean
                      target:
                        description: The target in the namespace of this object, such as deploy/checkout
                        type: string
                    required:
                    - target
                    type: object
                  node-reset:
                    description: Take machines out of the cluster, and clean them up (Kubespray)
                    properties:
                      force:
                        description: Also evict pods that have emptyDir data or no controller
                        type: boolean
                      machines:
                        description: Names in the inventory, separated by commas
                        type: string
                      target:
                        description: The target in the namespace of this object, such as deploy/checkout
                        type: string
                    required:
                    - machines
                    - target
                    type: object
                  pause:
                    description: Hold back rollouts of a workload until it is resumed
                    properties:
                      for:
                        description: Undo the change after this time, such as 2h. Pauses Argo CD or Flux meanwhile
                        type: string
                      target:
                        description: The target in the namespace of this object, such as deploy/checkout
                        type: string
                    required:
                    - target
                    type: object
                  prepare:
                    description: >-
                      Give the workloads of a namespace more pods and nodes for an expected load, for
                      some time
                    properties:
                      for:
                        description: How long the load lasts, such as 4h
                        type: string
                      lead:
                        description: How long nodes and pods need to start. The change begins this much earlier
                        type: string
                      load:
                        description: "How many times the load of the usual busy hours: 3x"
                        type: string
                      no_nodes:
                        description: Change no node pool
                        type: boolean
                      only:
                        description: "Change only these workloads: web,sts/queue"
                        type: string
                      target:
                        description: The target in the namespace of this object, such as deploy/checkout
                        type: string
                    required:
                    - load
                    - for
                    - target
                    type: object
                  release-volumes:
                    description: Delete volumes that nothing uses, with all data on their disks
                    properties:
                      claims:
                        description: Also volumes that still have a claim, if nothing can use it again
                        type: boolean
                      idle:
                        description: How long nothing must have used each volume
                        type: string
                      no_snapshot:
                        description: Take no snapshots, even where the cluster can
                        type: boolean
                      snapshot:
                        description: Refuse if a volume cannot get a snapshot first
                        type: boolean
                      target:
                        description: The target in the namespace of this object, such as deploy/checkout
                        type: string
                    required:
                    - target
                    type: object
                  resize:
                    description: Give several workloads the advised requests, limits and autoscaler targets
                    properties:
                      only:
                        description: "Change only these workloads, also of other namespaces: web,sts/db,data/deploy/search"
                        type: string
                      target:
                        description: The target in the namespace of this object, such as deploy/checkout
                        type: string
                    required:
                    - target
                    type: object
                  restart:
                    description: Restart all pods of a workload, a few at a time
                    properties:
                      target:
                        description: The target in the namespace of this object, such as deploy/checkout
                        type: string
                    required:
                    - target
                    type: object
                  restart-pods:
                    description: Replace pods, one after another
                    properties:
                      target:
                        description: The target in the namespace of this object, such as deploy/checkout
                        type: string
                    required:
                    - target
                    type: object
                  restore:
                    description: Go back to an earlier version of an object's configuration
                    properties:
                      only:
                        description: Undo only the change that followed this version, and keep later ones
                        type: boolean
                      restart:
                        description: "After a ConfigMap, restart these workloads in batches: deploy/web,sts/db"
                        type: string
                      target:
                        description: The target in the namespace of this object, such as deploy/checkout
                        type: string
                      version:
                        description: The version, as `versions` lists it; by default the last approved one
                        maximum: 999999
                        minimum: 1
                        type: integer
                    required:
                    - target
                    type: object
                  resume:
                    description: Continue the rollouts of a paused workload
                    properties:
                      target:
                        description: The target in the namespace of this object, such as deploy/checkout
                        type: string
                    required:
                    - target
                    type: object
                  rollback:
                    description: Go back to an earlier revision of a workload's pods
                    properties:
                      for:
                        description: Undo the change after this time, such as 2h. Pauses Argo CD or Flux meanwhile
                        type: string
                      target:
                        description: The target in the namespace of this object, such as deploy/checkout
                        type: string
                      to:
                        description: The revision, as `describe` lists it; by default the last healthy release
                        maximum: 999999
                        minimum: 1
                        type: integer
                    required:
                    - target
                    type: object
                  rotate-logs:
                    description: >-
                      Compress and empty log files in containers or on the machine of a node, and
                      remove old ones
                    properties:
                      container:
                        description: Which container; needed if there are several
                        type: string
                      files:
                        description: "A folder and a pattern with * and ?: /var/log/app/*.log"
                        type: string
                      keep:
                        description: Older files of each log to keep
                        maximum: 1000
                        minimum: 1
                        type: integer
                      target:
                        description: The target in the namespace of this object, such as deploy/checkout
                        type: string
                    required:
                    - files
                    - target
                    type: object
                  run-job:
                    description: Run a CronJob now, or a Job again
                    properties:
                      target:
                        description: The target in the namespace of this object, such as deploy/checkout
                        type: string
                      unless_running:
                        description: Do nothing if it is running
                        type: boolean
                    required:
                    - target
                    type: object
                  run-on:
                    description: Run a program on the machines of nodes
                    properties:
                      command:
                        description: "A program that the configuration allows, with its arguments, in quotes: \"df -h /data\""
                        type: string
                      target:
                        description: The target in the namespace of this object, such as deploy/checkout
                        type: string
                    required:
                    - command
                    - target
                    type: object
                  scale:
                    description: >-
                      Set the number of replicas of a workload, or the minimum or maximum of its
                      autoscaler
                    properties:
                      at_least:
                        description: Never reduce the number
                        type: boolean
                      for:
                        description: Undo the change after this time, such as 2h. Pauses Argo CD or Flux meanwhile
                        type: string
                      max:
                        description: "Upper limit of a change: scale deploy/checkout +2 --max 12"
                        maximum: 999999
                        minimum: 0
                        type: integer
                      min:
                        description: "Lower limit of a change: scale deploy/checkout -2 --min 3"
                        maximum: 999999
                        minimum: 0
                        type: integer
                      replicas:
                        description: "How many: 6, or how many more or fewer: +2, -1"
                        x-kubernetes-int-or-string: true
                      target:
                        description: The target in the namespace of this object, such as deploy/checkout
                        type: string
                    required:
                    - replicas
                    - target
                    type: object
                  scale-nodes:
                    description: Set how many nodes a pool has, by number or from the forecast
                    properties:
                      days:
                        description: How far the forecast looks ahead
                        maximum: 180
                        minimum: 1
                        type: integer
                      nodes:
                        description: >-
                          Number of nodes, or the limit of an autoscaler; by default what the pods will
                          need
                        maximum: 1000
                        minimum: 1
                        type: integer
                      target:
                        description: The target in the namespace of this object, such as deploy/checkout
                        type: string
                    required:
                    - target
                    type: object
                  set-image:
                    description: Set the image of one or more containers
                    properties:
                      for:
                        description: Undo the change after this time, such as 2h. Pauses Argo CD or Flux meanwhile
                        type: string
                      images:
                        additionalProperties:
                          type: string
                        description: Which container gets which image
                        type: object
                      target:
                        description: The target in the namespace of this object, such as deploy/checkout
                        type: string
                    required:
                    - images
                    - target
                    type: object
                  set-resources:
                    description: Set requests and limits of a container
                    properties:
                      container:
                        description: Which container; needed if there are several
                        type: string
                      for:
                        description: Undo the change after this time, such as 2h. Pauses Argo CD or Flux meanwhile
                        type: string
                      limits:
                        additionalProperties:
                          type: string
                        description: "Maximum resources: memory=256Mi"
                        type: object
                      requests:
                        additionalProperties:
                          type: string
                        description: "Guaranteed resources: cpu=250m,memory=128Mi"
                        type: object
                      target:
                        description: The target in the namespace of this object, such as deploy/checkout
                        type: string
                    required:
                    - target
                    type: object
                  spare-nodes:
                    description: Keep empty nodes ready in an autoscaled pool, by its forecast or for some time
                    properties:
                      cpu:
                        description: Cores to reserve for each node, such as 3; by default most of a node
                        type: string
                      for:
                        description: "With a number: how long, such as 2h"
                        type: string
                      hours:
                        description: How long the plan lasts; by default it has no end
                        maximum: 8760
                        minimum: 1
                        type: integer
                      max:
                        description: The most spare nodes of a plan; by default what the last week needed
                        maximum: 100
                        minimum: 1
                        type: integer
                      memory:
                        description: Memory to reserve for each node, such as 12Gi
                        type: string
                      nodes:
                        description: >-
                          Number of empty nodes; by default a standing plan follows the forecast, and 0
                          ends it
                        maximum: 100
                        minimum: 0
                        type: integer
                      safety:
                        description: More safety costs more nodes, and pods wait less often; by default normal
                        enum:
                        - low
                        - normal
                        - high
                        type: string
                      target:
                        description: The target in the namespace of this object, such as deploy/checkout
                        type: string
                    required:
                    - target
                    type: object
                  switch-services:
                    description: Send the requests of Services to other pods
                    properties:
                      key:
                        description: The label that selects the pods, such as version
                        type: string
                      target:
                        description: The target in the namespace of this object, such as deploy/checkout
                        type: string
                      value:
                        description: Its new value, such as green
                        type: string
                    required:
                    - key
                    - value
                    - target
                    type: object
                  taint:
                    description: Keep pods without a matching toleration off nodes
                    properties:
                      effect:
                        description: What happens to new pods; `drain` moves running ones
                        enum:
                        - NoSchedule
                        - PreferNoSchedule
                        type: string
                      key:
                        description: Name of the taint, such as dedicated
                        type: string
                      target:
                        description: The target in the namespace of this object, such as deploy/checkout
                        type: string
                      value:
                        description: Its value, such as gpu
                        type: string
                    required:
                    - key
                    - target
                    type: object
                  uncordon:
                    description: Let new pods run on nodes again (does not stop a drain)
                    properties:
                      target:
                        description: The target in the namespace of this object, such as deploy/checkout
                        type: string
                    required:
                    - target
                    type: object
                  untaint:
                    description: Remove the taints with a key from nodes
                    properties:
                      key:
                        description: Name of the taint, such as dedicated
                        type: string
                      target:
                        description: The target in the namespace of this object, such as deploy/checkout
                        type: string
                    required:
                    - key
                    - target
                    type: object
                type: object
                x-kubernetes-preserve-unknown-fields: true
              requestedBy:
                description: The creator of this object. Petrel sets this field
                type: string
              ticket:
                description: The ticket that the change belongs to
                type: string
              why:
                description: The reason, for approvers and the audit log
                type: string
            required:
            - action
            type: object
          status:
            properties:
              conditions:
                items:
                  properties:
                    lastTransitionTime:
                      type: string
                    message:
                      type: string
                    reason:
                      type: string
                    status:
                      type: string
                    type:
                      type: string
                  type: object
                type: array
              message:
                type: string
              request:
                type: string
              state:
                type: string
              url:
                type: string
            type: object
        required:
        - spec
        type: object
    served: true
    storage: true
    subresources:
      status: {}
---
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingWebhookConfiguration
metadata:
  name: petrel-operations
webhooks:
- admissionReviewVersions:
  - v1
  clientConfig:
    caBundle: CABUNDLE
    service:
      name: SERVICE
      namespace: NAMESPACE
      path: /PATH/admit
  failurePolicy: Fail
  name: operations.petrel.dev
  rules:
  - apiGroups:
    - petrel.dev
    apiVersions:
    - v1
    operations:
    - CREATE
    - UPDATE
    resources:
    - operations
  sideEffects: None
  timeoutSeconds: 10
