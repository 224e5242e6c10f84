{{- if .Values.agent.enabled }}
{{- $name := printf "%s-agent" (include "lignum.name" .) }}
{{- $namespace := include "lignum.agentNamespace" . }}
{{- $readsPods := include "lignum.isOn" (list .Values.agent.podMetadata .) }}
{{- $hasMetrics := not (include "lignum.isVersion1.0" .) }}
{{- if $readsPods }}
{{- include "lignum.object" (list "ServiceAccount" $name $namespace .) }}
{{- $rule := dict "apiGroups" (list "") "resources" (list "pods") "verbs" (list "list" "watch") }}
{{ include "lignum.grant" (dict "root" . "purpose" "agent" "account" $name "home" $namespace "rules" (list $rule)) }}
{{- end }}
---
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: {{ $name }}
  namespace: {{ $namespace | quote }}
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
      automountServiceAccountToken: {{ not (empty $readsPods) }}
      {{- if $readsPods }}
      serviceAccountName: {{ $name }}
      {{- end }}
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
            {{- if $readsPods }}
            - --kubernetes-node=$(NODE_NAME)
            {{- end }}
            {{- if $hasMetrics }}
            - --metrics-listen=:7403
            {{- end }}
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
          {{- if $hasMetrics }}
          ports:
            - {name: metrics, containerPort: 7403}
          # There is no liveness probe. A restart ends no outage, and would close the files that the kubelet has
          # rotated away meanwhile.
          readinessProbe:
            httpGet: {path: /readyz, port: metrics}
            initialDelaySeconds: 5
            periodSeconds: 5
            timeoutSeconds: 5
          {{- end }}
          resources:
            {{- toYaml .Values.agent.resources | nindent 12 }}
          volumeMounts:
            - {name: logs, mountPath: /var/log/pods, readOnly: true}
            {{- with .Values.agent.dockerDirectory }}
            - {name: docker-logs, mountPath: {{ quote . }}, readOnly: true}
            {{- end }}
            - {name: positions, mountPath: /var/lib/lignum}
            {{- with .Values.agent.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      volumes:
        - name: logs
          hostPath:
            path: /var/log/pods
            type: Directory
        {{- with .Values.agent.dockerDirectory }}
        - name: docker-logs
          hostPath:
            path: {{ quote . }}
            type: DirectoryOrCreate
        {{- end }}
        - name: positions
          hostPath:
            path: /var/lib/lignum-agent/{{ .Release.Namespace }}/{{ include "lignum.name" . }}
            type: DirectoryOrCreate
        {{- with .Values.agent.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
{{- if and $hasMetrics .Values.serviceMonitor.enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "lignum.labels" . | fromYaml | merge (deepCopy .Values.serviceMonitor.labels) | toYaml | nindent 4 }}
spec:
  namespaceSelector:
    matchNames: [{{ $namespace | quote }}]
  selector:
    matchLabels:
      {{- include "lignum.agentLabels" . | nindent 6 }}
  podMetricsEndpoints:
    - port: metrics
      interval: {{ .Values.serviceMonitor.interval }}
      relabelings:
        # The alerts take a job whose name starts with "lignum" for a cluster of nodes.
        - {action: replace, targetLabel: job, replacement: "logctl/{{ .Release.Namespace }}/{{ .Release.Name }}"}
        - {action: replace, sourceLabels: [__meta_kubernetes_pod_node_name], targetLabel: instance}
{{- end }}
{{- end }}
