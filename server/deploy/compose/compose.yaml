# Three nodes in containers on one machine, to try a cluster out. From the top of the repository:
#
#   ./dev package
#   docker compose -f server/deploy/compose/compose.yaml up --detach
#   docker compose -f server/deploy/compose/compose.yaml exec node1 logctl cluster status
#
# The web UI is at http://localhost:7402. It is published only on localhost, and the other ports are
# reachable only from the containers, so authentication is disabled (--insecure). Do not use this
# configuration in production.

name: lignum

x-node: &node
  image: lignum
  build:
    context: ../../../build/release/package
    # Must match the Debian release on which the package was built.
    dockerfile_inline: |
      FROM debian:12-slim
      COPY lignum_*.deb /tmp/
      RUN apt-get update && apt-get install --yes /tmp/lignum_*.deb && rm -r /tmp/lignum_*.deb /var/lib/apt/lists
  restart: on-failure
  stop_grace_period: 30s
  environment:
    LOGD_TOKEN_FILE: /run/lignum-token/token
    LOGD_INSECURE: "true"
    LOGCTL_INSECURE: "true"

services:
  # Generates the cluster token at the first start.
  token:
    <<: *node
    command: sh -c 'umask 077; cd /run/lignum-token; test -s token || { od -vAn -tx1 -N32 /dev/urandom | tr -d " \n" > new && mv new token; }'
    volumes: ["token:/run/lignum-token"]

  # Bootstraps the cluster. Once the others have joined, give it LOGD_JOIN: node2:7400 too. If it loses its
  # volume, it then rejoins this cluster instead of starting a new one.
  node1:
    <<: *node
    command: logd --data /var/lib/lignum --listen 0.0.0.0:7400 --http 0.0.0.0:7402 --advertise node1:7400
    volumes: ["data1:/var/lib/lignum", "token:/run/lignum-token:ro"]
    ports: ["127.0.0.1:7402:7402"]
    depends_on: &after_token {token: {condition: service_completed_successfully}}
  node2:
    <<: *node
    command: logd --data /var/lib/lignum --listen 0.0.0.0:7400 --http 0.0.0.0:7402 --advertise node2:7400 --join node1:7400
    volumes: ["data2:/var/lib/lignum", "token:/run/lignum-token:ro"]
    depends_on: *after_token
  node3:
    <<: *node
    command: logd --data /var/lib/lignum --listen 0.0.0.0:7400 --http 0.0.0.0:7402 --advertise node3:7400 --join node1:7400
    volumes: ["data3:/var/lib/lignum", "token:/run/lignum-token:ro"]
    depends_on: *after_token

volumes:
  token:
  data1:
  data2:
  data3:
