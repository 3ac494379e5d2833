# One router and one node that only this machine can reach. Clients need no login until you create a user.
# segue-server runs both in one process, which may use memory_limit for each of them.
# /usr/share/doc/segue/cluster.example.yaml documents every key.
cluster: local
memory_limit: 512MiB

routers:
  - id: r1
    endpoint: tcp://127.0.0.1:5680
    amqp_listen: 127.0.0.1:5672
    # mqtt_listen: 127.0.0.1:1883
    # web_mqtt_listen: 127.0.0.1:15675
    # stomp_listen: 127.0.0.1:61613
    # web_stomp_listen: 127.0.0.1:15674
    http_listen: 127.0.0.1:15672
    metrics_listen: 127.0.0.1:15692

nodes:
  # A node trusts whoever connects to it. Only the user segue can open this socket file. For a TCP
  # endpoint, even on loopback, set security.cluster_key_file.
  - id: n1
    endpoint: ipc:///var/lib/segue/n1.sock
    # Only for a separate segue-node. segue-server has all its metrics on the port above.
    metrics_listen: 127.0.0.1:15693

# The services can write only to these two directories. To use others, add them to ReadWritePaths with
# `systemctl edit segue-server` or `systemctl edit segue-node@`.
storage:
  data_dir: /var/lib/segue
  backup_directory: /var/backups/segue
