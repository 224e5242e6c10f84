{{/* The name of the StatefulSet. Kubernetes appends 11 characters to it in a label value. */}}
{{- define "lignum.name" -}}
{{- $name := ternary .Release.Name (printf "%s-lignum" .Release.Name) (contains "lignum" .Release.Name) -}}
{{- $name | trunc 52 | trimSuffix "-" -}}
{{- end }}

{{/* The DNS name of the Service for clients. */}}
{{- define "lignum.clientHost" -}}
{{ include "lignum.name" . }}.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{/* The DNS name of the headless Service. Each pod has a name below it. */}}
{{- define "lignum.nodeDomain" -}}
{{ include "lignum.name" . }}-nodes.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{- define "lignum.tokenSecret" -}}
{{ .Values.existingSecret | default (printf "%s-token" (include "lignum.name" .)) }}
{{- end }}

{{- define "lignum.agentNamespace" -}}
{{ .Values.agent.namespace | default .Release.Namespace }}
{{- end }}

{{- define "lignum.agentSecret" -}}
{{ .Values.agent.existingSecret | default (printf "%s-agent" (include "lignum.name" .)) }}
{{- end }}

{{- define "lignum.monitoringSecret" -}}
{{ .Values.serviceMonitor.existingSecret | default (printf "%s-monitoring" (include "lignum.name" .)) }}
{{- end }}

{{- define "lignum.instanceLabels" -}}
app.kubernetes.io/name: lignum
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{/* Not for pod templates, where a new chart version would restart the pods. */}}
{{- define "lignum.labels" -}}
{{ include "lignum.instanceLabels" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ printf "%s-%s" .Chart.Name .Chart.Version | replace "+" "_" }}
{{- end }}

{{- define "lignum.nodeLabels" -}}
{{ include "lignum.instanceLabels" . }}
app.kubernetes.io/component: node
{{- end }}

{{- define "lignum.agentLabels" -}}
{{ include "lignum.instanceLabels" . }}
app.kubernetes.io/component: agent
{{- end }}

{{/* The fields that all pods share. */}}
{{- define "lignum.pod" -}}
automountServiceAccountToken: false
# A Service named logd would otherwise set LOGD_* variables, which logd rejects.
enableServiceLinks: false
{{- with .Values.image.pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ . | quote }}
  {{- end }}
{{- end }}
{{- end }}

{{/* The fields that all containers share. */}}
{{- define "lignum.container" -}}
image: "{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}"
imagePullPolicy: {{ .Values.image.pullPolicy }}
terminationMessagePolicy: FallbackToLogsOnError
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop: [ALL]
{{- end }}

{{/* The scheduling fields of a pod. The argument is .Values or .Values.agent. */}}
{{- define "lignum.scheduling" -}}
nodeSelector: {{ .nodeSelector | default dict | toJson }}
tolerations: {{ .tolerations | default list | toJson }}
{{- with .priorityClassName }}
priorityClassName: {{ . | quote }}
{{- end }}
{{- end }}
