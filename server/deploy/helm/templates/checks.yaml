{{- /* Refuses values that would lose data or split the cluster. Renders nothing. */ -}}
{{- $name := include "lignum.name" . }}
{{- $replicas := int .Values.replicas }}

{{- range list "LOGD_ADVERTISE" "LOGD_DATA" "LOGD_JOIN" "LOGD_PEERS" "LOGD_TOKEN_FILE" }}
  {{- if hasKey $.Values.env . }}
    {{- fail (printf "env.%s cannot be set, because the chart configures the cluster's members and volumes; remove it" .) }}
  {{- end }}
{{- end }}

{{- $live := lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- $current := dig "spec" "replicas" 0 $live | int }}
{{- if and (lt $replicas $current) (ne (int .Values.drainedTo) $replicas) }}
  {{- $pods := list }}
  {{- range untilStep $replicas $current 1 }}
    {{- $pods = append $pods (printf "%s-%d" $name .) }}
  {{- end }}
  {{- fail (printf "lowering replicas from %d to %d would stop %s, which may hold records. Run 'logctl node drain' for each, then repeat this command with --set drainedTo=%d (docs/operating/install.md)" $current $replicas (join ", " $pods) $replicas) }}
{{- end }}

{{- /* A leftover value would confirm a later scale-down that nobody has drained for. */}}
{{- if and .Values.drainedTo (ne (int .Values.drainedTo) $replicas) }}
  {{- fail (printf "drainedTo (%d) differs from replicas (%d); remove it with --set drainedTo=0" (int .Values.drainedTo) $replicas) }}
{{- end }}
