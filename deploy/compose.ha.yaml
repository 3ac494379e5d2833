# A highly available cluster: two routers, three nodes that each have every shard, and three etcd members.
#   docker compose -f deploy/compose.ha.yaml up --build
#   docker compose -f deploy/compose.ha.yaml exec r1 segue shard list
# It survives the loss of any one container or data volume, but not of the host. The routers are at
# 127.0.0.1:5680 and 127.0.0.1:5681. Everything else works as in compose.yaml.
name: segue-ha

x-process: &process
  image: segue:latest
  pull_policy: never
  depends_on:
    init: {condition: service_completed_successfully}
  environment:
    SEGUE_ROUTER: tcp://r1:5680,tcp://r2:5680
    SEGUE_CONFIG: /etc/segue/secrets/cli.json
    SEGUE_ADMIN_PASSWORD_FILE: /etc/segue/secrets/admin-password
  networks: [cluster, etcd]
  restart: unless-stopped
  stop_grace_period: 30s
  mem_limit: 1g
  healthcheck:
    test: ["CMD", "curl", "--silent", "--fail", "http://127.0.0.1:15692/readyz"]
    interval: 10s
    timeout: 5s
    retries: 3
    start_period: 10s

x-etcd: &etcd
  image: segue:latest
  pull_policy: never
  depends_on:
    init: {condition: service_completed_successfully}
  environment:
    ETCD_INITIAL_CLUSTER: e1=https://e1:2380,e2=https://e2:2380,e3=https://e3:2380
  networks: [etcd]
  restart: unless-stopped
  mem_limit: 512m
  healthcheck:
    test: ["CMD", "etcdctl", "endpoint", "health"]
    interval: 10s
    timeout: 10s
    retries: 3
    start_period: 30s

services:
  init:
    image: segue:latest
    # Only one service builds the image. Parallel builds of the same tag can fail.
    build: {context: .., dockerfile: deploy/Dockerfile}
    command: sh /etc/segue/make-secrets.sh --etcd e1 --etcd e2 --etcd e3
    networks: [cluster]
    volumes: ["secrets:/etc/segue/secrets", "etcd-secrets:/etc/segue/etcd"]
  e1:
    <<: *etcd
    command: env ETCD_NAME=e1 segue-etcd
    volumes: ["etcd-secrets:/etc/segue/etcd:ro", "e1-data:/var/lib/etcd"]
  e2:
    <<: *etcd
    command: env ETCD_NAME=e2 segue-etcd
    volumes: ["etcd-secrets:/etc/segue/etcd:ro", "e2-data:/var/lib/etcd"]
  e3:
    <<: *etcd
    command: env ETCD_NAME=e3 segue-etcd
    volumes: ["etcd-secrets:/etc/segue/etcd:ro", "e3-data:/var/lib/etcd"]
  r1:
    <<: *process
    command: ["segue-router", "--config", "/etc/segue/config/cluster.ha.yaml", "--id", "r1"]
    ports: ["127.0.0.1:5680:5680", "127.0.0.1:5672:5672", "127.0.0.1:15672:15672"]
    networks: [clients, cluster]
    volumes:
      - ./config:/etc/segue/config:ro,z
      - secrets:/etc/segue/secrets:ro
  r2:
    <<: *process
    command: ["segue-router", "--config", "/etc/segue/config/cluster.ha.yaml", "--id", "r2"]
    ports: ["127.0.0.1:5681:5680", "127.0.0.1:5673:5672", "127.0.0.1:15673:15672"]
    networks: [clients, cluster]
    volumes:
      - ./config:/etc/segue/config:ro,z
      - secrets:/etc/segue/secrets:ro
  n1:
    <<: *process
    command: ["segue-node", "--config", "/etc/segue/config/cluster.ha.yaml", "--id", "n1"]
    volumes:
      - ./config:/etc/segue/config:ro,z
      - secrets:/etc/segue/secrets:ro
      - etcd-secrets:/etc/segue/etcd:ro
      - backup:/backup
      - n1-data:/var/lib/segue
  n2:
    <<: *process
    command: ["segue-node", "--config", "/etc/segue/config/cluster.ha.yaml", "--id", "n2"]
    volumes:
      - ./config:/etc/segue/config:ro,z
      - secrets:/etc/segue/secrets:ro
      - etcd-secrets:/etc/segue/etcd:ro
      - backup:/backup
      - n2-data:/var/lib/segue
  n3:
    <<: *process
    command: ["segue-node", "--config", "/etc/segue/config/cluster.ha.yaml", "--id", "n3"]
    volumes:
      - ./config:/etc/segue/config:ro,z
      - secrets:/etc/segue/secrets:ro
      - etcd-secrets:/etc/segue/etcd:ro
      - backup:/backup
      - n3-data:/var/lib/segue

networks:
  clients: {}  # attach applications here
  cluster: {internal: true}
  etcd: {internal: true}  # only the nodes reach etcd

volumes:
  secrets:
  etcd-secrets:
  backup:
  e1-data:
  e2-data:
  e3-data:
  n1-data:
  n2-data:
  n3-data:
