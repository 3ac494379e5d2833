# An example cluster with one router and three nodes on one machine. Every process reads the same
# file and selects its own entry with --id:
#
#   segue keygen cluster.key     # once, in the directory of this file
#   segue-router --config cluster.yaml --id r1
#   segue-node   --config cluster.yaml --id n1
#
# This file lists every key. Keys that have a default are shown with it and may be omitted.
#
# - Sizes take B, KB, MB, GB, TB (decimal) and KiB, MiB, GiB, TiB (binary), or a number of bytes.
# - Durations take ms, s, m, h, d.
# - In values, ${NAME} is replaced by the environment variable, ${NAME:-default} by the default where
#   the variable is unset or empty, and $$ by a dollar sign.
# - Unknown keys, anchors, aliases and tags are rejected. --check validates the file and exits.

# Cluster name. A node refuses to open data that belongs to another cluster.
# Unit: 1 to 64 of a-z A-Z 0-9 _ -. Required.
cluster: example

# Number of shards of a new cluster. Queues are hashed to shards, and shards are spread over the
# nodes. To raise it later, run `segue cluster apply` or `segue shard grow`.
# Unit: count. From 1 to 4096. Default: 32.
shards: 32

# Memory limit of each node process (MEMORY in `segue status`). 'auto' uses 80 % of the cgroup's
# limit, and is the default in the container image.
# Unit: bytes. From 64MiB to 16TiB. Default: 512MiB.
memory_limit: 512MiB

# Lets a thread poll for up to 100 microseconds instead of sleeping, while a client sends each
# request as soon as it has the previous answer.
# Unit: true or false. Default: true.
busy_polling: true

# When a publish to a durable queue is confirmed. 'sync' confirms after fsync. {interval_ms: N}
# confirms after the write, which survives a process crash but not a power loss. A queue can
# override this with x-durability.
# Unit: one word. Default: sync.
durability: sync
#
# durability:
#   # Alternative to 'sync'. Maximum time that written messages stay unsynced.
#   # Unit: milliseconds. From 1 to 60000. Default: see above.
#   interval_ms: 10

# Definitions file, or a list of files, relative to this file (see `segue definitions`). At each
# start the catalog leader creates any missing objects from them. Changed users, permissions,
# policies and limits are applied too. By default none are loaded.
# Unit: path. Default: see above.
# definitions: [definitions.yaml, /etc/segue/team-b.json]

routers:
  # Router id, passed to segue-router with --id. The id `placeholder` stands for routers whose ids
  # are not known in advance.
  # Unit: 1 to 64 of a-z A-Z 0-9 _ -. Required.
  - id: r1
    # Address that clients connect to: tcp://host:port, ipc://path or ipc://@name.
    # Unit: endpoint. Required.
    endpoint: tcp://127.0.0.1:5680
    # Bind address; tcp://*:port binds all interfaces. Defaults to the endpoint.
    # Unit: endpoint. Default: see above.
    # listen: tcp://*:5680
    # Second bind address, never encrypted, for clients that have no keys yet. Beyond loopback it
    # requires security.insecure. By default there is none.
    # Unit: endpoint. Default: see above.
    # plain_listen: tcp://127.0.0.1:5681
    # Memory limit of this router. Defaults to the cluster-wide memory_limit, but at least 256MiB.
    # Unit: bytes. From 64MiB to 16TiB. Default: see above.
    # memory_limit: 1GiB
    # Address for AMQP 0-9-1 and 1.0, without TLS. Beyond loopback it requires
    # security.require_login. By default there is none.
    # Unit: host:port. Default: see above.
    # amqp_listen: 127.0.0.1:5672
    # Address for AMQP 0-9-1 and 1.0, with TLS. Requires tls.certificate_file and tls.key_file. By
    # default there is none.
    # Unit: host:port. Default: see above.
    # amqps_listen: "[::]:5671"
    # Address for MQTT clients, without TLS. By default there is none.
    # Unit: host:port. Default: see above.
    # mqtt_listen: 127.0.0.1:1883
    # Address for MQTT clients, with TLS. By default there is none.
    # Unit: host:port. Default: see above.
    # mqtts_listen: "[::]:8883"
    # Address for MQTT over WebSocket at /ws, /mqtt or /, without TLS. By default there is none.
    # Unit: host:port. Default: see above.
    # web_mqtt_listen: 127.0.0.1:15675
    # Address for MQTT over WebSocket at /ws, /mqtt or /, with TLS. By default there is none.
    # Unit: host:port. Default: see above.
    # web_mqtts_listen: "[::]:15676"
    # Address for STOMP clients, without TLS. By default there is none.
    # Unit: host:port. Default: see above.
    # stomp_listen: 127.0.0.1:61613
    # Address for STOMP clients, with TLS. By default there is none.
    # Unit: host:port. Default: see above.
    # stomps_listen: "[::]:61614"
    # Address for STOMP over WebSocket at /ws or /, without TLS. By default there is none.
    # Unit: host:port. Default: see above.
    # web_stomp_listen: 127.0.0.1:15674
    # Address for STOMP over WebSocket at /ws or /, with TLS. By default there is none.
    # Unit: host:port. Default: see above.
    # web_stomps_listen: "[::]:15673"
    # Address of the management API and the web console, without TLS. Beyond loopback it requires
    # security.require_login. By default there is none.
    # Unit: host:port. Default: see above.
    # http_listen: 127.0.0.1:15672
    # Address of the management API and the web console, with TLS. Requires tls.certificate_file
    # and tls.key_file. By default there is none.
    # Unit: host:port. Default: see above.
    # https_listen: "[::]:15671"
    # Address of /metrics, /healthz and /readyz, which need no login. By default there is none.
    # Unit: host:port. Default: see above.
    # metrics_listen: 127.0.0.1:15692

