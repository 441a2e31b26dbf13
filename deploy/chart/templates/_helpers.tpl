{{- define "petrel.name" -}}
{{- if contains "petrel" .Release.Name }}{{ .Release.Name | trunc 50 | trimSuffix "-" }}{{ else }}{{ printf "%s-petrel" (.Release.Name | trunc 43 | trimSuffix "-") }}{{ end }}
{{- end }}

{{- define "petrel.selector" -}}
app.kubernetes.io/name: petrel
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end }}

{{- define "petrel.labels" -}}
{{ include "petrel.selector" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ printf "%s-%s" .Chart.Name .Chart.Version | replace "+" "_" }}
{{- end }}

{{- define "petrel.keys" -}}
{{ .Values.keys.existingSecret | default (printf "%s-keys" (include "petrel.name" .)) }}
{{- end }}

{{/* The name of the configured Secret with the database URLs, or of the Secret with the passwords of the trial database. */}}
{{- define "petrel.database" -}}
{{ .Values.database.existingSecret | default (printf "%s-trial-database" (include "petrel.name" .)) }}
{{- end }}

{{/* The token of log patrol in base64. Stores a new token in the values, because two Secrets contain it. */}}
{{- define "petrel.patrol-token" -}}
{{- if not (hasKey .Values.patrol "token") }}
{{- $kept := "" }}
{{- range list (include "petrel.keys" .) (printf "%s-patrol" (include "petrel.name" .)) }}
{{- $kept = $kept | default (dig "data" "patrol.token" "" (lookup "v1" "Secret" $.Release.Namespace .)) }}
{{- end }}
{{- $_ := set .Values.patrol "token" ($kept | default (randAlphaNum 32 | b64enc)) }}
{{- end }}
{{- .Values.patrol.token }}
{{- end }}

{{- define "petrel.url" -}}
{{- if .Values.publicUrl }}{{ .Values.publicUrl }}
{{- else if .Values.gateway.parentRefs }}https://{{ .Values.gateway.host }}
{{- else if .Values.ingress.enabled }}https://{{ .Values.ingress.host }}
{{- else }}http://127.0.0.1:8420
{{- end }}
{{- end }}

{{/* The name of the cluster that Petrel runs in. */}}
{{- define "petrel.own-cluster" -}}
{{- $own := dict }}
{{- range .Values.clusters }}
{{- if not (or .kubeconfig .server $own) }}
{{- $own = . }}
{{- end }}
{{- end }}
{{- $own.name | required "patrol and operations need an entry in clusters for the cluster that Petrel runs in" }}
{{- end }}

{{/* The content of petrel.toml. The chart mounts all files into the same folder, so paths are file names. */}}
{{- define "petrel.config" -}}
{{- $proxies := .Values.trustedProxies }}
{{- if and (or .Values.ingress.enabled .Values.gateway.parentRefs) (not $proxies) }}
{{- $proxies = list "10.0.0.0/8" "172.16.0.0/12" "192.168.0.0/16" "100.64.0.0/10" "fc00::/7" }}
{{- end }}
{{- $people := list }}
{{- range .Values.people }}
{{- $people = append $people (dict "person" .name "token_file" (printf "%s.token" .name)) }}
{{- end }}
{{- $config := dict
  "server" (dict "listen" "[::]:8420" "public_url" (include "petrel.url" .) "trusted_proxies" $proxies)
  "metrics" (dict "listen" "[::]:9464")
  "database" (dict "key_file" "petrel.key")
  "policy" (dict "file" "policy.toml")
  "cluster" (deepCopy .Values.clusters)
  "room" .Values.rooms
  "console" (dict "person" $people)
}}
{{- if not .Values.database.existingSecret }}
{{- /* The trial database has no certificate. */}}
{{- $_ := set $config.database "verify_certificate" false }}
{{- end }}
{{- if .Values.rules }}
{{- $_ := set $config "heal" (dict "rules" "rules") }}
{{- end }}
{{- if .Values.checkpoints.existingClaim }}
{{- $_ := set $config "audit" (dict "checkpoint_dir" "/checkpoints" "signing_key_file" "audit.key") }}
{{- else if and (dig "enabled" true .Values.checkpoints) (not (dig "audit" "checkpoint_dir" "" (.Values.config | default dict))) }}
{{- $secret := dict "namespace" .Release.Namespace "name" (printf "%s-checkpoints" (include "petrel.name" .)) }}
{{- $_ := set $config "audit" (dict "checkpoint_secret" $secret "signing_key_file" "audit.key" "every" "1m") }}
{{- end }}
{{- $merged := mergeOverwrite $config (deepCopy .Values.config) }}
{{- $own := dict }}
{{- range $merged.cluster }}
{{- if not (or .kubeconfig .server $own) }}
{{- $own = . }}
{{- end }}
{{- end }}
{{- if and .Values.discoverIn (not (hasKey $own "discover_in")) }}
{{- $_ := set $own "discover_in" .Values.discoverIn }}
{{- end }}
{{- range include "petrel.api-people" . | fromJsonArray }}
{{- $api := $merged.api | default dict }}
{{- $_ := set $api "token" (append ($api.token | default list) (dict "name" . "token_file" (printf "%s.token" .))) }}
{{- $_ := set $merged "api" $api }}
{{- end }}
{{- if .Values.patrol.enabled }}
{{- $intake := dict "name" "nodes" "kind" "patrol" "token_file" "patrol.token" "clusters" (list (include "petrel.own-cluster" .)) }}
{{- $_ := set $merged "intake" (append ($merged.intake | default list) $intake) }}
{{- end }}
{{- if .Values.operations.enabled }}
{{- $_ := set $merged "operations" (dict "listen" "[::]:9443" "clusters" (list (include "petrel.own-cluster" .)) "cert_file" "operations.crt" "key_file" "operations.key" "token_file" "operations.token") }}
{{- end }}
{{- include "petrel.integers" $merged }}
{{- $merged | toToml }}
{{- end }}

