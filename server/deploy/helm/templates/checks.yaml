{{- /* Refuses values that would lose data or split the cluster. Renders nothing. */ -}}
{{- $name := include "lignum.name" . }}
{{- $replicas := int .Values.replicas }}

{{- range list "LOGD_ADVERTISE" "LOGD_DATA" "LOGD_HTTP" "LOGD_JOIN" "LOGD_LISTEN" "LOGD_PEERS" "LOGD_TOKEN_FILE" "POD_NAME" }}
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

{{- if not (regexMatch "^[a-z][-a-z0-9]*$" $name) }}
  {{- fail (printf "%q cannot name a Service; choose a release name that starts with a letter and has no dots" $name) }}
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

{{- /* A leftover value would confirm a later scale-down that nobody has drained for. */}}
{{- if and .Values.drainedTo (ne (int .Values.drainedTo) $replicas) }}
  {{- fail (printf "drainedTo (%d) differs from replicas (%d); remove it with --set drainedTo=0" (int .Values.drainedTo) $replicas) }}
{{- end }}
