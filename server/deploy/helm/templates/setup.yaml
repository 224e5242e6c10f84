{{/* A container of the Job. The arguments are its name, the arguments of logctl, and $. */}}
{{- define "lignum.setupContainer" -}}
{{- $root := index . 2 -}}
- name: {{ index . 0 }}
  {{- include "lignum.container" $root | nindent 2 }}
  command: [logctl]
  args: {{ index . 1 | toJson }}
  resources: {requests: {cpu: 10m, memory: 64Mi}, limits: {memory: 256Mi}}
  volumeMounts:
    - {name: token, mountPath: /run/lignum, readOnly: true}
    - {name: documents, mountPath: /etc/lignum, readOnly: true}
{{- end }}

{{- define "lignum.setupJob" -}}
{{- $root := .root }}
{{- $setup := $root.Values.setup | default dict }}
{{- $host := include "lignum.clientHost" $root }}
{{- $access := list "--token-file=/run/lignum/token" (printf "--endpoints=%s:7400" $host) "--timeout=60s" -}}
# The retries outlast a rolling upgrade from version 1.0, but they would not correct a document.
backoffLimit: 30
{{- if $setup.documents }}
podFailurePolicy:
  rules:
    - {action: FailJob, onExitCodes: {containerName: apply, operator: In, values: [2, 3, 6]}}
{{- end }}
template:
  metadata:
    labels:
      {{- include "lignum.instanceLabels" $root | nindent 6 }}
      app.kubernetes.io/component: setup
      {{- with $root.Values.podLabels }}
      {{- toYaml . | nindent 6 }}
      {{- end }}
    annotations: {{ $root.Values.podAnnotations | default dict | toJson }}
  spec:
    restartPolicy: Never
    serviceAccountName: {{ .name }}
    {{- include "lignum.pod" $root | nindent 4 }}
    {{- include "lignum.scheduling" $root.Values | nindent 4 }}
    securityContext: {{ toJson $root.Values.podSecurityContext }}
    volumes:
      - name: token
        secret:
          secretName: {{ include "lignum.tokenSecret" $root | quote }}
          defaultMode: 288
          items: [{key: token, path: token}]
      - {name: documents, configMap: {name: {{ .documents }}}}
    initContainers:
      # The Service leads only to ready nodes.
      {{- include "lignum.setupContainer" (list "wait" (list "ready" $host "--live" "--wait=24h") $root) | nindent 6 }}
    {{- if not $setup.documents }}
    containers:
    {{- end }}
      {{- include "lignum.setupContainer" (list "logins" (concat $access .arguments) $root) | nindent 6 }}
    {{- if $setup.documents }}
    containers:
      {{- $apply := concat $access (list "apply" "-f" "/etc/lignum" "--set=helm" "--prune" "--yes") ($setup.args | default list) }}
      {{- include "lignum.setupContainer" (list "apply" $apply $root) | nindent 6 }}
        env: {{ $setup.env | default list | toJson }}
        envFrom: {{ $setup.envFrom | default list | toJson }}
    {{- end }}
{{- end }}

{{- if include "lignum.hasSetup" . }}
{{- $cluster := include "lignum.name" . }}
{{- $name := printf "%s-setup" $cluster }}
{{- $home := .Release.Namespace }}
{{- /* Each has a user, the namespace and name of its Secret, and its permission. The administrator must be first. */}}
{{- $logins := list (list "chart-admin" $home (printf "%s-admin-login" $cluster) "admin") }}
{{- if and .Values.agent.enabled (not .Values.agent.existingSecret) }}
  {{- $logins = append $logins (list "chart-agent" (include "lignum.agentNamespace" .) (include "lignum.agentSecret" .) (print "write " (include "lignum.agentStreams" .))) }}
{{- end }}
{{- if and .Values.serviceMonitor.enabled (not .Values.serviceMonitor.existingSecret) }}
  {{- $logins = append $logins (list "chart-prometheus" $home (include "lignum.monitoringSecret" .) "") }}
{{- end }}

{{- $arguments := list "kubernetes" "setup" (printf "--config-map=%s/%s-public" $home $cluster) }}
{{- if not (hasKey .Values.env "LOGD_LIMITS_DISK") }}
  {{- $arguments = append $arguments "--disk-limit=80%" }}
{{- end }}
{{- $rules := dict $home (list (dict "apiGroups" (list "") "resources" (list "configmaps") "resourceNames" (list (printf "%s-public" $cluster)) "verbs" (list "patch"))) }}
{{- /* The Job fills these objects. Rendered without content, they never differ from the live ones. */}}
{{- include "lignum.object" (list "ConfigMap" (printf "%s-public" $cluster) $home .) }}
{{- range $logins }}
  {{- $namespace := index . 1 }}
  {{- include "lignum.object" (list "Secret" (index . 2) $namespace $) }}
  {{- $arguments = concat $arguments (list "--login" (first .) (printf "%s/%s" $namespace (index . 2)) (last .)) }}
  {{- $rule := dict "apiGroups" (list "") "resources" (list "secrets") "resourceNames" (list (index . 2)) "verbs" (list "get" "patch") }}
  {{- $_ := set $rules $namespace (append (get $rules $namespace | default list) $rule) }}
{{- end }}
{{- include "lignum.object" (list "ServiceAccount" $name $home .) }}
{{- range $namespace, $granted := $rules }}
{{ include "lignum.grant" (dict "root" $ "purpose" "setup" "account" $name "home" $home "namespace" $namespace "rules" $granted) }}
{{- end }}

{{- if not (.Values.restore).url }}
{{- $documents := (.Values.setup).documents | default dict | toYaml }}
{{- $documentsName := printf "%s-%s" $name (sha256sum $documents | trunc 8) }}
{{- include "lignum.object" (list "ConfigMap" $documentsName $home .) }}
data:
  documents.yaml: {{ toJson $documents }}
  lignum-set: helm
{{- $job := include "lignum.setupJob" (dict "root" . "name" $name "documents" $documentsName "arguments" $arguments) }}
---
# A hook would run only after `helm install --wait` had seen the agent ready, which needs the login from this Job.
apiVersion: batch/v1
kind: Job
metadata:
  # A Job cannot be changed, so each version has its own name. `helm template` always has revision 1.
  name: {{ trunc 54 $name | trimSuffix "-" }}-{{ print .Release.Revision $job | sha256sum | trunc 8 }}
  namespace: {{ $home | quote }}
  labels:
    {{- include "lignum.labels" . | nindent 4 }}
    app.kubernetes.io/component: setup
spec:
  {{- $job | nindent 2 }}
{{- end }}
{{- end }}
