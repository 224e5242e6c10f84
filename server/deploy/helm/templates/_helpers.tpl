{{/* The name of the StatefulSet. Kubernetes appends 11 characters to it in a label value. */}}
{{- define "lignum.name" -}}
{{- $name := ternary .Release.Name (printf "%s-lignum" .Release.Name) (contains "lignum" .Release.Name) -}}
{{- .Values.fullnameOverride | default $name | trunc 52 | trimSuffix "-" -}}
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

{{/* Not empty unless the value is false, or the image has version 1.0. The arguments are the value and $. */}}
{{- define "lignum.isOn" -}}
{{- if not (or (eq (toString (first .)) "false") (include "lignum.isVersion1.0" (last .))) }}true{{ end }}
{{- end }}

{{- define "lignum.hasSetup" -}}
{{ include "lignum.isOn" (list (.Values.setup).enabled .) }}
{{- end }}

{{- define "lignum.readsZone" -}}
{{- if not (hasKey .Values.env "LOGD_ZONE") }}{{ include "lignum.isOn" (list .Values.zoneFromNode .) }}{{ end }}
{{- end }}

{{/* The Secrets that the setup Job fills have other names than those that users have made by hand. */}}
{{- define "lignum.agentSecret" -}}
{{ .Values.agent.existingSecret | default (print (include "lignum.name" .) "-agent" (and (include "lignum.hasSetup" .) "-login")) }}
{{- end }}

{{- define "lignum.monitoringSecret" -}}
{{ .Values.serviceMonitor.existingSecret | default (print (include "lignum.name" .) "-monitoring" (and (include "lignum.hasSetup" .) "-login")) }}
{{- end }}

{{/* The names of the agent's streams, as a permission has them. */}}
{{- define "lignum.agentStreams" -}}
{{ regexReplaceAll "\\{namespace\\}.*" .Values.agent.stream "*" }}
{{- end }}

{{/*
Grants `rules` to the service account `account` of the namespace `home`: in `namespace`, or without that in the whole
cluster. `root` is $.
*/}}
{{- define "lignum.grant" -}}
{{- $kind := ternary "Role" "ClusterRole" (hasKey . "namespace") }}
{{- /* Releases of one name in different namespaces must not share a role. */}}
{{- $name := printf "%s:%s-%s" .root.Release.Namespace (include "lignum.name" .root) .purpose }}
{{- $metadata := dict "name" $name "labels" (include "lignum.labels" .root | fromYaml) | merge (pick . "namespace") }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: {{ $kind }}
metadata: {{ toJson $metadata }}
rules: {{ toJson .rules }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: {{ $kind }}Binding
metadata: {{ toJson $metadata }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: {{ $kind }}, name: {{ $name | quote }}}
subjects:
  - {kind: ServiceAccount, name: {{ .account | quote }}, namespace: {{ .home | quote }}}
{{- end }}

{{/* An object without content. The arguments are its kind, its name, its namespace and $. */}}
{{- define "lignum.object" }}
---
apiVersion: v1
kind: {{ index . 0 }}
metadata:
  name: {{ index . 1 | quote }}
  namespace: {{ index . 2 | quote }}
  labels:
    {{- include "lignum.labels" (index . 3) | nindent 4 }}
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
# A Service named logd would otherwise set LOGD_* variables, which logd rejects.
enableServiceLinks: false
{{- with .Values.image.pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ . | quote }}
  {{- end }}
{{- end }}
{{- end }}

{{/* The fields that the pods of the nodes share with that of a restore. */}}
{{- define "lignum.nodePod" -}}
{{ include "lignum.pod" . }}
automountServiceAccountToken: false
{{ include "lignum.scheduling" .Values }}
{{- with include "lignum.serviceAccount" . }}
serviceAccountName: {{ . | quote }}
{{- end }}
securityContext:
  {{- toYaml .Values.podSecurityContext | nindent 2 }}
{{- end }}

{{/* Their mounts, their volumes other than `data`, and the claim for that. */}}
{{- define "lignum.mounts" -}}
- {name: data, mountPath: /var/lib/lignum}
- {name: token, mountPath: /run/lignum, readOnly: true}
{{- if (.Values.tls).publicSecret }}
- {name: public-certificate, mountPath: /run/lignum-public, readOnly: true}
{{- end }}
{{- with .Values.extraVolumeMounts }}
{{ toYaml . }}
{{- end }}
{{- end }}

{{- define "lignum.volumes" -}}
- name: token
  secret:
    secretName: {{ include "lignum.tokenSecret" . | quote }}
    # 0440
    defaultMode: 288
    items:
      - {key: token, path: token}
{{- with (.Values.tls).publicSecret }}
- name: public-certificate
  secret:
    secretName: {{ . | quote }}
    defaultMode: 288
{{- end }}
{{- with .Values.extraVolumes }}
{{ toYaml . }}
{{- end }}
{{- end }}

{{- define "lignum.claim" -}}
accessModes: [ReadWriteOnce]
{{- with .Values.persistence.storageClass }}
storageClassName: {{ . | quote }}
{{- end }}
resources:
  requests:
    storage: {{ .Values.persistence.size }}
{{- end }}

{{/* The items of `env` for a table of variables. toJson prints a large number without an exponent. */}}
{{- define "lignum.variables" -}}
{{- range $variable, $value := . }}
- name: {{ $variable | quote }}
  value: {{ ternary $value (toJson $value) (kindIs "string" $value) | quote }}
{{- end }}
{{- end }}

{{/* The fields that all containers share. */}}
{{- define "lignum.container" -}}
image: "{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}{{ with .Values.image.digest }}@{{ . }}{{ end }}"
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

{{/*
The variables of logd that other values imply, and that `env` therefore cannot set.

Here and elsewhere, parentheses tolerate a missing table: `helm upgrade --reuse-values` does not
supply the defaults of values that the installed chart lacked.
*/}}
{{- define "lignum.impliedEnv" -}}
{{- if (.Values.tls).publicSecret }}
LOGD_TLS_PUBLIC_CERT_FILE: /run/lignum-public/tls.crt
LOGD_TLS_PUBLIC_KEY_FILE: /run/lignum-public/tls.key
{{- end }}
{{- range $kind, $port := include "lignum.syslogPorts" . | fromYaml }}
LOGD_SYSLOG_{{ upper $kind }}: ":{{ $port.container }}"
{{- end }}
{{- if ((.Values.kafka).external).enabled }}
LOGD_KAFKA_EXTERNAL_LISTEN: 0.0.0.0:9094
LOGD_KAFKA_EXTERNAL_ADDRESS: {{ .Values.kafka.external.address | quote }}
{{- end }}
{{- end }}

{{/* The variables that other values suggest, and that `env` overrides. */}}
{{- define "lignum.defaultEnv" -}}
{{- if not (include "lignum.isVersion1.0" .) }}
# Kubernetes removes a pod from its Services only after it has sent SIGTERM.
LOGD_SHUTDOWN_DELAY: 5s
{{- end }}
{{- if (.Values.ingress).enabled }}
LOGD_HTTP_PUBLIC_URL: https://{{ .Values.ingress.host }}/
{{- end }}
{{- with (.Values.syslog).loadBalancerSourceRanges }}
# The private networks stay allowed, for pods and for load balancers that replace the sender's address.
LOGD_SYSLOG_ALLOW: "{{ join "," . }},10.0.0.0/8,172.16.0.0/12,192.168.0.0/16,fc00::/7"
{{- end }}
{{- end }}

{{/* Not empty if the image has version 1.0, which lacks /trafficz and refuses shutdown.delay. */}}
{{- define "lignum.isVersion1.0" -}}
{{- regexFind "^v?1\\.0($|[.-])" (.Values.image.version | default .Values.image.tag | default "") }}
{{- end }}

{{/* The enabled syslog ports. The container may not listen below 1024. */}}
{{- define "lignum.syslogPorts" -}}
{{- if (.Values.syslog).udp }}
udp: {protocol: UDP, service: 514, container: 5514}
{{- end }}
{{- if (.Values.syslog).tcp }}
tcp: {protocol: TCP, service: 514, container: 5515}
{{- end }}
{{- if (.Values.syslog).tls }}
tls: {protocol: TCP, service: 6514, container: 6514}
{{- end }}
{{- end }}

{{/* How a Service is exposed. The argument has `type` and `loadBalancerSourceRanges`. */}}
{{- define "lignum.exposure" -}}
type: {{ .type | default "ClusterIP" }}
{{- if eq (toString .type) "LoadBalancer" }}
# Preserves the client's address, on which limits, the audit log and syslog.allow depend.
externalTrafficPolicy: Local
loadBalancerSourceRanges: {{ .loadBalancerSourceRanges | default list | toJson }}
{{- else if .loadBalancerSourceRanges }}
{{- fail "loadBalancerSourceRanges restricts only a Service of the type LoadBalancer; set that type, or remove the ranges" }}
{{- end }}
{{- end }}

{{/* The namespace's default account must not get the permission to read the zone. */}}
{{- define "lignum.serviceAccount" -}}
{{- if (.Values.serviceAccount).name }}{{ .Values.serviceAccount.name }}
{{- else if or (.Values.serviceAccount).create (include "lignum.readsZone" .) }}{{ include "lignum.name" . }}
{{- end }}
{{- end }}

{{/* The bytes of a size such as 1.5Ti, which Kubernetes stores as 1536Gi. */}}
{{- define "lignum.bytes" -}}
{{- $units := dict "k" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "P" 1e15 "Ki" 1024 "Mi" 1048576 "Gi" 1073741824 "Ti" 1099511627776 "Pi" 1125899906842624 "m" 0.001 }}
{{- mulf (regexFind "^[0-9.]+" .) (get $units (regexFind "[A-Za-z]+$" .) | default 1) | printf "%.6e" }}
{{- end }}
