{{- if (.Values.ingress).enabled }}
{{- $ingress := .Values.ingress }}
{{- $host := required "ingress.enabled needs ingress.host, such as logs.example.com" $ingress.host | quote }}
{{- /* Pushes can be large, and a live tail can be idle for long. */}}
{{- $annotations := dict
      "nginx.ingress.kubernetes.io/backend-protocol" "HTTPS"
      "nginx.ingress.kubernetes.io/proxy-body-size" "64m"
      "nginx.ingress.kubernetes.io/proxy-read-timeout" "3600" }}
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: {{ include "lignum.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "lignum.labels" . | nindent 4 }}
  annotations: {{ $ingress.annotations | default dict | mergeOverwrite $annotations | toJson }}
spec:
  {{- with $ingress.className }}
  ingressClassName: {{ . | quote }}
  {{- end }}
  tls:
    - hosts: [{{ $host }}]
      {{- with $ingress.tlsSecret }}
      secretName: {{ . | quote }}
      {{- end }}
  rules:
    - host: {{ $host }}
      http:
        paths:
          - path: /
            pathType: Prefix
            backend:
              service:
                name: {{ include "lignum.name" . }}
                port: {name: https}
{{- end }}
