{{- with include "lignum.syslogPorts" . | fromYaml }}
{{- $syslog := $.Values.syslog }}
{{- if and (eq (toString $syslog.type) "LoadBalancer") (not $syslog.loadBalancerSourceRanges) }}
  {{- fail "syslog has no login, and a load balancer can make every sender look private; list the senders' networks in syslog.loadBalancerSourceRanges" }}
{{- end }}
apiVersion: v1
kind: Service
metadata:
  name: {{ include "lignum.name" $ }}-syslog
  namespace: {{ $.Release.Namespace | quote }}
  labels:
    {{- include "lignum.labels" $ | nindent 4 }}
  annotations: {{ $syslog.annotations | default dict | toJson }}
spec:
  {{- include "lignum.exposure" $syslog | nindent 2 }}
  selector:
    {{- include "lignum.nodeLabels" $ | nindent 4 }}
  ports:
    {{- range $kind, $port := . }}
    - {name: syslog-{{ $kind }}, protocol: {{ $port.protocol }}, port: {{ $port.service }}, targetPort: syslog-{{ $kind }}}
    {{- end }}
{{- end }}
