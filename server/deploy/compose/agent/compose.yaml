# A sidecar agent for a service that writes log files. Add it to the three nodes of ../compose.yaml:
#
#   docker compose -f server/deploy/compose/compose.yaml -f server/deploy/compose/agent/compose.yaml up --detach
#   docker compose -f server/deploy/compose/compose.yaml exec node1 logctl tail -f shop

services:
  # A placeholder for your service.
  shop:
    image: debian:12-slim
    command: sh -c 'while sleep 1; do date "+%FT%T order placed"; done >> /var/log/shop/shop.log'
    volumes: ["shop-logs:/var/log/shop"]

  agent:
    image: lignum
    command: logctl follow /var/log/shop/*.log shop --create --state /var/lib/lignum-follow/shop.json
    environment:
      LOGCTL_ENDPOINTS: node1:7400,node2:7400,node3:7400
      LOGCTL_INSECURE: "true"
    # The value of the `host` field.
    hostname: docker-1
    volumes:
      - shop-logs:/var/log/shop:ro
      # The positions must survive the container.
      - agent-state:/var/lib/lignum-follow
    restart: always

volumes:
  shop-logs:
  agent-state:
