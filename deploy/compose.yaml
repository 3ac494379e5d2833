# A whole cluster on one host, with one copy of each message (compose.ha.yaml keeps three):
#   docker compose -f deploy/compose.yaml up --build
#   docker compose -f deploy/compose.yaml exec r1 segue status
# Messages live in the named volumes n1-data, n2-data and n3-data, and survive `down` (not `down -v`).
# AMQP clients connect to 127.0.0.1:5672, and the console is at http://127.0.0.1:15672.
# For MQTT or STOMP, uncomment its listeners in config/cluster.yaml, and add their ports to r1 below.
# The directory config/ is mounted in every container.
# The first start generates keys and a password in the volume `secrets`. To connect from outside the
# containers, see docs/how-to/run-with-compose.md.
x-process: &process
  image: segue:latest
  pull_policy: never
  depends_on:
    init: {condition: service_completed_successfully}
  environment:
    SEGUE_ROUTER: tcp://r1:5680
    SEGUE_CONFIG: /etc/segue/secrets/cli.json
    SEGUE_ADMIN_PASSWORD_FILE: /etc/segue/secrets/admin-password
  networks: [cluster]
  restart: unless-stopped
  stop_grace_period: 30s
  mem_limit: 1g
  healthcheck:
    test: ["CMD", "curl", "--silent", "--fail", "http://127.0.0.1:15692/readyz"]
    interval: 10s
    timeout: 5s
    retries: 3
    start_period: 10s

services:
  init:
    image: segue:latest
    # Only one service builds the image. Parallel builds of the same tag can fail.
    build: {context: .., dockerfile: deploy/Dockerfile}
    command: ["sh", "/etc/segue/make-secrets.sh"]
    networks: [cluster]
    volumes: ["secrets:/etc/segue/secrets"]
  r1:
    <<: *process
    command: ["segue-router", "--config", "/etc/segue/config/cluster.yaml", "--id", "r1"]
    ports: ["127.0.0.1:5680:5680", "127.0.0.1:5672:5672", "127.0.0.1:15672:15672"]
    networks: [clients, cluster]
    volumes:
      - ./config:/etc/segue/config:ro,z
      - secrets:/etc/segue/secrets:ro
  n1:
    <<: *process
    command: ["segue-node", "--config", "/etc/segue/config/cluster.yaml", "--id", "n1"]
    volumes:
      - ./config:/etc/segue/config:ro,z
      - secrets:/etc/segue/secrets:ro
      - backup:/backup
      - n1-data:/var/lib/segue
  n2:
    <<: *process
    command: ["segue-node", "--config", "/etc/segue/config/cluster.yaml", "--id", "n2"]
    volumes:
      - ./config:/etc/segue/config:ro,z
      - secrets:/etc/segue/secrets:ro
      - backup:/backup
      - n2-data:/var/lib/segue
  n3:
    <<: *process
    command: ["segue-node", "--config", "/etc/segue/config/cluster.yaml", "--id", "n3"]
    volumes:
      - ./config:/etc/segue/config:ro,z
      - secrets:/etc/segue/secrets:ro
      - backup:/backup
      - n3-data:/var/lib/segue

networks:
  clients: {}  # attach applications here
  cluster: {internal: true}

volumes:
  secrets:
  backup:
  n1-data:
  n2-data:
  n3-data:
