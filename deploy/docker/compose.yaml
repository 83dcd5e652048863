# A three-node cluster on one host, for evaluation. Run from this directory:
#
#   docker build -t sentinel -f Dockerfile ../..
#   mkdir -m 700 private && docker run --rm sentinel secret > private/secret && chmod 644 private/secret
#   docker compose up --wait
#   docker compose exec node1 sentinel cluster status
#   docker compose exec node1 sentinel tokens create -admin     # for http://localhost:8080
#
# The directory's mode protects the secret from other users. The file itself must be readable by the image's user.
# Kafka clients authenticate as described in docs/authentication.md. The nodes advertise localhost:9092, :9192 and :9292.
# For clients in other containers, replace localhost in SENTINEL_ADVERTISE with each node's service name.
name: sentinel

x-node: &node
  image: sentinel
  pull_policy: never
  restart: unless-stopped
  # Shutdown waits up to 30 s for in-flight requests, then closes the logs.
  stop_grace_period: 45s
  read_only: true
  cap_drop: [ALL]
  secrets: [secret]

x-environment: &environment
  SENTINEL_CLUSTER: node1:9092,node2:9192,node3:9292
  SENTINEL_SECRET_FILE: /run/secrets/secret

services:
  node1:
    <<: *node
    environment:
      <<: *environment
      SENTINEL_PORT: "9092"
      SENTINEL_HTTP_PORT: "8080"
      SENTINEL_ADVERTISE: localhost:9092
      # The addresses that CLI commands and the health check use inside the container.
      SENTINEL_BROKER: localhost:9092
      SENTINEL_HTTP: localhost:8080
    ports: ["127.0.0.1:9092:9092", "127.0.0.1:8080:8080"]
    volumes: ["node1:/data"]
  node2:
    <<: *node
    environment:
      <<: *environment
      SENTINEL_PORT: "9192"
      SENTINEL_HTTP_PORT: "8180"
      SENTINEL_ADVERTISE: localhost:9192
      SENTINEL_BROKER: localhost:9192
      SENTINEL_HTTP: localhost:8180
    ports: ["127.0.0.1:9192:9192", "127.0.0.1:8180:8180"]
    volumes: ["node2:/data"]
  node3:
    <<: *node
    environment:
      <<: *environment
      SENTINEL_PORT: "9292"
      SENTINEL_HTTP_PORT: "8280"
      SENTINEL_ADVERTISE: localhost:9292
      SENTINEL_BROKER: localhost:9292
      SENTINEL_HTTP: localhost:8280
    ports: ["127.0.0.1:9292:9292", "127.0.0.1:8280:8280"]
    volumes: ["node3:/data"]

volumes: { node1: {}, node2: {}, node3: {} }

secrets:
  secret: { file: private/secret }
