# Three nodes with TLS and authentication on one machine. `docker compose up` builds the image,
# starts them and prints how to log in. See docs/operating/install.md.

name: lignum

x-container: &container
  image: localhost/lignum
  # The service `token` builds the image.
  pull_policy: never
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges"]

x-settings: &settings
  # The nodes share a machine, of which each would otherwise take a quarter.
  LOGD_LIMITS_MEMORY: 512MiB
  LOGD_PEERS: node1:7400,node2:7400,node3:7400
  LOGD_TOKEN_FILE: /run/lignum/token
  # Kafka clients on the host need a port for each node.
  LOGD_KAFKA_EXTERNAL_LISTEN: 0.0.0.0:9094
  LOGD_KAFKA_EXTERNAL_ADDRESS: "localhost:910{ordinal}"

x-node: &node
  <<: *container
  restart: unless-stopped
  # Allows for the longest LOGD_SHUTDOWN_DELAY, which only a load balancer needs.
  stop_grace_period: 70s
  depends_on:
    token: {condition: service_completed_successfully}
  # Repeats the check of the image, which Podman omits from images in OCI format.
  healthcheck:
    test: [CMD, logctl, ready, localhost]
    interval: 3s
    timeout: 5s
    start_period: 10m

# Runs logctl with the cluster token, which grants full access.
x-logctl: &logctl
  <<: *container
  entrypoint: [logctl, --token-file, /var/lib/lignum/token]
  environment:
    LOGCTL_ENDPOINTS: node1:7400,node2:7400,node3:7400
  healthcheck: {disable: true}

services:
  # Creates the cluster token at the first start.
  token:
    <<: *container
    build:
      context: .
      dockerfile: Containerfile
      args:
        STAGE: ${LIGNUM_STAGE:-build}
    command: [logctl, cluster, create-token, /var/lib/lignum/token]
    volumes: ["token:/var/lib/lignum"]
    network_mode: none
    healthcheck: {disable: true}

  node1:
    <<: *node
    environment: {<<: *settings, LOGD_ADVERTISE: "node1:7400"}
    volumes: ["data1:/var/lib/lignum", "token:/run/lignum:ro"]
    # This node forwards requests to the others.
    ports: ["127.0.0.1:7400:7400", "127.0.0.1:7402:7402", "127.0.0.1:9101:9094"]
  node2:
    <<: *node
    environment: {<<: *settings, LOGD_ADVERTISE: "node2:7400"}
    volumes: ["data2:/var/lib/lignum", "token:/run/lignum:ro"]
    ports: ["127.0.0.1:9102:9094"]
  node3:
    <<: *node
    environment: {<<: *settings, LOGD_ADVERTISE: "node3:7400"}
    volumes: ["data3:/var/lib/lignum", "token:/run/lignum:ro"]
    ports: ["127.0.0.1:9103:9094"]

  # Prints how to log in, and appends the same text to the stream `welcome`.
  welcome:
    <<: *logctl
    command: [--quiet, append, welcome, /welcome.txt, --create, --tee]
    volumes:
      - token:/var/lib/lignum:ro
      - ./server/deploy/compose/welcome.txt:/welcome.txt:ro,z
    depends_on:
      node1: {condition: service_healthy}
      node2: {condition: service_healthy}
      node3: {condition: service_healthy}

  # Runs only on request: docker compose run --rm logctl cluster status
  logctl:
    <<: *logctl
    command: [--help]
    volumes: ["token:/var/lib/lignum:ro"]
    profiles: [tools]

volumes:
  token:
  data1:
  data2:
  data3:
