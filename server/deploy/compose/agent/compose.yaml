# A sidecar agent for a service that writes log files. To add it to the running nodes of the
# top-level compose.yaml, create its user and start it, from the top of the repository:
#
#   echo "SHOP_LOGIN=$(docker compose run --rm -T logctl users add shop --write shop --read shop)" >> .env
#   docker compose -f compose.yaml -f server/deploy/compose/agent/compose.yaml up --detach
#   docker compose run --rm logctl tail -f shop

services:
  # A placeholder for your service.
  shop:
    image: docker.io/library/busybox
    command: sh -c 'while sleep 1; do date "+%FT%T order placed"; done >> /var/log/shop/shop.log'
    init: true
    volumes: ["shop-logs:/var/log/shop"]

  agent:
    image: localhost/lignum
    pull_policy: never
    command: [logctl, follow, "/var/log/shop/*.log", shop, --create, --state-file, /var/lib/lignum/shop.json]
    environment:
      LOGCTL_LOGIN: ${SHOP_LOGIN:?create the user as shown in server/deploy/compose/agent/compose.yaml}
    # The value of the `host` field.
    hostname: docker-1
    volumes:
      # The files must be readable by user 65532.
      - shop-logs:/var/log/shop:ro
      # The positions must survive the container.
      - agent-state:/var/lib/lignum
    read_only: true
    cap_drop: [ALL]
    # The check of the image is for logd.
    healthcheck: {disable: true}
    restart: unless-stopped

volumes:
  shop-logs:
  agent-state:
