{{- /* Refuses values that would lose data or split the cluster. Renders nothing. */ -}}
{{- $name := include "lignum.name" . }}
{{- $replicas := int .Values.replicas }}

{{- range list "LOGD_ADVERTISE" "LOGD_DATA" "LOGD_HTTP" "LOGD_JOIN" "LOGD_LISTEN" "LOGD_PEERS" "LOGD_TOKEN_FILE" "LOGD_ZONE_FILE" "POD_NAME" }}
  {{- if hasKey $.Values.env . }}
    {{- fail (printf "env.%s cannot be set, because the chart configures the cluster's members, ports and volumes; remove it" .) }}
  {{- end }}
{{- end }}

{{- range include "lignum.impliedEnv" . | fromYaml | keys }}
  {{- if hasKey $.Values.env . }}
    {{- fail (printf "env.%s cannot be set, because the values under tls, syslog or kafka set it; remove it" .) }}
  {{- end }}
{{- end }}

{{- range include "lignum.nodeLabels" . | fromYaml | keys }}
  {{- if hasKey ($.Values.podLabels | default dict) . }}
    {{- fail (printf "podLabels cannot contain %s, because the chart selects its pods by that label; remove it" .) }}
  {{- end }}
{{- end }}

{{- if and (.Values.setup).documents (not (include "lignum.hasSetup" .)) }}
  {{- fail "setup.documents would not be applied, because setup.enabled is false or the image has version 1.0" }}
{{- end }}

{{- if not (regexMatch "^[a-z][-a-z0-9]*$" $name) }}
  {{- fail (printf "%q cannot name a Service; choose a release name that starts with a letter and has no dots" $name) }}
{{- end }}

{{- range (lookup "apps/v1" "StatefulSet" .Release.Namespace "").items }}
  {{- if and (ne .metadata.name $name) (deepEqual .spec.selector.matchLabels (include "lignum.nodeLabels" $ | fromYaml)) }}
    {{- fail (printf "the name %s would replace the cluster %s by an empty one; set fullnameOverride=%s" $name .metadata.name .metadata.name) }}
  {{- end }}
{{- end }}

{{- $live := lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- $current := dig "spec" "replicas" 0 $live | int }}
{{- if and (lt $replicas $current) (ne (int .Values.drainedTo) $replicas) }}
  {{- $pods := list }}
  {{- range untilStep $replicas $current 1 }}
    {{- $pods = append $pods (printf "%s-%d" $name .) }}
  {{- end }}
  {{- fail (printf "lowering replicas from %d to %d would stop %s, which may hold records. Run 'logctl nodes drain' for each, then repeat this command with --set drainedTo=%d (docs/operating/install.md)" $current $replicas (join ", " $pods) $replicas) }}
{{- end }}

{{- range dig "spec" "volumeClaimTemplates" list $live }}
  {{- $size := .spec.resources.requests.storage }}
  {{- if ne (include "lignum.bytes" $size) (include "lignum.bytes" $.Values.persistence.size) }}
    {{- fail (printf "persistence.size is %s, but the cluster has %s. If you did not mean to change it, pass your earlier values again. Otherwise follow 'Growing the volumes' in docs/operating/install.md" $.Values.persistence.size $size) }}
  {{- end }}
{{- end }}

{{- $job := lookup "batch/v1" "Job" .Release.Namespace (printf "%s-restore" $name) }}
{{- if (.Values.restore).url }}
  {{- if $current }}
    {{- fail (printf "restore.url would stop the cluster %s, which is still running. To replace it, scale its StatefulSet to 0 and delete its volume claims; for a copy, install another release (docs/operating/install.md)" $name) }}
  {{- end }}
  {{- range until $replicas }}
    {{- $claim := lookup "v1" "PersistentVolumeClaim" $.Release.Namespace (printf "data-%s-%d" $name .) }}
    {{- /* The claim of an earlier attempt is reused. logd refuses it if that attempt has finished. */}}
    {{- if and $claim (not (dig "metadata" "annotations" "helm.sh/resource-policy" "" $claim)) }}
      {{- fail (printf "restore.url needs empty volumes, but the claim %s exists; delete it if you no longer need its records" $claim.metadata.name) }}
    {{- end }}
  {{- end }}
{{- else if and $job (or (not (dig "status" "succeeded" 0 $job)) (has "--dry-run" (first $job.spec.template.spec.containers).args)) }}
  {{- fail (printf "the Job %s-restore has not restored the backup, so the nodes could start an empty cluster. Wait for it; or read its log, delete it, and repeat the restore with restore.url set" $name) }}
{{- end }}

{{- /* A leftover value would confirm a later scale-down that nobody has drained for. */}}
{{- if and .Values.drainedTo (ne (int .Values.drainedTo) $replicas) }}
  {{- fail (printf "drainedTo (%d) differs from replicas (%d); remove it with --set drainedTo=0" (int .Values.drainedTo) $replicas) }}
{{- end }}
