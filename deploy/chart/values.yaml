# values.schema.json also describes each value, and `helm install` refuses invalid values. Texts
# that look like a number or a boolean need quotes, and `--set-string` instead of `--set`.

# ---- People and permissions ------------------------------------------------------------------------------------------

# The chart creates a token for each of these people, for the console and for `petrel ask`.
people:
  - name: admin
    groups: [oncall]
    # identities: ["slack:T024BE7LD:U2147483697"]   # the same person in chats
    # kubernetesUser: ann@example.org               # the same person in clusters with `impersonate: true`

# Namespaces where Petrel rolls back a release without an approval if it causes crashes, image errors
# or other alerts. Start with an unimportant namespace. Everywhere else, the shipped rules only
# propose fixes (docs/heal/PACK.md). In `petrel-try`, changes by people need no approval either.
autoHeal: [petrel-try]

# The rest of the policy as TOML: first settings such as `timezone` and `oidc_groups`, then rules.
# The first matching rule decides. The chart adds the people above, and a rule that refuses all
# changes in Petrel's namespace and in `patrol.namespace`. docs/access/POLICY.md explains all keys.
policy: |
  [[rule]]
  name = "automatic changes need one approval"
  action = "*"
  when = '"machines" in actor.groups'
  decide = "approve"
  from = ["oncall"]

  [[rule]]
  name = "changes outside production need no approval"
  action = "*"
  when = '!cluster.production'
  decide = "allow"

  [[rule]]
  name = "approvers type the cluster's name before a workload in production stops"
  action = "*"
  when = 'cluster.production && effects.exists(e, e.verb == "change" && e.replicas == 0)'
  decide = "approve"
  from = ["oncall"]
  within = "1h"
  type_cluster = true

  [[rule]]
  name = "changes in production need one approval"
  action = "*"
  decide = "approve"
  from = ["oncall"]
  within = "1h"

  [[rule]]
  name = "only people on call handle incidents in production"
  action = ["take", "silence", "unblock"]
  when = 'cluster.production && !("oncall" in actor.groups)'
  decide = "refuse"
  message = "In production, only people on call can do this."

  [[rule]]
  name = "people on call can use break-glass"
  action = "break-glass"
  when = '"oncall" in actor.groups'
  decide = "allow"

# ---- Clusters, rooms and rules ---------------------------------------------------------------------------------------

# The [[cluster]] tables of petrel.toml. An entry without `kubeconfig` is the cluster that Petrel
# runs in. There, Petrel may read the Secrets that the `endpoint` entries name
# (docs/heal/RUNBOOK-STEPS.md#services). `petrel cluster add` registers further clusters without a restart.
clusters:
  - name: main
    watch: true                  # detect problems such as crash loops without an alert source
    labels: {production: "true"}
    # impersonate: true          # use each person's own permissions, and name them in the cluster's audit log

# Namespaces of its own cluster where Petrel looks for Prometheus or VictoriaMetrics, and Alertmanager,
# unless your values name others. Petrel believes the metrics and alerts of these namespaces.
discoverIn: [monitoring, prometheus, kube-prometheus-stack, observability, victoria-metrics, vm]

# The chat rooms: the [[room]] tables of petrel.toml.
rooms:
  - id: console:ops
    cluster: main
    notices: [approvals, incidents, inspections, break-glass, unknown]

# Healing rules, by file name (`shop.heal: |`). docs/heal/RULES.md explains the language.
rules: {}

# Other tables of petrel.toml, such as slack, discord, intake or schedule. They override the
# settings of the chart.
config: {}

# Names of your own Secrets. Each key becomes a file in the folder of petrel.toml, for settings such
# as token_file.
secrets: []

# Log patrol: an agent on each node that reads the logs of all containers (docs/heal/PATROL.md).
patrol:
  enabled: false
  namespace: petrel-patrol       # created by the chart
  # A Secret in that namespace with the key `patrol.token`. Petrel's Secret with the keys must have
  # the same token. Empty: the chart creates a token, with Argo CD a new one each time.
  existingSecret: ""
  # Allowed destinations, like networkPolicy.egress. Agents need DNS, Petrel and the API server.
  egress: [{}]
  resources:
    requests: {cpu: 10m, memory: 24Mi}
    limits: {memory: 100Mi}

# Lets people request changes with `kubectl apply` of an Operation (docs/use/KUBECTL.md). The chart
# creates a certificate and keeps it during upgrades. Tools that only render the chart, such as Argo
# CD, create a new certificate each time.
operations:
  enabled: false

# A proxy in each pod that signs queries for Amazon Managed Service for Prometheus (SigV4). It needs
# Kubernetes 1.29 or newer. docs/capacity/METRICS.md has the other settings.
amazonPrometheus:
  region: ""                     # the region of the workspaces, such as eu-west-1; empty: no proxy
  image: public.ecr.aws/aws-observability/aws-sigv4-proxy:1.11.1
  resources:
    requests: {cpu: 10m, memory: 32Mi}
    limits: {memory: 256Mi}

