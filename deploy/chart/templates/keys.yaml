{{- if not .Values.keys.existingSecret }}
{{- /* Keep existing keys, because nobody can read the encrypted data without petrel.key. */ -}}
{{- $name := include "petrel.keys" . }}
{{- $kept := (lookup "v1" "Secret" .Release.Namespace $name).data | default dict }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  # No labels with a version. After a restore, kubectl would own them, and Helm 4 could not upgrade.
  labels: {{- include "petrel.selector" . | nindent 4 }}
  annotations:
    helm.sh/resource-policy: keep
data:
  {{- range list "petrel.key" "audit.key" }}
  {{ . }}: {{ get $kept . | default (randAlphaNum 64 | sha256sum | b64enc) }}
  {{- end }}
  {{- range .Values.people }}
  {{- $file := printf "%s.token" .name }}
  {{ $file }}: {{ get $kept $file | default (randAlphaNum 32 | b64enc) }}
  {{- end }}
  {{- if .Values.patrol.enabled }}
  patrol.token: {{ include "petrel.patrol-token" . }}
  {{- end }}
{{- end }}
