# Gives each pod a stable name.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "lignum.name" . }}-nodes
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "lignum.labels" . | nindent 4 }}
    app.kubernetes.io/component: node
spec:
  clusterIP: None
  # Nodes must reach each other to become ready.
  publishNotReadyAddresses: true
  selector:
    {{- include "lignum.nodeLabels" . | nindent 4 }}
  ports:
    - {name: lignum, port: 7400, targetPort: lignum}
    - {name: https, port: 7402, targetPort: https}
---
# For clients.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "lignum.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "lignum.labels" . | nindent 4 }}
  annotations: {{ (.Values.service).annotations | default dict | toJson }}
spec:
  {{- include "lignum.exposure" (.Values.service | default dict) | nindent 2 }}
  selector:
    {{- include "lignum.nodeLabels" . | nindent 4 }}
  ports:
    - {name: lignum, port: 7400, targetPort: lignum}
    - {name: https, port: 7402, targetPort: https}
