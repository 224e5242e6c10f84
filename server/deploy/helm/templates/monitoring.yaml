{{- if (.Values.prometheusRule).enabled }}
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "lignum.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "lignum.labels" . | fromYaml | merge (deepCopy (.Values.prometheusRule.labels | default dict)) | toYaml | nindent 4 }}
spec:
  {{- .Files.Get "files/alerts.yml" | fromYaml | toYaml | nindent 2 }}
{{- end }}
{{- if (.Values.dashboard).enabled }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "lignum.name" . }}-dashboard
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "lignum.labels" . | fromYaml | merge (deepCopy (.Values.dashboard.labels | default dict)) (dict "grafana_dashboard" "1") | toYaml | nindent 4 }}
data:
  lignum.json: {{ .Files.Get "files/lignum.json" | toJson }}
{{- end }}
