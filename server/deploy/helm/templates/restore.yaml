{{- if (.Values.restore).url }}
{{- $name := include "lignum.name" . }}
# The restore is a Job, and not an init container of the first node. That would run again whenever this node lost
# its volume, and replace the running cluster by an old backup.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: data-{{ $name }}-0
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "lignum.nodeLabels" . | nindent 4 }}
  annotations:
    # The first node takes this volume over when the restore leaves the values.
    helm.sh/resource-policy: keep
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
    argocd.argoproj.io/compare-options: IgnoreExtraneous
    kustomize.toolkit.fluxcd.io/prune: disabled
spec:
  {{- include "lignum.claim" . | nindent 2 }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-restore
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "lignum.labels" . | nindent 4 }}
spec:
  backoffLimit: 0
  template:
    metadata:
      labels:
        {{- include "lignum.instanceLabels" . | nindent 8 }}
        app.kubernetes.io/component: restore
        {{- with .Values.podLabels }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      annotations: {{ .Values.podAnnotations | default dict | toJson }}
    spec:
      restartPolicy: Never
      {{- include "lignum.nodePod" . | nindent 6 }}
      affinity: {{ .Values.affinity | default dict | toJson }}
      initContainers: {{ .Values.initContainers | default list | toJson }}
      containers:
        - name: restore
          {{- include "lignum.container" . | nindent 10 }}
          command: [logd, restore]
          args: {{ prepend (.Values.restore.args | default list) .Values.restore.url | toJson }}
          envFrom: {{ .Values.envFrom | default list | toJson }}
          env:
            - name: LOGD_TOKEN_FILE
              value: /run/lignum/token
            {{- include "lignum.variables" .Values.env | trim | nindent 12 }}
          resources:
            {{- toYaml .Values.resources | nindent 12 }}
          volumeMounts:
            {{- include "lignum.mounts" . | nindent 12 }}
      volumes:
        - name: data
          persistentVolumeClaim:
            claimName: data-{{ $name }}-0
        {{- include "lignum.volumes" . | nindent 8 }}
{{- end }}
