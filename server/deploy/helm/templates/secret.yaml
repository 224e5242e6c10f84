{{- if not .Values.existingSecret }}
{{- $name := include "lignum.tokenSecret" . }}
{{- $token := lookup "v1" "Secret" .Release.Namespace $name | dig "data" "token" "" }}
{{- if not $token }}
  {{- $claim := printf "data-%s-0" (include "lignum.name" .) }}
  {{- if lookup "v1" "PersistentVolumeClaim" .Release.Namespace $claim }}
    {{- fail (printf "the volume %s exists, but the Secret %s with its cluster token does not. Set existingSecret to a Secret with that token, or delete the volumes to start a new cluster" $claim $name) }}
  {{- end }}
  {{- $token = randBytes 32 | sha256sum | b64enc }}
{{- end }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "lignum.labels" . | nindent 4 }}
  annotations:
    # The volumes outlive the release, and new nodes need the same token.
    helm.sh/resource-policy: keep
immutable: true
data:
  token: {{ $token | quote }}
{{- end }}
