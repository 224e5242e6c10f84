# See docs/operating/install.md in the Lignum repository.

image:
  # No image is published yet. Build one, and push it to a registry that your cluster can reach.
  repository: lignum
  # Default: the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
  # Names of Secrets.
  pullSecrets: []

# The number of nodes. Raising it restarts no node.
replicas: 3
# To lower `replicas`, first drain the nodes that will be removed. Then confirm that by setting
# this to the new number of replicas.
drainedTo: 0

# A Secret with the cluster token under the key `token`. By default, the chart generates a token at
# the first installation. Tools that use `helm template`, such as Argo CD, must set this, because
# they would generate another token each time.
existingSecret: ""

# The volume of each node. Kubernetes does not allow changing these after the installation.
persistence:
  size: 20Gi
  # Default: the cluster's default class.
  storageClass: ""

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
# Further files, such as your own certificate or a backup key.
extraVolumes: []
extraVolumeMounts: []

# Schedules at most one node on each host. Disable this only for tests.
onePodPerHost: true
nodeSelector: {}
tolerations: []
priorityClassName: ""
podAnnotations: {}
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

# Collects the logs of all containers on every host.
agent:
  enabled: false
  # The agent runs as root and mounts host directories, so its namespace must allow privileged pods.
  # Default: the namespace of the release.
  namespace: ""
  # A Secret in that namespace with the agent's connection string under the key `login`.
  # Default: NAME-agent, where NAME is the name of the StatefulSet.
  existingSecret: ""
  stream: k8s-{namespace}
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

# Requires the Prometheus Operator.
serviceMonitor:
  enabled: false
  # A Secret with a user's key under `key`, and the cluster's CA certificate under `ca.pem`.
  # Default: NAME-monitoring.
  existingSecret: ""
  interval: 15s
  # The labels by which your Prometheus selects ServiceMonitors.
  labels: {}
