{{- $name := include "lignum.name" . }}
{{- $short := printf "%s.%s" $name .Release.Namespace }}
{{- $names := list $name $short (printf "%s.svc" $short) (include "lignum.clientHost" .) }}
{{- if (.Values.syslog).tls }}
  {{- range $names }}
    {{- $names = append $names (printf "%s-syslog%s" $name (trimPrefix $name .)) }}
  {{- end }}
{{- end }}
{{- with .Values.env.LOGD_TLS_NAMES }}
  {{- $names = append $names . }}
{{- end }}
{{- $env := mergeOverwrite (include "lignum.defaultEnv" . | fromYaml) .Values.env (include "lignum.impliedEnv" . | fromYaml) }}
{{- $readsZone := include "lignum.readsZone" . }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "lignum.labels" . | nindent 4 }}
spec:
  replicas: {{ if (.Values.restore).url }}0{{ else }}{{ int .Values.replicas }}{{ end }}
  serviceName: {{ $name }}-nodes
  # A new cluster needs all nodes, so an ordered start would wait forever for the first one.
  podManagementPolicy: Parallel
  selector:
    matchLabels:
      {{- include "lignum.nodeLabels" . | nindent 6 }}
  # Nothing in the template may depend on the number of replicas.
  template:
    metadata:
      labels:
        {{- include "lignum.nodeLabels" . | nindent 8 }}
        {{- with .Values.podLabels }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      {{- with .Values.podAnnotations }}
      annotations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      {{- include "lignum.nodePod" . | nindent 6 }}
      # logd exits within 5 s plus shutdown.delay, which is at most 60 s.
      terminationGracePeriodSeconds: 70
      {{- $affinity := deepCopy (.Values.affinity | default dict) }}
      {{- if .Values.onePodPerHost }}
        {{- $key := "requiredDuringSchedulingIgnoredDuringExecution" }}
        {{- $apart := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" (dict "matchLabels" (include "lignum.nodeLabels" . | fromYaml)) }}
        {{- $anti := $affinity.podAntiAffinity | default dict }}
        {{- $_ := set $affinity "podAntiAffinity" (set $anti $key (append (get $anti $key | default list) $apart)) }}
      {{- end }}
      {{- with $affinity }}
      affinity:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              {{- include "lignum.nodeLabels" . | nindent 14 }}
      initContainers:
        {{- if $readsZone }}
        - name: zone
          {{- include "lignum.container" . | nindent 10 }}
          command: [logctl, kubernetes, zone, $(NODE_NAME), /run/lignum-zone/zone]
          env:
            - name: NODE_NAME
              valueFrom:
                fieldRef:
                  fieldPath: spec.nodeName
          resources:
            {{- toYaml .Values.resources | nindent 12 }}
          volumeMounts:
            - {name: zone, mountPath: /run/lignum-zone}
            - {name: kubernetes-api, mountPath: /var/run/secrets/kubernetes.io/serviceaccount, readOnly: true}
        {{- end }}
        {{- with .Values.initContainers }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      containers:
        - name: logd
          {{- include "lignum.container" . | nindent 10 }}
          command: [logd]
          envFrom:
            {{- with .Values.envFrom }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
            - configMapRef:
                name: {{ $name }}-peers
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: LOGD_ADVERTISE
              value: $(POD_NAME).{{ include "lignum.nodeDomain" . }}:7400
            - name: LOGD_TOKEN_FILE
              value: /run/lignum/token
            - name: LOGD_TLS_NAMES
              value: {{ join "," $names | quote }}
            {{- if $readsZone }}
            - name: LOGD_ZONE_FILE
              value: /run/lignum-zone/zone
            {{- else if not (hasKey .Values.env "LOGD_ZONE") }}
            # Kubernetes 1.35 and later copy this label from the host. Otherwise the zone is empty.
            - name: LOGD_ZONE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.labels['topology.kubernetes.io/zone']
            {{- end }}
            {{- include "lignum.variables" (omit $env "LOGD_TLS_NAMES") | trim | nindent 12 }}
          ports:
            - {name: lignum, containerPort: 7400}
            - {name: https, containerPort: 7402}
            {{- range $kind, $port := include "lignum.syslogPorts" . | fromYaml }}
            - {name: syslog-{{ $kind }}, protocol: {{ $port.protocol }}, containerPort: {{ $port.container }}}
            {{- end }}
            {{- if ((.Values.kafka).external).enabled }}
            - {name: kafka, containerPort: 9094}
            {{- end }}
          # Allows 30 minutes for recovery on a slow volume.
          startupProbe:
            httpGet: {path: /livez, port: https, scheme: HTTPS}
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 900
          livenessProbe:
            httpGet: {path: /livez, port: https, scheme: HTTPS}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          # Waiting until the node has caught up paces upgrades and evictions. Unlike /readyz, this probe
          # keeps the Service filled if a group has no leader or all disks are full.
          readinessProbe:
            {{- if include "lignum.isVersion1.0" . }}
            httpGet: {path: /readyz, port: https, scheme: HTTPS}
            {{- else }}
            httpGet: {path: "/trafficz?caught_up", port: https, scheme: HTTPS}
            {{- end }}
            periodSeconds: 1
            timeoutSeconds: 5
            failureThreshold: 3
          resources:
            {{- toYaml .Values.resources | nindent 12 }}
          volumeMounts:
            {{- if $readsZone }}
            - {name: zone, mountPath: /run/lignum-zone, readOnly: true}
            {{- end }}
            {{- include "lignum.mounts" . | nindent 12 }}
      volumes:
        {{- if $readsZone }}
        - {name: zone, emptyDir: {}}
        # Unlike the automatic mount, this one is only in the init container.
        - name: kubernetes-api
          projected:
            sources:
              - serviceAccountToken: {path: token}
              - configMap: {name: kube-root-ca.crt}
        {{- end }}
        {{- include "lignum.volumes" . | nindent 8 }}
  # Kubernetes keeps these volumes after a scale-down or an uninstallation.
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
      spec:
        {{- include "lignum.claim" . | nindent 8 }}
