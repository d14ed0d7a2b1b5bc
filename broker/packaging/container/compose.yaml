# Three nodes for development (docs/deploy/install.md):
#
#   docker compose -f broker/packaging/container/compose.yaml up --build --wait
#
# Clients on this machine use 127.0.0.1:19092,127.0.0.1:29092,127.0.0.1:39092.
# Clients in the project's network use fluxmq-1:9092,fluxmq-2:9092,fluxmq-3:9092.
# The schema registry is on http://127.0.0.1:18081, 28081 and 38081, and on port 8081 in that network.
name: fluxmq

x-node: &node
  build:
    context: ../../..
    dockerfile: broker/packaging/container/Containerfile
  restart: unless-stopped
  stop_grace_period: 2m
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  healthcheck:
    test: [CMD, fluxmq, health, "http://127.0.0.1:9644/in-sync"]
    interval: 2s
    timeout: 5s
    start_period: 1m

x-environment: &environment
  KAFKA_PROCESS_ROLES: broker,controller
  KAFKA_CONTROLLER_QUORUM_VOTERS: 1@fluxmq-1:9093,2@fluxmq-2:9093,3@fluxmq-3:9093
  KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
  KAFKA_INTER_BROKER_LISTENER_NAME: INTERNAL
  KAFKA_LISTENERS: INTERNAL://:9092,CONTROLLER://:9093,HOST://:9094
  KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: INTERNAL:PLAINTEXT,CONTROLLER:PLAINTEXT,HOST:PLAINTEXT
  KAFKA_LOG_DIRS: /var/lib/fluxmq/data
  KAFKA_METRICS_LISTENER: 0.0.0.0:9644
  KAFKA_SCHEMA_REGISTRY_LISTENER: 0.0.0.0:8081
  # The controller port is not published. If the network is shared, set KAFKA_CLUSTER_SECRET instead.
  KAFKA_ALLOW_INSECURE_PEERS: "true"
  KAFKA_CONSOLE_ENABLE: "true"

services:
  fluxmq-1:
    <<: *node
    hostname: fluxmq-1
    ports: ["127.0.0.1:19092:9094", "127.0.0.1:19644:9644", "127.0.0.1:18081:8081"]
    volumes: ["data-1:/var/lib/fluxmq"]
    environment:
      <<: *environment
      KAFKA_NODE_ID: "1"
      KAFKA_ADVERTISED_LISTENERS: INTERNAL://fluxmq-1:9092,CONTROLLER://fluxmq-1:9093,HOST://127.0.0.1:19092

  fluxmq-2:
    <<: *node
    hostname: fluxmq-2
    ports: ["127.0.0.1:29092:9094", "127.0.0.1:29644:9644", "127.0.0.1:28081:8081"]
    volumes: ["data-2:/var/lib/fluxmq"]
    environment:
      <<: *environment
      KAFKA_NODE_ID: "2"
      KAFKA_ADVERTISED_LISTENERS: INTERNAL://fluxmq-2:9092,CONTROLLER://fluxmq-2:9093,HOST://127.0.0.1:29092

  fluxmq-3:
    <<: *node
    hostname: fluxmq-3
    ports: ["127.0.0.1:39092:9094", "127.0.0.1:39644:9644", "127.0.0.1:38081:8081"]
    volumes: ["data-3:/var/lib/fluxmq"]
    environment:
      <<: *environment
      KAFKA_NODE_ID: "3"
      KAFKA_ADVERTISED_LISTENERS: INTERNAL://fluxmq-3:9092,CONTROLLER://fluxmq-3:9093,HOST://127.0.0.1:39092

volumes:
  data-1:
  data-2:
  data-3:
