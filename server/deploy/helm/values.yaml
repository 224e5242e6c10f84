# See docs/operating/install.md in the Lignum repository.

image:
  # No image is published yet. Build one, and push it to a registry that your cluster can reach.
  repository: lignum
  # Default: the chart's appVersion.
  tag: ""
  # Pins the image, as in sha256:0123... It overrides the tag, so change both together.
  digest: ""
  # The version of Lignum in the image. Needed only for a version 1.0 whose tag does not say so.
  version: ""
  pullPolicy: IfNotPresent
  # Names of Secrets.
  pullSecrets: []

# Default: the name of the release, followed by -lignum unless it contains that. It also names the
# volumes, so it cannot be changed later.
fullnameOverride: ""

# The number of nodes. Raising it restarts no node.
replicas: 3
# To lower `replicas`, first drain the nodes that will be removed. Then confirm that by setting
# this to the new number of replicas.
drainedTo: 0

# A Secret with the cluster token under the key `token`. By default, the chart generates a token at
# the first installation. Tools that use `helm template`, such as Argo CD, must set this, because
# they would generate another token each time.
existingSecret: ""

# A Job that runs after each installation and upgrade. It stores the logins of an administrator, the
# agent and Prometheus in Secrets, and gives a new cluster a disk limit of 80%, unless `env` has
# LOGD_LIMITS_DISK. Then it applies the documents.
setup:
  enabled: true
  # The lists of `logctl apply` (docs/guides/apply.md), such as `users` and `policies`. An object that you
  # remove here is deleted, unless it is a stream or nothing else remains.
  documents: {}
  # The variables that `key_env` and `url_env` name there, usually from Secrets.
  env: []
  envFrom: []
  # Further arguments of `logctl apply`, such as [--allow-data-loss].
  args: []

# The volume of each node. docs/operating/install.md explains how to grow it later.
persistence:
  size: 20Gi
  # Default: the cluster's default class.
  storageClass: ""

# logd uses 512 MiB of a memory limit of 1 or 2 GiB, and a quarter of a larger one. The rest is page
# cache. docs/operating/install.md says how much memory the retained data needs.
resources:
  requests:
    cpu: 500m
    memory: 1Gi
  limits:
    memory: 1Gi

# Settings of logd (docs/operating/configuration.md), such as `LOGD_STREAMS_RETENTION: 30d`.
env: {}
# Further sources of variables, such as a Secret with the S3 credentials for backups.
envFrom: []
# Further files, such as a backup key.
extraVolumes: []
extraVolumeMounts: []
initContainers: []

# Restores a backup into new volumes. No node runs until you remove the URL again.
restore:
  # The backup location, such as s3://backups/lignum.
  url: ""
  # Further arguments of `logd restore`, such as [--old-cluster-is-gone].
  args: []

# Schedules at most one node on each host. Disable this only for tests.
onePodPerHost: true
# Reads each node's zone from the label topology.kubernetes.io/zone of its host, which needs a
# ClusterRole. Without it, only Kubernetes 1.35 and later tell a pod its zone.
zoneFromNode: true
# Applies in addition to onePodPerHost.
affinity: {}
nodeSelector: {}
tolerations: []
priorityClassName: ""
podAnnotations: {}
podLabels: {}
# On OpenShift, which assigns the IDs itself, set the first three to null.
podSecurityContext:
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  # Otherwise every start would make all files, including the token, accessible to the group.
  fsGroupChangePolicy: OnRootMismatch
  runAsNonRoot: true
  seccompProfile:
    type: RuntimeDefault

clusterDomain: cluster.local

# The account of the nodes' pods. Only the init container that reads the zone gets its token.
serviceAccount:
  # With zoneFromNode, an account is created anyway, unless you name one.
  create: false
  # Default: NAME, the name of the StatefulSet, if it is created; otherwise the namespace's default.
  name: ""
  annotations: {}

# The Service for clients, with the ports 7400 and 7402.
service:
  type: ClusterIP
  annotations: {}
  loadBalancerSourceRanges: []

# Publishes the web UI and the HTTP API.
ingress:
  enabled: false
  host: ""
  className: ""
  # A TLS Secret for `host`. Default: the controller's own certificate.
  tlsSecret: ""
  # The controller must use HTTPS toward the nodes. The chart adds the annotations for ingress-nginx.
  annotations: {}

tls:
  # A TLS Secret, such as one of cert-manager, for browsers that reach the nodes without an Ingress.
  # Only HTTPS requests to its names get this certificate. A renewal needs no restart.
  publicSecret: ""

# The Service NAME-syslog, with the ports 514 (udp, tcp) and 6514 (tls).
syslog:
  udp: false
  tcp: false
  tls: false
  # ClusterIP or LoadBalancer.
  type: ClusterIP
  annotations: {}
  # Required for a LoadBalancer, because syslog has no login.
  loadBalancerSourceRanges: []

kafka:
  # A Service NAME-kafka-ORDINAL for each node, for Kafka clients outside Kubernetes.
  external:
    enabled: false
    # Where the clients reach these Services, such as kafka-{ordinal}.example.com:9094. With the type
    # NodePort, it also selects the node ports, as in k8s.example.com:3090{ordinal}.
    address: ""
    type: LoadBalancer
    # The values may contain {ordinal}.
    annotations: {}
    loadBalancerSourceRanges: []

# Collects the logs of all containers on every host.
agent:
  enabled: false
  # The agent runs as root and mounts host directories, so its namespace must allow privileged pods.
  # Default: the namespace of the release.
  namespace: ""
  # A Secret in that namespace with the agent's connection string under the key `login`.
  # Default: NAME-agent-login, which the setup Job fills. NAME is the name of the StatefulSet.
  existingSecret: ""
  stream: k8s-{namespace}
  # Adds each pod's workload, image and labels, and honors the annotation lignum/exclude. This needs
  # a ClusterRole that may list and watch pods.
  podMetadata: true
  # If the runtime is Docker, the files in /var/log/pods are links into this directory of the host.
  # It also has the containers' settings, and is created if it is missing. "" omits the mount.
  dockerDirectory: /var/lib/docker/containers
  # Further arguments of `logctl follow`, such as [--json] or [--exclude, /var/log/pods/test_*].
  extraArgs: []
  resources:
    requests:
      cpu: 50m
      memory: 64Mi
    limits:
      memory: 256Mi
  nodeSelector:
    kubernetes.io/os: linux
  tolerations:
    - operator: Exists
  priorityClassName: ""
  podAnnotations: {}
  extraVolumes: []
  extraVolumeMounts: []

# Scrapes the nodes, and with a PodMonitor the agents. Requires the Prometheus Operator.
serviceMonitor:
  enabled: false
  # A Secret with a user's key under `key`, and the cluster's CA certificate under `ca.pem`.
  # Default: NAME-monitoring-login, which the setup Job fills.
  existingSecret: ""
  interval: 15s
  # The labels by which your Prometheus selects ServiceMonitors.
  labels: {}

# The alerts of files/alerts.yml, for the Prometheus Operator. They cover all clusters that a
# Prometheus scrapes, so enable them in only one release.
prometheusRule:
  enabled: false
  # The labels by which your Prometheus selects PrometheusRules.
  labels: {}

# The Grafana dashboard, as a ConfigMap for the sidecar of Grafana's chart.
dashboard:
  enabled: false
  # Labels in addition to grafana_dashboard: "1".
  labels: {}
