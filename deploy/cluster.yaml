# The cluster that deploy/compose.yaml starts: one router, three nodes. All keys: cluster.example.yaml.
cluster: ${SEGUE_CLUSTER:-segue}

routers:
  - id: r1
    endpoint: tcp://r1:5680
    listen: tcp://0.0.0.0:5680

nodes:
  - id: n1
    endpoint: tcp://n1:7101
    listen: tcp://0.0.0.0:7101
  - id: n2
    endpoint: tcp://n2:7101
    listen: tcp://0.0.0.0:7101
  - id: n3
    endpoint: tcp://n3:7101
    listen: tcp://0.0.0.0:7101

security:
  cluster_key_file: secrets/cluster.key
  router_key_file: secrets/router.key
  require_login: true

storage:
  data_dir: /var/lib/segue
  free_disk_limit: ${SEGUE_FREE_DISK_LIMIT:-256MiB}

memory_limit: ${SEGUE_MEMORY_LIMIT:-auto}

# To create exchanges and queues at startup, mount a definitions file next to this file in n1's
# container and add the line `definitions: definitions.yaml`.

logging:
  level: ${SEGUE_LOG_LEVEL:-info}
  format: json