nodes:
  # Node id, passed to segue-node with --id.
  # Unit: 1 to 64 of a-z A-Z 0-9 _ -. Required.
  - id: n1
    # Address that routers and other nodes connect to.
    # Unit: endpoint. Required.
    endpoint: tcp://127.0.0.1:7411
    # Bind address. Defaults to the endpoint.
    # Unit: endpoint. Default: see above.
    # listen: tcp://*:7411
    # Data directory of this node. Defaults to <storage.data_dir>/<id>.
    # Unit: path. Default: see above.
    # data_dir: /var/lib/segue/n1
    # Memory limit of this node. Defaults to the cluster-wide memory_limit.
    # Unit: bytes. From 64MiB to 16TiB. Default: see above.
    # memory_limit: 2GiB
    # Address of /metrics, /healthz and /readyz, which need no login. By default there is none.
    # Unit: host:port. Default: see above.
    # metrics_listen: 127.0.0.1:15693
    # Failure domain of this node, such as a rack or an availability zone. A shard's replicas are
    # placed in different zones where possible. By default there is none.
    # Unit: text. Default: see above.
    # zone: a
  - id: n2
    endpoint: tcp://127.0.0.1:7412
  - id: n3
    endpoint: tcp://127.0.0.1:7413

catalog:
  # Node that leads the catalog of a new cluster, and is preferred when a leader is drained.
  # Defaults to the first node.
  # Unit: 1 to 64 of a-z A-Z 0-9 _ -. Default: see above.
  leader: n1

storage:
  # Parent of the nodes' data directories, relative to the working directory.
  # Unit: path. Default: data.
  data_dir: data
  # Size of one write-ahead log (WAL) file. Must exceed limits.max_frame_bytes.
  # Unit: bytes. From 64KiB to 4GiB. Default: 64MiB.
  wal_file_bytes: 64MiB
  # Size at which a queue starts a new segment file.
  # Unit: bytes. From 4KiB to 4GiB. Default: 64MiB.
  segment_bytes: 64MiB
  # WAL growth that triggers a checkpoint. A restart replays at most about this much.
  # Unit: bytes. From 128KiB to 1TiB. Default: 256MiB.
  checkpoint_wal_bytes: 256MiB
  # Maximum time between checkpoints. No checkpoint is taken if the WAL has not grown.
  # Unit: duration. From 1s to 1d. Default: 5m.
  checkpoint_interval: 5m
  # WAL space reserved for acknowledgements, so that consumers can drain a full disk. Must not
  # exceed checkpoint_wal_bytes.
  # Unit: bytes. From 64KiB to 1TiB. Default: 64MiB.
  wal_reserve_bytes: 64MiB
  # Whether WAL writes bypass the page cache (O_DIRECT), if the file system supports it.
  # Unit: true or false. Default: true.
  direct_io: true
  # A node rejects publishes while it has less free disk space than this. Consuming continues.
  # Unit: bytes. From 0 to 16TiB. Default: 256MiB.
  free_disk_limit: 256MiB
  # Rate at which the scrubber verifies completed segment files while the disk is idle. It makes at
  # most one pass per hour. 0 disables it.
  # Unit: bytes. From 0 to 1TiB. Default: 4MiB.
  scrub_bytes_per_second: 4MiB
  # Restricts `segue backup --online` to targets under this directory. By default any path that the
  # node can write to is allowed.
  # Unit: path. Default: see above.
  # backup_directory: /backup

gc:
  # A segment file is large enough to be compacted on its own if it has more messages than this, or
  # more bytes than min_bytes.
  # Unit: count. From 1 to 100000000. Default: 2000.
  min_messages: 2000
  # Size threshold that corresponds to min_messages. A queue may also keep garbage up to its valid
  # (unsettled) bytes plus this amount.
  # Unit: bytes. From 4KiB to 4GiB. Default: 4MiB.
  min_bytes: 4MiB
  # A segment file is compacted when less than this percentage of its bytes is valid.
  # Unit: count. From 1 to 66. Default: 50.
  valid_percent: 50
  # Adjacent segment files are merged when their valid bytes fit in this percentage of
  # storage.segment_bytes.
  # Unit: count. From 1 to 100. Default: 75.
  merge_percent: 75
  # Base copy rate of garbage collection per node. The rate rises as garbage accumulates, and falls if
  # the copies would delay confirms.
  # Unit: bytes. From 64KiB to 1TiB. Default: 64MiB.
  bytes_per_second: 64MiB

moves:
  # Copy rate of a shard move, unless the command specifies --rate. 0 means no limit.
  # Unit: bytes. From 0 to 1TiB. Default: 32MiB.
  bytes_per_second: 32MiB
  # Whether the cluster moves shards by itself, to relieve a busy node or to fill an added one: 'on'
  # or 'off'. A duration from 1s to 1d means 'on', and sets how long an overload must last instead
  # of 5m. The default is 'on' if the shards have replicas, and 'off' otherwise.
  # Unit: text. Default: see above.
  # automatic: on

replication:
  # Number of replicas of each shard, including the leader. More than 1 requires etcd.endpoints, and
  # at least that many nodes. Required to create a cluster whose nodes are on several hosts.
  # Otherwise it defaults to 1.
  # Unit: count. From 1 to 7. Default: see above.
  # factor: 1
  # A shard is served only while it has this many in-sync replicas. Must not exceed factor. Defaults
  # to a majority of factor.
  # Unit: count. From 1 to 7. Default: see above.
  # min_in_sync: 2
  # How long a shard's leader may be silent before another replica takes over. Must be the same on
  # all nodes.
  # Unit: duration. From 300ms to 1m. Default: 1500ms.
  failure_timeout: 1500ms
  # How long a node may be unreachable or full before its replicas are rebuilt on other nodes.
  # Unit: duration. From 1s to 365d. Default: 10m.
  replace_after: 10m
  # A node is slow if its syncs or round trips take longer than this, and three times as long as
  # those of its peers. It then gives up its leaderships and leaves the in-sync sets.
  # Unit: duration. From 1ms to 1d. Default: 15ms.
  slow_threshold: 15ms
  # How much WAL each node keeps for replicas that are away, so that they need no snapshot. A node
  # keeps less if its disk is short of space.
  # Unit: bytes. From 0 to 16TiB. Default: 16GiB.
  held_wal_bytes: 16GiB
  # Copy rate at which a node rebuilds a replica of a shard that has too few in sync. 0 means no
  # limit.
  # Unit: bytes. From 0 to 1TiB. Default: 256MiB.
  recovery_bytes_per_second: 256MiB
  etcd:
    # Client URL of each etcd member, as http://host:port, https://host:port or unix:///path.
    # Setting this key turns replication on, which cannot be undone. By default each shard has one
    # copy.
    # Unit: URL. Default: see above.
    # endpoints: http://127.0.0.1:2379
    # The cluster's keys in etcd start with <prefix>/<cluster>/.
    # Unit: text. Default: /segue.
    prefix: /segue
    # PEM certificates of the authorities that sign etcd's certificates, relative to this file.
    # Defaults to the system's authorities.
    # Unit: path. Default: see above.
    # ca_file: etcd-ca.crt
    # PEM client certificate that nodes present to etcd, relative to this file. By default there is
    # none.
    # Unit: path. Default: see above.
    # certificate_file: etcd-client.crt
    # PEM private key of that certificate, relative to this file. By default there is none.
    # Unit: path. Default: see above.
    # key_file: etcd-client.key
    # The etcd user that nodes log in as. Requires password. By default nodes do not log in.
    # Unit: text. Default: see above.
    # user: segue
    # Password of that user. Use an environment variable to keep it out of this file.
    # Unit: text. Default: see above.
    # password: ${ETCD_PASSWORD}

