{{- $account := include "lignum.serviceAccount" . }}
{{- if or (.Values.serviceAccount).create (and $account (not (.Values.serviceAccount).name)) }}
{{- include "lignum.object" (list "ServiceAccount" $account .Release.Namespace .) }}
  annotations: {{ (.Values.serviceAccount).annotations | default dict | toJson }}
{{- end }}
{{- if include "lignum.readsZone" . }}
{{- $rule := dict "apiGroups" (list "") "resources" (list "nodes") "verbs" (list "get") }}
{{ include "lignum.grant" (dict "root" . "purpose" "zone" "account" $account "home" .Release.Namespace "rules" (list $rule)) }}
{{- end }}