# ---- Storage ---------------------------------------------------------------------------------------------------------

database:
  # For production: a Secret with two database URLs. `url` has the role of the server. `owner-url`
  # has the role that owns the schema, and only the migration gets it. docs/start/PRODUCTION.md explains how
  # to create the Secret. Empty: a small Postgres in this namespace, FOR TRIALS ONLY.
  # Petrel verifies the certificate of your server. For a private CA, set `config.database.ca_file`.
  existingSecret: ""
  # For the Secrets of database operators: other keys, and a separate Secret for the owner's URL.
  urlKey: url
  ownerSecret: ""
  ownerUrlKey: owner-url
  # For an upgrade to a new stored format with Argo CD: try the conversion in a Job before the sync.
  # Helm and Flux do this by themselves. See "A new stored format" in docs/operate/UPGRADE.md.
  prepareConversion: false
  trial:
    image: docker.io/library/postgres:17
    storage: 1Gi                 # empty: on the node's disk, and lost with the pod
    storageClass: ""

keys:
  # A Secret with the keys `petrel.key` (protects stored data), `audit.key`, and `NAME.token` for
  # each person. Empty: a Job creates the Secret and its missing keys, and never replaces a key.
  existingSecret: ""

# Signed checkpoints prove that nobody has shortened the audit log, and let Petrel notice a restore of
# its database.
checkpoints:
  enabled: true
  # A volume that all replicas can write to, which keeps every checkpoint. Empty: a Secret, which
  # keeps the last one of each day for 90 days.
  existingClaim: ""

# ---- Pods ------------------------------------------------------------------------------------------------------------

image:
  repository: petrel
  tag: ""                        # empty: the chart's appVersion
  pullPolicy: IfNotPresent
imagePullSecrets: []             # if patrol is enabled, also create them in patrol.namespace
replicas: 2
resources:
  requests: {cpu: 100m, memory: 128Mi}
  limits: {memory: 512Mi}
# Such as RUST_LOG, or HTTPS_PROXY and NO_PROXY. Some services, such as Slack, need direct
# connections: see docs/operate/OPERATIONS.md.
env: []
nodeSelector: {}
tolerations: []
affinity: {}
priorityClassName: ""
podAnnotations: {}
podLabels: {}
# Further volumes of the pods, and where Petrel's containers mount them.
volumes: []
volumeMounts: []
# Containers that start before Petrel. With `restartPolicy: Always` they continue to run, such as a
# proxy for the database.
initContainers: []

# The defaults fulfil the Pod Security Standard "restricted". Healing rules with `exec` run programs
# in a sandbox, which needs another seccomp profile. docs/heal/SANDBOX.md explains how to install the
# profile and what to set here.
containerSecurityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
  seccompProfile: {type: RuntimeDefault}

rbac:
  create: true
  readOnly: false                # true: Petrel answers questions and changes no workload in this cluster
serviceAccount:
  annotations: {}

# ---- Network ---------------------------------------------------------------------------------------------------------

service:
  type: ClusterIP
  port: 80
  annotations: {}
ingress:
  enabled: false
  className: ""
  host: petrel.example.org
  tlsSecret: ""                  # empty: the ingress controller or a load balancer has the certificate
  annotations: {}
# An HTTPRoute for `host`, if you use the Gateway API instead of an ingress. The gateway has the
# certificate.
gateway:
  parentRefs: []                 # your gateways, such as [{name: public, namespace: gateways}]; empty: no HTTPRoute
  host: petrel.example.org
# The URL at which people open the console. Links, cookies and passkeys depend on it. Empty: HTTPS
# at the host of the ingress or gateway, or else `kubectl port-forward` on port 8420.
publicUrl: ""
# Networks of trusted proxies, which report the client's address. Empty: private networks if there
# is an ingress or a gateway, otherwise none. Set it if your proxies have public addresses, as is
# usual with IPv6.
trustedProxies: []
networkPolicy:
  enabled: true
  from: []                       # allowed clients, including Prometheus, as in a NetworkPolicy; empty: all
  # Allowed destinations, as in a NetworkPolicy. Petrel needs DNS, its database, the API server and
  # the Prometheus of each cluster, and port 443 of your chat platforms. The default allows all
  # destinations, even if another NetworkPolicy denies them to all pods.
  egress: [{}]

# ---- Monitoring ------------------------------------------------------------------------------------------------------

monitoring:
  serviceMonitor: false          # needs the Prometheus operator
  tokenSecret: ""                # if /metrics needs a token: a Secret with the key `metrics.token`
  alerts: false                  # alert rules for Petrel itself; needs the Prometheus operator
  dashboard: false               # a ConfigMap with a dashboard for Grafana's sidecar
  labels: {}                     # labels of these three objects, such as {release: prometheus}