limits:
  # Maximum message size. Must not exceed max_frame_bytes.
  # Unit: bytes. From 1KiB to 1GiB. Default: 16MiB.
  max_message_bytes: 16MiB
  # Maximum frame size. A session that sends a larger frame is closed.
  # Unit: bytes. From 64KiB to 2047MiB. Default: 32MiB.
  max_frame_bytes: 32MiB
  # Maximum number of messages in one frame.
  # Unit: count. From 1 to 1000000. Default: 65536.
  max_batch_messages: 65536
  # Maximum number of unconfirmed publishes per session.
  # Unit: count. From 1 to 16777216. Default: 65536.
  max_unconfirmed: 65536
  # Maximum unconfirmed bytes per session. Must fit one message of max_message_bytes.
  # Unit: bytes. From 64KiB to 16GiB. Default: 32MiB.
  publish_credit_bytes: 32MiB
  # Maximum unconfirmed bytes from one router to one node.
  # Unit: bytes. From 64KiB to 16GiB. Default: 64MiB.
  node_publish_window_bytes: 64MiB
  # Maximum bytes in flight to one consumer. A session has at most 6MiB from each node unread in the router.
  # Unit: bytes. From 64KiB to 16GiB. Default: 16MiB.
  delivery_window_bytes: 16MiB
  # Maximum number of client sessions per router.
  # Unit: count. From 1 to 1000000. Default: 18000.
  max_sessions: 18000
  # Maximum number of sessions of one user per router. 0 means nine tenths of max_sessions.
  # Unit: count. From 0 to 1000000. Default: 0.
  max_sessions_per_user: 0
  # Maximum number of outstanding requests per session.
  # Unit: count. From 1 to 1000000. Default: 1024.
  max_requests_in_flight: 1024
  # Maximum number of consumers per session.
  # Unit: count. From 1 to 1000000. Default: 10000.
  max_consumers_per_session: 10000

timeouts:
  # Client heartbeat interval. A session that is silent for two intervals is closed.
  # Unit: duration. From 100ms to 1h. Default: 10s.
  heartbeat: 10s
  # How long a connection to a router or node may stay open without logging in.
  # Unit: duration. From 100ms to 1h. Default: 5s.
  login: 5s
  # Heartbeat interval between routers and nodes.
  # Unit: duration. From 20ms to 1h. Default: 1s.
  link_heartbeat: 1s
  # How long one unreachable router suspends the automatic deletion of queues.
  # Unit: duration. From 0 to 365d. Default: 15m.
  router_absence: 15m
  # How long publishes wait for an unavailable node before they are rejected. Those without confirms
  # wait longer, except for their copies for non-durable queues and subscribers.
  # Unit: duration. From 0 to 1d. Default: 30s.
  shard_unavailable_timeout: 30s
  # Timeout for requests such as declare, bind and get.
  # Unit: duration. From 100ms to 1h. Default: 10s.
  request: 10s
  # Time allowed for draining during a graceful shutdown, and for a native client to finish the work
  # that it cannot take to another router.
  # Unit: duration. From 0 to 1h. Default: 10s.
  shutdown: 10s
  # How long the running jobs of a native client wait for its claim after its router has stopped or
  # died. 0 switches claims off.
  # Unit: duration. From 0 to 1h. Default: 30s.
  claim_grace: 30s
  # How long nodes remember an idle producer. A message resent later may be stored twice.
  # Unit: duration. From 1s to 30d. Default: 1h.
  producer_deduplication: 1h
  # Initial reconnect backoff for a lost link. Doubles after each failed attempt.
  # Unit: duration. From 1ms to 1h. Default: 50ms.
  reconnect_min: 50ms
  # Maximum reconnect backoff.
  # Unit: duration. From 1ms to 1h. Default: 2s.
  reconnect_max: 2s

