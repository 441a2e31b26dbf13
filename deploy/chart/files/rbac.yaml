# The rights in a cluster that Petrel's commands need. `petrel docs rbac > deploy/rbac.yaml` generates
# this file; do not edit it.
#
#   kubectl apply -f deploy/rbac.yaml
#
# The comment above each rule names the commands that need it. You can remove rules, or let
# `petrel rbac` print only the rules that your policy needs. `petrel check` lists the commands that
# lack rights. Without the role petrel-change, Petrel can only answer questions.
#
# This file does not contain the rights for:
# - Secrets: `get secrets` must list them, and whoever may list Secrets can read them
# - custom resources in `get` and `describe`
# - the objects of [[cluster.pool]], which `scale-nodes` must get and patch
# - objects that only runbooks use: `petrel rbac` prints these rights
apiVersion: v1
kind: Namespace
metadata: {name: petrel}
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: petrel, namespace: petrel}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: petrel-read}
rules:
  # apply, config-set, describe, get, nodes-forecast, prepare, restore, spare-nodes, watching
  - {apiGroups: [""], resources: [configmaps], verbs: [get, list, watch]}
  # describe, get
  - {apiGroups: [""], resources: [endpoints], verbs: [get, list]}
  # describe, events, get, watching
  - {apiGroups: [""], resources: [events], verbs: [get, list, watch]}
  # most commands
  - {apiGroups: [""], resources: [limitranges], verbs: [get, list, watch]}
  # describe, drill, forecast, get, inspect, watching
  - {apiGroups: [""], resources: [namespaces], verbs: [get, list, watch]}
  # most commands
  - {apiGroups: [""], resources: [nodes], verbs: [get, list, watch]}
  # apply, describe, get, watching
  - {apiGroups: [""], resources: [persistentvolumeclaims], verbs: [get, list, watch]}
  # describe, drain, get, nodes-forecast, nodes-list, prepare, scale-nodes, spare-nodes, watching
  - {apiGroups: [""], resources: [persistentvolumes], verbs: [get, list, watch]}
  # most commands
  - {apiGroups: [""], resources: [pods], verbs: [get, list, watch]}
  # logs
  - {apiGroups: [""], resources: [pods/log], verbs: [get]}
  # most commands
  - {apiGroups: [""], resources: [resourcequotas], verbs: [get, list, watch]}
  # describe, get
  - {apiGroups: [""], resources: [serviceaccounts], verbs: [get, list]}
  # apply, describe, drill, get, inject-delay, inspect, restore, watching
  - {apiGroups: [""], resources: [services], verbs: [get, list, watch]}
  # describe, drill, get
  - {apiGroups: [admissionregistration.k8s.io], resources: [validatingwebhookconfigurations], verbs: [get, list]}
  # describe, get
  - {apiGroups: [apiextensions.k8s.io], resources: [customresourcedefinitions], verbs: [get, list]}
  # apply, config-set, describe, get, resize, restart, restore, rollback, set-image, set-resources
  - {apiGroups: [apps], resources: [controllerrevisions], verbs: [get, list]}
  # most commands
  - {apiGroups: [apps], resources: [daemonsets], verbs: [get, list, watch]}
  # most commands
  - {apiGroups: [apps], resources: [deployments], verbs: [get, list, watch]}
  # most commands
  - {apiGroups: [apps], resources: [replicasets], verbs: [get, list]}
  # most commands
  - {apiGroups: [apps], resources: [statefulsets], verbs: [get, list, watch]}
  # warnings that GitOps reverts a change
  - {apiGroups: [argoproj.io], resources: [applications], verbs: [get, list]}
  # warnings that GitOps reverts a change
  - {apiGroups: [argoproj.io], resources: [applicationsets], verbs: [get]}
  # most commands
  - {apiGroups: [argoproj.io], resources: [rollouts], verbs: [get, list, watch]}
  # most commands
  - {apiGroups: [autoscaling], resources: [horizontalpodautoscalers], verbs: [get, list, watch]}
  # spare-nodes
  - {apiGroups: [autoscaling.x-k8s.io], resources: [capacitybuffers], verbs: [get]}
  # apply, describe, events, get, inspect, restore, run-job, watching
  - {apiGroups: [batch], resources: [cronjobs], verbs: [get, list, watch]}
  # apply, delete-pod, describe, drill, events, get, logs, run-job, watching
  - {apiGroups: [batch], resources: [jobs], verbs: [get, list, watch]}
  # inspect
  - {apiGroups: [cert-manager.io], resources: [certificates], verbs: [list]}
  # describe, get, nodes-forecast, prepare, scale-nodes, spare-nodes
  - {apiGroups: [cluster.x-k8s.io], resources: [machinedeployments], verbs: [get, list]}
  # describe, get, nodes-forecast, prepare, scale-nodes, spare-nodes
  - {apiGroups: [cluster.x-k8s.io], resources: [machines], verbs: [get, list]}
  # describe, get
  - {apiGroups: [coordination.k8s.io], resources: [leases], verbs: [get, list]}
  # describe, get
  - {apiGroups: [discovery.k8s.io], resources: [endpointslices], verbs: [get, list]}
  # warnings that GitOps reverts a change
  - {apiGroups: [helm.toolkit.fluxcd.io], resources: [helmreleases], verbs: [get]}
  # spare-nodes
  - {apiGroups: [karpenter.sh], resources: [nodeclaims], verbs: [list]}
  # describe, get, nodes-forecast, prepare, scale-nodes, spare-nodes
  - {apiGroups: [karpenter.sh], resources: [nodepools], verbs: [get, list]}
  # apply, describe, floor, get, hpa, prepare, resize, restore, scale, set-resources
  - {apiGroups: [keda.sh], resources: [scaledobjects], verbs: [get, list]}
  # warnings that GitOps reverts a change
  - {apiGroups: [kustomize.toolkit.fluxcd.io], resources: [kustomizations], verbs: [get, list]}
  # floor, hpa, nodes-list, top
  - {apiGroups: [metrics.k8s.io], resources: [nodes], verbs: [list]}
  # set-resources, top
  - {apiGroups: [metrics.k8s.io], resources: [pods], verbs: [list]}
  # drill, inject-delay
  - {apiGroups: [networking.istio.io], resources: [virtualservices], verbs: [get, list]}
  # apply, describe, get, restore, watching
  - {apiGroups: [networking.k8s.io], resources: [ingresses], verbs: [get, list, watch]}
  # apply, describe, get, restore, watching
  - {apiGroups: [networking.k8s.io], resources: [networkpolicies], verbs: [get, list, watch]}
  # inspect
  - {apiGroups: [networking.k8s.io], resources: [servicecidrs], verbs: [list]}
  # Operation objects
  - {apiGroups: [petrel.dev], resources: [operations], verbs: [list]}
  # most commands
  - {apiGroups: [policy], resources: [poddisruptionbudgets], verbs: [get, list, watch]}
  # inspect
  - {apiGroups: [rbac.authorization.k8s.io], resources: [clusterrolebindings], verbs: [list]}
  # inspect
  - {apiGroups: [rbac.authorization.k8s.io], resources: [clusterroles], verbs: [list]}
  # spare-nodes
  - {apiGroups: [scheduling.k8s.io], resources: [priorityclasses], verbs: [get]}
  # warnings that GitOps reverts a change
  - {apiGroups: [source.toolkit.fluxcd.io], resources: [gitrepositories], verbs: [get]}
  # nodes-list
  - {apiGroups: [storage.k8s.io], resources: [csinodes], verbs: [list]}
  # describe, get
  - {apiGroups: [storage.k8s.io], resources: [storageclasses], verbs: [get, list]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: petrel-read}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: petrel-read}
