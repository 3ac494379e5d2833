# The cluster that deploy/compose.yaml starts: one router, three nodes. All keys: ../cluster.example.yaml.
cluster: ${SEGUE_CLUSTER:-segue}

routers:
  - id: r1
    endpoint: tcp://r1:5680
    listen: "tcp://[::]:5680"
    amqp_listen: "[::]:5672"
    # mqtt_listen: "[::]:1883"
    # web_mqtt_listen: "[::]:15675"
    # stomp_listen: "[::]:61613"
    # web_stomp_listen: "[::]:15674"
    http_listen: "[::]:15672"
    metrics_listen: "[::]:15692"

nodes:
  - id: n1
    endpoint: tcp://n1:7411
    listen: "tcp://[::]:7411"
    metrics_listen: "[::]:15692"
  - id: n2
    endpoint: tcp://n2:7411
    listen: "tcp://[::]:7411"
    metrics_listen: "[::]:15692"
  - id: n3
    endpoint: tcp://n3:7411
    listen: "tcp://[::]:7411"
    metrics_listen: "[::]:15692"

# All nodes share one host, and keep one copy of each message. cluster.ha.yaml keeps three.
replication:
  factor: 1

http:
  allowed_hosts: [r1]

security:
  cluster_key_file: /etc/segue/secrets/cluster.key
  router_key_file: /etc/segue/secrets/router.key
  require_login: true

storage:
  data_dir: /var/lib/segue
  backup_directory: /backup
  free_disk_limit: ${SEGUE_FREE_DISK_LIMIT:-256MiB}

# `auto` is 80 % of the mem_limit in compose.yaml.
memory_limit: ${SEGUE_MEMORY_LIMIT:-auto}

# To create exchanges and queues at startup, put a definitions file in this directory and add the line
# `definitions: definitions.yaml`.

logging:
  level: ${SEGUE_LOG_LEVEL:-info}
  format: json
