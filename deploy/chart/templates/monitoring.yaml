{{- $name := include "petrel.name" . }}
{{- $labels := mergeOverwrite (include "petrel.labels" . | fromYaml) .Values.monitoring.labels }}
{{- if .Values.monitoring.serviceMonitor }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ $name }}
  labels: {{- toYaml $labels | nindent 4 }}
spec:
  selector:
    matchLabels: {{- include "petrel.selector" . | nindent 6 }}
  endpoints:
    - port: metrics
      path: /metrics
      {{- with .Values.monitoring.tokenSecret }}
      authorization:
        credentials: {name: {{ quote . }}, key: metrics.token}
      {{- end }}
{{- end }}
{{- if .Values.monitoring.alerts }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ $name }}
  labels: {{- toYaml $labels | nindent 4 }}
spec:
  {{- $alerts := .Files.Get "files/alerts.yaml" | fromYaml }}
  {{- /* Watch only this installation. The ServiceMonitor gives each metric the label `namespace`. */}}
  {{- if .Values.monitoring.serviceMonitor }}
  {{- $selector := printf "${1}{namespace=%q,${3}}" .Release.Namespace }}
  {{- range $alerts.groups }}
  {{- range .rules }}
  {{- $_ := set . "expr" (regexReplaceAll "(petrel_\\w+)(\\{([^}]*)\\})?" .expr $selector | replace ",}" "}") }}
  {{- $_ := set .labels "namespace" $.Release.Namespace }}
  {{- end }}
  {{- end }}
  {{- end }}
  {{- toYaml $alerts | nindent 2 }}
{{- end }}
{{- if .Values.monitoring.dashboard }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-dashboard
  labels:
    grafana_dashboard: "1"
    {{- toYaml $labels | nindent 4 }}
data:
  petrel.json: |
    {{- .Files.Get "files/dashboard.json" | nindent 4 }}
{{- end }}