security:
  # Secret key from `segue keygen` that authenticates and encrypts the links to nodes, relative to
  # this file. To rotate it, list several files. The first is used and all are accepted. By default
  # these links are unencrypted.
  # Unit: path. Default: see above.
  cluster_key_file: cluster.key
  # Secret key with which routers encrypt client connections, relative to this file. Clients need
  # its public key. By default these connections are unencrypted.
  # Unit: path. Default: see above.
  # router_key_file: router.key
  # Public keys of the only clients that may connect, relative to this file. Requires
  # router_key_file. By default any client may try to log in.
  # Unit: path. Default: see above.
  # client_keys_file: clients.pub
  # Whether clients must log in even while the catalog has no users.
  # Unit: true or false. Default: false.
  require_login: false
  # Whether the user 'guest' may log in from other hosts than the router's own.
  # Unit: true or false. Default: false.
  allow_remote_guest: false
  # Allows listening beyond loopback without keys or require_login, and sending etcd's password
  # unencrypted. Anyone who can reach an unprotected port can then take over the cluster.
  # Unit: true or false. Default: false.
  insecure: false
  # Load balancers that may report a client's address with the PROXY protocol or X-Forwarded-For, on
  # the AMQP, MQTT, STOMP and HTTP listeners. By default there are none.
  # Unit: IP address or CIDR range. Default: see above.
  # trusted_proxies: 10.0.8.0/24

tls:
  # PEM certificate chain of all listeners with TLS, relative to this file. By default there is
  # none.
  # Unit: path. Default: see above.
  # certificate_file: server.crt
  # PEM private key of that certificate, relative to this file. By default there is none.
  # Unit: path. Default: see above.
  # key_file: server.key
  # OpenSSL names of the ciphers, best first. Listing only TLS 1.3 ciphers turns TLS 1.2 off. By
  # default TLS 1.2 uses ECDHE with AES-GCM or ChaCha20.
  # Unit: text. Default: see above.
  # ciphers: ECDHE+AESGCM
  # PEM certificates of the authorities that sign client certificates, relative to this file. By
  # default no listener asks for a client certificate.
  # Unit: path. Default: see above.
  # client_ca_file: clients.crt
  # Whether the AMQP, MQTT and STOMP listeners with TLS refuse clients without a certificate.
  # Requires client_ca_file.
  # Unit: true or false. Default: false.
  require_client_certificate: false

http:
  # Host names by which browsers and tools may reach the management API. '*.DOMAIN' allows a domain,
  # '<local>' all names without a dot, and '*' any name. By default only IP addresses, localhost and
  # the hosts in the router's own addresses are accepted.
  # Unit: host name. Default: see above.
  # allowed_hosts: segue.example.com
  # Path under which the console and the API are also served, for a reverse proxy that forwards it.
  # By default there is none.
  # Unit: text. Default: see above.
  # path_prefix: /segue

amqp:
  # Product name that AMQP clients see. Frameworks such as Celery choose their behaviour by it.
  # Unit: text. Default: RabbitMQ.
  product: RabbitMQ
  # Version that AMQP clients see. Frameworks compare it with RabbitMQ's versions.
  # Unit: text. Default: 4.2.0.
  version: 4.2.0
  # Maximum size of the publishes in one transaction, up to a quarter of memory_limit.
  # Unit: bytes. From 1KiB to 1GiB. Default: 256MiB.
  max_transaction_bytes: 256MiB
  # How long an AMQP 1.0 client may send nothing before its connection is closed.
  # Unit: duration. From 1s to 1d. Default: 3m.
  idle_timeout: 3m
  # The user as whom AMQP 1.0 clients log in with SASL ANONYMOUS. By default they are refused.
  # Unit: text. Default: see above.
  # anonymous_user: visitors

