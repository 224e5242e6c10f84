{{- $name := include "lignum.name" . }}
{{- $peers := list }}
{{- range until (int .Values.replicas) }}
  {{- $peers = append $peers (printf "%s-%d.%s:7400" $name . (include "lignum.nodeDomain" $)) }}
{{- end }}
# The list is outside the pod template, so that scaling restarts no node.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-peers
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "lignum.labels" . | nindent 4 }}
data:
  LOGD_PEERS: {{ join "," $peers | quote }}