{{/* The people whose token also works for the API, as JSON: all for whom it opens the console, unless the values have an API token with their name or their file. */}}
{{- define "petrel.api-people" -}}
{{- $config := .Values.config | default dict }}
{{- $own := dig "api" "token" list $config }}
{{- $console := dig "console" "person" nil $config }}
{{- $names := list }}
{{- range .Values.people }}
{{- $name := .name }}
{{- $file := printf "%s.token" $name }}
{{- $works := kindIs "invalid" $console }}
{{- range $console }}
{{- $works = or $works (and (eq .person $name) (eq (.token_file | default "") $file)) }}
{{- end }}
{{- range $own }}
{{- $works = and $works (ne .name $name) (ne (.token_file | default "") $file) }}
{{- end }}
{{- if $works }}
{{- $names = append $names $name }}
{{- end }}
{{- end }}
{{- toJson $names }}
{{- end }}

{{/* Converts whole numbers in all tables to integers, in place. Helm reads them as floats, such as 5.0 or 1.2e+07, which petrel.toml does not accept. */}}
{{- define "petrel.integers" -}}
{{- range $key, $value := . }}
{{- if or (kindIs "map" $value) (kindIs "slice" $value) }}
{{- include "petrel.integers" $value }}
{{- else if and (kindIs "map" $) (kindIs "float64" $value) }}
{{- if eq $value (float64 (int64 $value)) }}
{{- $_ := set $ $key (int64 $value) }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}

{{- define "petrel.policy" -}}
{{- /* In TOML, settings such as `timezone` must come before the first table. */ -}}
{{- $settings := regexReplaceAll "(?ms)^[ \\t]*\\[.*" .Values.policy "" }}
{{- if mod (len (regexFindAll "\"{3}|'{3}" $settings -1)) 2 }}
{{- fail "policy: a line of a multi-line text begins with [, so the chart cannot find the first table. Change that line." }}
{{- end }}
{{- if not (regexMatch "(?m)^[ \\t]*contact\\b" $settings) -}}
contact = {{ (first .Values.people).name | quote }}
{{ end }}
{{- $settings }}
{{- $api := include "petrel.api-people" . | fromJsonArray }}
{{- range .Values.people }}
{{- $own := list (printf "console:%s" .name) (ternary (printf "api:%s" .name) "" (has .name $api)) }}
[[person]]
name = {{ .name | quote }}
identities = {{ concat $own (.identities | default list) | compact | uniq | toJson }}
groups = {{ .groups | toJson }}
{{- with .kubernetesUser }}
kubernetes_user = {{ . | toJson }}
{{- end }}
{{ end }}
# The machine that makes automatic requests: healing rules, schedules and approved forecasts.
[[machine]]
name = "petrel"
identities = ["alert:*", "schedule:*", "forecast:*"]
groups = ["machines"]

# Any pod in Petrel's namespace can mount its keys and the credentials of all clusters. Any pod in
# the namespace of log patrol can mount the files of its node.
[[rule]]
name = "Petrel does not change itself"
action = ["*", "break-glass"]
when = 'target.namespace in {{ list .Release.Namespace .Values.patrol.namespace | compact | toJson }}'
decide = "refuse"
message = "Petrel changes nothing in its own namespaces, because pods there can read its keys. Use helm or kubectl."
{{ if .Values.autoHeal }}
[[rule]]
name = "bad releases in these namespaces go back without an approval"
action = ["rollback"]
when = 'healing_rule == "petrel/rollback" && target.namespace in {{ .Values.autoHeal | toJson }}'
decide = "allow"

[[rule]]
name = "automatic rollbacks in these namespaces need no approval"
action = ["rollback"]
when = '"machines" in actor.groups && target.namespace in {{ .Values.autoHeal | toJson }}'
decide = "allow"
{{ end }}
{{- if has "petrel-try" .Values.autoHeal }}
[[rule]]
name = "changes in petrel-try need no approval"
action = ["restart", "rollback", "scale", "set-image"]
when = 'target.namespace == "petrel-try"'
decide = "allow"
{{ end }}
{{ trimPrefix $settings .Values.policy }}
{{- end }}

{{/* The environment variables for the database URL of the server's role. */}}
{{- define "petrel.database-url" -}}
{{- $secret := include "petrel.database" . }}
{{- if .Values.database.existingSecret -}}
- name: PETREL_DATABASE__URL
  valueFrom: {secretKeyRef: {name: {{ $secret }}, key: {{ .Values.database.urlKey }}}}
{{- else -}}
- name: SERVING_PASSWORD
  valueFrom: {secretKeyRef: {name: {{ $secret }}, key: serving-password}}
- {name: PETREL_DATABASE__URL, value: "postgres://petrel:$(SERVING_PASSWORD)@{{ $secret }}/petrel"}
{{- end }}
{{- end }}

{{/* The security context that the Pod Security Standard "restricted" requires for each container. */}}
{{- define "petrel.restricted" -}}
allowPrivilegeEscalation: false
readOnlyRootFilesystem: true
capabilities: {drop: [ALL]}
seccompProfile: {type: RuntimeDefault}
{{- end }}