mqtt:
  # Virtual host of MQTT clients whose user name does not have the form VHOST:USER.
  # Unit: text. Default: /.
  vhost: /
  # The topic exchange through which MQTT clients publish and subscribe.
  # Unit: text. Default: amq.topic.
  exchange: amq.topic
  # The user as whom MQTT clients without credentials log in. By default they are refused.
  # Unit: text. Default: see above.
  # anonymous_user: sensors
  # Maximum number of unacknowledged deliveries per MQTT client, which may ask for fewer.
  # Unit: count. From 1 to 10000. Default: 128.
  prefetch: 128
  # Backlog of an MQTT session above which new QoS 0 messages are dropped; 0 allows no backlog.
  # Unit: bytes. From 0 to 16TiB. Default: 16MiB.
  qos0_queue_bytes: 16MiB
  # Maximum time for which the session of a disconnected MQTT client is kept.
  # Unit: duration. From 1s to 3650d. Default: 1d.
  max_session_expiry: 1d
  # Maximum keep-alive interval of MQTT 5 clients. 0s accepts any interval.
  # Unit: duration. From 0 to 65535s. Default: 0s.
  max_keep_alive: 0s
  # Origins of the web pages that may connect over WebSocket; '*' matches any text. By default any
  # page may if it needs a password to log in, and otherwise only pages on localhost.
  # Unit: text. Default: see above.
  # allowed_origins: https://*.example.com

stomp:
  # Virtual host of STOMP clients that send no host header.
  # Unit: text. Default: /.
  vhost: /
  # The user as whom STOMP clients without credentials log in. By default they are refused.
  # Unit: text. Default: see above.
  # anonymous_user: visitors
  # Origins of the web pages that may connect over WebSocket; '*' matches any text. By default any
  # page may if it needs a password to log in, and otherwise only pages on localhost.
  # Unit: text. Default: see above.
  # allowed_origins: https://*.example.com

oauth:
  # Turns on logins with OAuth 2 tokens that have this audience. Clients must then always log in. By
  # default tokens are not accepted.
  # Unit: text. Default: see above.
  # resource_server_id: segue
  # The claim that must contain resource_server_id. For a provider that sends no aud, such as Amazon
  # Cognito, name client_id or scope.
  # Unit: text. Default: aud.
  audience_claim: aud
  # URL of the identity provider, exactly as in its tokens' claim iss. Required for token logins.
  # Unit: text. Default: see above.
  # issuer: https://login.example.com/realms/main
  # URL of the provider's public keys. By default the issuer's discovery document names it.
  # Unit: text. Default: see above.
  # jwks_uri: https://login.example.com/keys
  # A PEM public key or a JSON Web Key Set, relative to this file. By default the keys come from the
  # provider.
  # Unit: path. Default: see above.
  # keys_file: provider.pem
  # PEM certificates of the authorities that sign the provider's certificate, relative to this file.
  # Defaults to the system's authorities.
  # Unit: path. Default: see above.
  # ca_file: provider-ca.crt
  # The accepted signature algorithms, out of RS256, RS384, RS512, PS256, PS384, PS512, ES256, ES384
  # and ES512. Defaults to RS256, PS256 and ES256.
  # Unit: text. Default: see above.
  # algorithms: RS256
  # Only scopes with this prefix count, or all if it is 'none'. Defaults to resource_server_id
  # followed by a dot.
  # Unit: text. Default: see above.
  # scope_prefix: api://segue/
  # Further claims that hold scopes. A dot selects a nested claim. By default only the claim scope
  # counts.
  # Unit: text. Default: see above.
  # additional_scopes_keys: realm_access.roles
  # Scopes that stand for others, each as ALIAS=SCOPE with further scopes after spaces. By default
  # there are none.
  # Unit: text. Default: see above.
  # scope_aliases: operators=segue.tag:monitoring
  # Claims that name the user, before sub and client_id. By default there are none.
  # Unit: text. Default: see above.
  # preferred_username_claims: email
  # The web console's public client at the provider. Turns on single sign-on, which is off by
  # default.
  # Unit: text. Default: see above.
  # client_id: segue-console
  # The scopes that the web console asks for, separated by spaces.
  # Unit: text. Default: openid profile.
  client_scopes: openid profile

metrics:
  # Maximum number of queues per node that get their own time series. The longest queues are chosen.
  # The node's totals always cover all queues.
  # Unit: count. From 0 to 1000000. Default: 1000.
  max_queues: 1000

logging:
  # Minimum severity of logged events.
  # Unit: one word. One of: trace, debug, info, warn, error, off. Default: info.
  level: info
  # Format of the log on standard error, either key=value lines or JSON lines.
  # Unit: one word. One of: text, json. Default: text.
  format: text
