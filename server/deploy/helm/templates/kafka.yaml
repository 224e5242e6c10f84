{{- if ((.Values.kafka).external).enabled }}
{{- $name := include "lignum.name" . }}
{{- $external := merge (deepCopy .Values.kafka.external) (dict "type" "LoadBalancer") }}
{{- if not (contains "{ordinal}" (toString $external.address)) }}
  {{- fail "kafka.external.address must contain {ordinal}, as in kafka-{ordinal}.example.com:9094" }}
{{- end }}
{{- range $ordinal := until (int .Values.replicas) | toStrings }}
{{- $address := replace "{ordinal}" $ordinal $external.address }}
{{- $port := splitList ":" $address | last | atoi }}
{{- if or (not (regexMatch "^[^{}/ ]+:[1-9][0-9]{0,4}$" $address)) (gt $port 65535) }}
  {{- fail (printf "kafka.external.address gives %q for %s-%s, which is not HOST:PORT" $address $name $ordinal) }}
{{- end }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-kafka-{{ $ordinal }}
  namespace: {{ $.Release.Namespace | quote }}
  labels:
    {{- include "lignum.labels" $ | nindent 4 }}
  annotations: {{ $external.annotations | default dict | toJson | replace "{ordinal}" $ordinal }}
spec:
  {{- include "lignum.exposure" $external | nindent 2 }}
  # A node can lead partitions before it is ready, and no other node can serve those.
  publishNotReadyAddresses: true
  selector:
    {{- include "lignum.nodeLabels" $ | nindent 4 }}
    statefulset.kubernetes.io/pod-name: {{ $name }}-{{ $ordinal }}
  ports:
    - name: kafka
      port: {{ $port }}
      targetPort: kafka
      {{- if eq $external.type "NodePort" }}
      nodePort: {{ $port }}
      {{- end }}
{{- end }}
{{- end }}
