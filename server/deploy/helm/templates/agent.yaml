{{- if .Values.agent.enabled }}
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: {{ include "lignum.name" . }}-agent
  namespace: {{ include "lignum.agentNamespace" . | quote }}
  labels:
    {{- include "lignum.labels" . | nindent 4 }}
spec:
  selector:
    matchLabels:
      {{- include "lignum.agentLabels" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "lignum.agentLabels" . | nindent 8 }}
      {{- with .Values.agent.podAnnotations }}
      annotations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      {{- include "lignum.pod" . | nindent 6 }}
      {{- include "lignum.scheduling" .Values.agent | nindent 6 }}
      securityContext:
        # Root owns the log files, so it can read them without capabilities.
        runAsUser: 0
        runAsGroup: 0
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: agent
          {{- include "lignum.container" . | nindent 10 }}
          command: [logctl]
          args:
            - follow
            - /var/log/pods/*/*/*.log
            - {{ .Values.agent.stream | quote }}
            - --create
            - --field=host=$(NODE_NAME)
            - --state-file=/var/lib/lignum/positions.json
            {{- range .Values.agent.extraArgs }}
            - {{ . | quote }}
            {{- end }}
          env:
            - name: NODE_NAME
              valueFrom:
                fieldRef:
                  fieldPath: spec.nodeName
            - name: LOGCTL_ENDPOINTS
              value: {{ include "lignum.clientHost" . }}:7400
            - name: LOGCTL_LOGIN
              valueFrom:
                secretKeyRef:
                  name: {{ include "lignum.agentSecret" . | quote }}
                  key: login
          resources:
            {{- toYaml .Values.agent.resources | nindent 12 }}
          volumeMounts:
            - {name: logs, mountPath: /var/log/pods, readOnly: true}
            - {name: positions, mountPath: /var/lib/lignum}
            {{- with .Values.agent.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      volumes:
        - name: logs
          hostPath:
            path: /var/log/pods
            type: Directory
        - name: positions
          hostPath:
            path: /var/lib/lignum-agent/{{ .Release.Namespace }}/{{ include "lignum.name" . }}
            type: DirectoryOrCreate
        {{- with .Values.agent.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
{{- end }}
