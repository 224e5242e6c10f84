{{- if .Values.serviceMonitor.enabled }}
{{- $secret := include "lignum.monitoringSecret" . | quote }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ include "lignum.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "lignum.labels" . | fromYaml | merge (deepCopy .Values.serviceMonitor.labels) | toYaml | nindent 4 }}
spec:
  # Selects only the headless Service, so that each node is scraped once.
  selector:
    matchLabels:
      {{- include "lignum.nodeLabels" . | nindent 6 }}
  endpoints:
    - port: https
      scheme: https
      interval: {{ .Values.serviceMonitor.interval }}
      authorization:
        credentials: {name: {{ $secret }}, key: key}
      tlsConfig:
        serverName: {{ include "lignum.clientHost" . }}
        ca:
          secret: {name: {{ $secret }}, key: ca.pem}
      relabelings:
        # The alerts and the dashboard expect one job per cluster, whose name starts with "lignum".
        - action: replace
          targetLabel: job
          replacement: lignum/{{ .Release.Namespace }}/{{ .Release.Name }}
        # Unlike its address, the name of a pod survives a restart.
        - action: replace
          sourceLabels: [__meta_kubernetes_pod_name]
          targetLabel: instance
        # The alerts combine the nodes of a cluster by removing `instance`, so no other label may differ.
        - action: labeldrop
          regex: pod
{{- end }}
