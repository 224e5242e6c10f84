apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "lignum.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "lignum.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      {{- include "lignum.nodeLabels" . | nindent 6 }}