subjects:
  - {kind: ServiceAccount, name: petrel, namespace: petrel}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: petrel-change}
rules:
  # apply, config-set, restore
  - {apiGroups: [""], resources: [configmaps], verbs: [create, patch, delete]}
  # drain, prepare, scale-nodes
  - {apiGroups: [""], resources: [nodes], verbs: [patch]}
  # apply
  - {apiGroups: [""], resources: [persistentvolumeclaims], verbs: [create, patch, delete]}
  # apply, config-set, delete-pod, drill, resize, restart, restore, rollback, set-image, set-resources
  - {apiGroups: [""], resources: [pods], verbs: [delete]}
  # delete-pod, drain, prepare, scale-nodes
  - {apiGroups: [""], resources: [pods/eviction], verbs: [create]}
  # rotate-logs
  - {apiGroups: [""], resources: [pods/exec], verbs: [get, create]}
  # apply, restore
  - {apiGroups: [""], resources: [services], verbs: [create, patch, delete]}
  # drill
  - {apiGroups: [admissionregistration.k8s.io], resources: [validatingwebhookconfigurations], verbs: [create, delete]}
  # apply, config-set, resize, restart, restore, rollback, set-image, set-resources
  - {apiGroups: [apps], resources: [daemonsets], verbs: [create, patch, delete]}
  # most commands
  - {apiGroups: [apps], resources: [deployments], verbs: [create, patch, delete]}
  # most commands
  - {apiGroups: [apps], resources: [statefulsets], verbs: [create, patch, delete]}
  # warnings that GitOps reverts a change
  - {apiGroups: [argoproj.io], resources: [applications], verbs: [patch]}
  # most commands
  - {apiGroups: [argoproj.io], resources: [rollouts], verbs: [create, patch, delete]}
  # apply, floor, hpa, prepare, resize, restore, scale
  - {apiGroups: [autoscaling], resources: [horizontalpodautoscalers], verbs: [create, patch, delete]}
  # spare-nodes
  - {apiGroups: [autoscaling.x-k8s.io], resources: [capacitybuffers], verbs: [create, patch, delete]}
  # apply, restore
  - {apiGroups: [batch], resources: [cronjobs], verbs: [create, patch, delete]}
  # apply, run-job
  - {apiGroups: [batch], resources: [jobs], verbs: [create, patch, delete]}
  # prepare, scale-nodes
  - {apiGroups: [cluster.x-k8s.io], resources: [machinedeployments], verbs: [patch]}
  # prepare, scale-nodes
  - {apiGroups: [cluster.x-k8s.io], resources: [machines], verbs: [patch]}
  # warnings that GitOps reverts a change
  - {apiGroups: [helm.toolkit.fluxcd.io], resources: [helmreleases], verbs: [patch]}
  # prepare, scale-nodes
  - {apiGroups: [karpenter.sh], resources: [nodepools], verbs: [patch]}
  # apply, floor, hpa, prepare, resize, scale
  - {apiGroups: [keda.sh], resources: [scaledobjects], verbs: [create, patch, delete]}
  # warnings that GitOps reverts a change
  - {apiGroups: [kustomize.toolkit.fluxcd.io], resources: [kustomizations], verbs: [patch]}
  # drill, inject-delay
  - {apiGroups: [networking.istio.io], resources: [virtualservices], verbs: [create, patch, delete]}
  # apply, restore
  - {apiGroups: [networking.k8s.io], resources: [ingresses], verbs: [create, patch, delete]}
  # apply, restore
  - {apiGroups: [networking.k8s.io], resources: [networkpolicies], verbs: [create, patch, delete]}
  # Operation objects
  - {apiGroups: [petrel.dev], resources: [operations], verbs: [patch]}
  # Operation objects
  - {apiGroups: [petrel.dev], resources: [operations/status], verbs: [patch]}
  # apply, restore
  - {apiGroups: [policy], resources: [poddisruptionbudgets], verbs: [create, patch, delete]}
  # spare-nodes
  - {apiGroups: [scheduling.k8s.io], resources: [priorityclasses], verbs: [create]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: petrel-change}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: petrel-change}
subjects:
  - {kind: ServiceAccount, name: petrel, namespace: petrel}
