# A whole cluster on one host:
#   docker compose -f deploy/compose.yaml up --build
#   docker compose -f deploy/compose.yaml exec r1 segue status
# Messages live in the named volumes n1-data, n2-data and n3-data, and survive `down` (not `down -v`).
x-process: &process
  image: segue:latest
  build:
    context: ..
    dockerfile: deploy/Dockerfile
  restart: unless-stopped
  stop_grace_period: 30s
# Each container checks only its own process, so one failed node does not mark the others unhealthy.
# The checks go through the router, so they all fail while the router is down.
x-health: &health
  interval: 10s
  timeout: 5s
  retries: 3
  start_period: 10s

services:
  r1:
    <<: *process
    command: ["segue-router", "--config", "/etc/segue/cluster.yaml", "--id", "r1"]
    ports: ["127.0.0.1:5680:5680"]
    environment: {SEGUE_ROUTER: "tcp://127.0.0.1:5680"}
    healthcheck:  # if the cluster has users, set SEGUE_USER and SEGUE_PASSWORD for each service
      <<: *health
      test: ["CMD", "segue", "status", "--member", "r1"]
  n1:
    <<: *process
    command: ["segue-node", "--config", "/etc/segue/cluster.yaml", "--id", "n1"]
    environment: {SEGUE_ROUTER: "tcp://r1:5680"}
    volumes: ["n1-data:/var/lib/segue"]
    healthcheck:
      <<: *health
      test: ["CMD", "segue", "status", "--member", "n1"]
  n2:
    <<: *process
    command: ["segue-node", "--config", "/etc/segue/cluster.yaml", "--id", "n2"]
    environment: {SEGUE_ROUTER: "tcp://r1:5680"}
    volumes: ["n2-data:/var/lib/segue"]
    healthcheck:
      <<: *health
      test: ["CMD", "segue", "status", "--member", "n2"]
  n3:
    <<: *process
    command: ["segue-node", "--config", "/etc/segue/cluster.yaml", "--id", "n3"]
    environment: {SEGUE_ROUTER: "tcp://r1:5680"}
    volumes: ["n3-data:/var/lib/segue"]
    healthcheck:
      <<: *health
      test: ["CMD", "segue", "status", "--member", "n3"]

volumes:
  n1-data:
  n2-data:
  n3-data:
