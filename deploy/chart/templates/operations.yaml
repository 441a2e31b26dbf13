{{- if .Values.operations.enabled }}
{{- $name := printf "%s-operations" (include "petrel.name" .) }}
{{- $host := printf "%s.%s.svc" $name .Release.Namespace }}
{{- $files := (lookup "v1" "Secret" .Release.Namespace $name).data }}
{{- if not $files }}
{{- $made := genSelfSignedCert $host nil (list $host) 3650 }}
{{- $files = dict "operations.crt" ($made.Cert | b64enc) "operations.key" ($made.Key | b64enc) }}
{{- end }}
{{- $token := get $files "operations.token" | b64dec | default (randAlphaNum 32) }}
{{- $_ := set $files "operations.token" ($token | b64enc) }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  # No labels with a version. After a restore, kubectl would own them, and Helm 4 could not upgrade.
  labels: {{- include "petrel.selector" . | nindent 4 }}
data: {{- toYaml $files | nindent 2 }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels: {{- include "petrel.labels" . | nindent 4 }}
spec:
  selector: {{- include "petrel.selector" . | nindent 4 }}
  ports: [{name: https, port: 443, targetPort: 9443}]
---
{{- $cluster := include "petrel.own-cluster" . }}
{{- /* Petrel derives the token of a cluster in the same way. */}}
{{- $path := printf "%s/%s" $cluster (printf "%s/%s" $cluster $token | sha256sum | trunc 32) }}
{{ .Files.Get "files/crd.yaml" | replace "CABUNDLE" (get $files "operations.crt") | replace "NAMESPACE" .Release.Namespace | replace "SERVICE" $name | replace "/PATH/" (printf "/%s/" $path) }}
{{- end }}
