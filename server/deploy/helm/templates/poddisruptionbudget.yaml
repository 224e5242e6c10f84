apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "lignum.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "lignum.labels" . | nindent 4 }}
spec:
  # A data group has three replicas, however many nodes and voters of group 0 there are.
  maxUnavailable: 1
  selector:
    matchLabels:
      {{- include "lignum.nodeLabels" . | nindent 6 }}
