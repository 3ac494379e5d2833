#include "common/config/config_keys.h"

#include <fmt/format.h>
#include <algorithm>
#include <array>
#include <deque>

#include "common/base/ids.h"
#include "common/config/config_values.h"
#include "common/config/listeners.h"
#include "common/text/ip_address.h"

namespace segue {
namespace {

using enum ConfigType;

constexpr std::uint64_t kKiB = 1ull << 10;
constexpr std::uint64_t kMiB = 1ull << 20;
constexpr std::uint64_t kGiB = 1ull << 30;
constexpr std::uint64_t kTiB = 1ull << 40;
constexpr std::uint64_t kSecond = 1000;
constexpr std::uint64_t kHour = 3600 * kSecond;
constexpr std::uint64_t kDay = 24 * kHour;

#define SEGUE_FIELD(member) \
  [](ClusterConfig& config, std::size_t) -> ConfigField { return &config.member; }
#define SEGUE_ELEMENT_FIELD(list, member)                         \
  [](ClusterConfig& config, std::size_t element) -> ConfigField { \
    return &config.list.at(element).member;                       \
  }

constexpr std::uint64_t kNone = 0;  // placeholder for the min and max of non-numeric keys

// path, type, required, default, min, max, choices, description, accessor
constexpr auto kKeys = std::to_array<ConfigKey>({
    {"cluster", kId, true, "", kNone, kNone, "",
     "Cluster name. A node refuses to open data that belongs to another cluster.",
     SEGUE_FIELD(cluster)},
    {"shards", kCount, false, "32", 1, kMaxShards, "",
     "Number of shards of a new cluster. Queues are hashed to shards, and shards are spread over "
     "the nodes. To raise it later, run `segue cluster apply` or `segue shard grow`.",
     SEGUE_FIELD(shards)},
    {"memory_limit", kSize, false, "512MiB", 64 * kMiB, 16 * kTiB, "",
     "Memory limit of each node process (MEMORY in `segue status`). 'auto' uses 80 % of the "
     "cgroup's limit, and is the default in the container image.",
     SEGUE_FIELD(memory_limit)},
    {"busy_polling", kBoolean, false, "true", kNone, kNone, "",
     "Lets a thread poll for up to 100 microseconds instead of sleeping, while a client sends each "
     "request as soon as it has the previous answer.",
     SEGUE_FIELD(busy_polling)},
    {"durability", kChoice, false, "sync", kNone, kNone, "sync",
     "When a publish to a durable queue is confirmed. 'sync' confirms after fsync. {interval_ms: "
     "N} confirms after the write, which survives a process crash but not a power loss. A queue "
     "can override this with x-durability.",
     [](ClusterConfig& config, std::size_t) -> ConfigField { return &config.durability.sync; }},
    {"durability.interval_ms", kMilliseconds, false, "", 1, 60 * kSecond, "",
     "Alternative to 'sync'. Maximum time that written messages stay unsynced.",
     SEGUE_FIELD(durability.interval)},
    {"definitions", kPaths, false, "", kNone, kNone, "",
     "Definitions file, or a list of files, relative to this file (see `segue definitions`). At "
     "each start the catalog leader creates any missing objects from them. Changed users, "
     "permissions, policies and limits are applied too. By default none are loaded.",
     SEGUE_FIELD(definitions)},

    {"routers[].id", kId, true, "", kNone, kNone, "",
     "Router id, passed to segue-router with --id. The id `placeholder` stands for routers whose "
     "ids are not known in advance.",
     SEGUE_ELEMENT_FIELD(routers, id)},
    {"routers[].endpoint", kEndpoint, true, "", kNone, kNone, "",
     "Address that clients connect to: tcp://host:port, ipc://path or ipc://@name.",
     SEGUE_ELEMENT_FIELD(routers, endpoint)},
    {"routers[].listen", kListen, false, "", kNone, kNone, "",
     "Bind address; tcp://*:port binds all interfaces. Defaults to the endpoint.",
     SEGUE_ELEMENT_FIELD(routers, listen)},
    {"routers[].plain_listen", kListen, false, "", kNone, kNone, "",
     "Second bind address, never encrypted, for clients that have no keys yet. Beyond loopback it "
     "requires security.insecure. By default there is none.",
     SEGUE_ELEMENT_FIELD(routers, plain_listen)},
    {"routers[].memory_limit", kSize, false, "", 64 * kMiB, 16 * kTiB, "",
     "Memory limit of this router. Defaults to the cluster-wide memory_limit, but at least 256MiB.",
     SEGUE_ELEMENT_FIELD(routers, memory_limit)},
    {"routers[].metrics_listen", kAddress, false, "", kNone, kNone, "",
     "Address of /metrics, /healthz and /readyz, which need no login. By default there is none.",
     SEGUE_ELEMENT_FIELD(routers, metrics_listen)},

    {"nodes[].id", kId, true, "", kNone, kNone, "", "Node id, passed to segue-node with --id.",
     SEGUE_ELEMENT_FIELD(nodes, id)},
    {"nodes[].endpoint", kEndpoint, true, "", kNone, kNone, "",
     "Address that routers and other nodes connect to.", SEGUE_ELEMENT_FIELD(nodes, endpoint)},
    {"nodes[].listen", kListen, false, "", kNone, kNone, "",
     "Bind address. Defaults to the endpoint.", SEGUE_ELEMENT_FIELD(nodes, listen)},
    {"nodes[].data_dir", kPath, false, "", kNone, kNone, "",
     "Data directory of this node. Defaults to <storage.data_dir>/<id>.",
     SEGUE_ELEMENT_FIELD(nodes, data_dir)},
    {"nodes[].memory_limit", kSize, false, "", 64 * kMiB, 16 * kTiB, "",
     "Memory limit of this node. Defaults to the cluster-wide memory_limit.",
     SEGUE_ELEMENT_FIELD(nodes, memory_limit)},
    {"nodes[].metrics_listen", kAddress, false, "", kNone, kNone, "",
     "Address of /metrics, /healthz and /readyz, which need no login. By default there is none.",
     SEGUE_ELEMENT_FIELD(nodes, metrics_listen)},
    {"nodes[].zone", kText, false, "", kNone, kNone, "",
     "Failure domain of this node, such as a rack or an availability zone. A shard's replicas are "
     "placed in different zones where possible. By default there is none.",
     SEGUE_ELEMENT_FIELD(nodes, zone)},

    {"catalog.leader", kId, false, "", kNone, kNone, "",
     "Node that leads the catalog of a new cluster, and is preferred when a leader is drained. "
     "Defaults to the first node.",
     SEGUE_FIELD(catalog_leader)},

    {"storage.data_dir", kPath, false, "data", kNone, kNone, "",
     "Parent of the nodes' data directories, relative to the working directory.",
     SEGUE_FIELD(storage.data_dir)},
    {"storage.wal_file_bytes", kSize, false, "64MiB", 64 * kKiB, 4 * kGiB, "",
     "Size of one write-ahead log (WAL) file. Must exceed limits.max_frame_bytes.",
     SEGUE_FIELD(storage.wal_file_bytes)},
    {"storage.segment_bytes", kSize, false, "64MiB", 4 * kKiB, 4 * kGiB, "",
     "Size at which a queue starts a new segment file.", SEGUE_FIELD(storage.segment_bytes)},
    {"storage.checkpoint_wal_bytes", kSize, false, "256MiB", 128 * kKiB, kTiB, "",
     "WAL growth that triggers a checkpoint. A restart replays at most about this much.",
     SEGUE_FIELD(storage.checkpoint_wal_bytes)},
    {"storage.checkpoint_interval", kDuration, false, "5m", kSecond, kDay, "",
     "Maximum time between checkpoints. No checkpoint is taken if the WAL has not grown.",
     SEGUE_FIELD(storage.checkpoint_interval)},
    {"storage.wal_reserve_bytes", kSize, false, "64MiB", 64 * kKiB, kTiB, "",
     "WAL space reserved for acknowledgements, so that consumers can drain a full disk. Must not "
     "exceed checkpoint_wal_bytes.",
     SEGUE_FIELD(storage.wal_reserve_bytes)},
    {"storage.direct_io", kBoolean, false, "true", kNone, kNone, "",
     "Whether WAL writes bypass the page cache (O_DIRECT), if the file system supports it.",
     SEGUE_FIELD(storage.direct_io)},
    {"storage.free_disk_limit", kSize, false, "256MiB", 0, 16 * kTiB, "",
     "A node rejects publishes while it has less free disk space than this. Consuming continues.",
     SEGUE_FIELD(storage.free_disk_limit)},
    {"storage.scrub_bytes_per_second", kSize, false, "4MiB", 0, kTiB, "",
     "Rate at which the scrubber verifies completed segment files while the disk is idle. It makes "
     "at most one pass per hour. 0 disables it.",
     SEGUE_FIELD(storage.scrub_bytes_per_second)},
    {"storage.backup_directory", kPath, false, "", kNone, kNone, "",
     "Restricts `segue backup --online` to targets under this directory. By default any path that "
     "the node can write to is allowed.",
     SEGUE_FIELD(storage.backup_directory)},

    {"gc.min_messages", kCount, false, "2000", 1, 100'000'000, "",
     "A segment file is large enough to be compacted on its own if it has more messages than this, "
     "or more bytes than min_bytes.",
     SEGUE_FIELD(gc.min_messages)},
    {"gc.min_bytes", kSize, false, "4MiB", 4 * kKiB, 4 * kGiB, "",
     "Size threshold that corresponds to min_messages. A queue may also keep garbage up to its "
     "valid (unsettled) bytes plus this amount.",
     SEGUE_FIELD(gc.min_bytes)},
    {"gc.valid_percent", kCount, false, "50", 1, 66, "",
     "A segment file is compacted when less than this percentage of its bytes is valid.",
     SEGUE_FIELD(gc.valid_percent)},
    {"gc.merge_percent", kCount, false, "75", 1, 100, "",
     "Adjacent segment files are merged when their valid bytes fit in this percentage of "
     "storage.segment_bytes.",
     SEGUE_FIELD(gc.merge_percent)},
    {"gc.bytes_per_second", kSize, false, "64MiB", 64 * kKiB, kTiB, "",
     "Base copy rate of garbage collection per node. The rate rises as garbage accumulates, and "
     "falls if the copies would delay confirms.",
     SEGUE_FIELD(gc.bytes_per_second)},

    {"moves.bytes_per_second", kSize, false, "32MiB", 0, kTiB, "",
     "Copy rate of a shard move, unless the command specifies --rate. 0 means no limit.",
     SEGUE_FIELD(moves.bytes_per_second)},
    {"moves.automatic", kText, false, "", kNone, kNone, "",
     "Whether the cluster moves shards by itself, to relieve a busy node or to fill an added one: "
     "'on' or 'off'. A duration from 1s to 1d means 'on', and sets how long an overload must last "
     "instead of 5m. The default is 'on' if the shards have replicas, and 'off' otherwise.",
     SEGUE_FIELD(moves.automatic)},

    {"replication.factor", kCount, false, "", 1, 7, "",
     "Number of replicas of each shard, including the leader. More than 1 requires etcd.endpoints, "
     "and at least that many nodes. Required to create a cluster whose nodes are on several hosts. "
     "Otherwise it defaults to 1.",
     SEGUE_FIELD(replication.factor)},
    {"replication.min_in_sync", kCount, false, "", 1, 7, "",
     "A shard is served only while it has this many in-sync replicas. Must not exceed factor. "
     "Defaults to a majority of factor.",
     SEGUE_FIELD(replication.min_in_sync)},
    {"replication.failure_timeout", kDuration, false, "1500ms", 300, 60 * kSecond, "",
     "How long a shard's leader may be silent before another replica takes over. Must be the same "
     "on all nodes.",
     SEGUE_FIELD(replication.failure_timeout)},
    {"replication.replace_after", kDuration, false, "10m", kSecond, 365 * kDay, "",
     "How long a node may be unreachable or full before its replicas are rebuilt on other nodes.",
     SEGUE_FIELD(replication.replace_after)},
    {"replication.slow_threshold", kDuration, false, "15ms", 1, kDay, "",
     "A node is slow if its syncs or round trips take longer than this, and three times as long as "
     "those of its peers. It then gives up its leaderships and leaves the in-sync sets.",
     SEGUE_FIELD(replication.slow_threshold)},
    {"replication.held_wal_bytes", kSize, false, "16GiB", 0, 16 * kTiB, "",
     "How much WAL each node keeps for replicas that are away, so that they need no snapshot. A "
     "node keeps less if its disk is short of space.",
     SEGUE_FIELD(replication.held_wal_bytes)},
    {"replication.recovery_bytes_per_second", kSize, false, "256MiB", 0, kTiB, "",
     "Copy rate at which a node rebuilds a replica of a shard that has too few in sync. 0 means no "
     "limit.",
     SEGUE_FIELD(replication.recovery_bytes_per_second)},
    {"replication.etcd.endpoints", kUrls, false, "", kNone, kNone, "",
     "Client URL of each etcd member, as http://host:port, https://host:port or unix:///path. "
     "Setting this key turns replication on, which cannot be undone. By default each shard has one "
     "copy.",
     SEGUE_FIELD(replication.etcd.endpoints)},
    {"replication.etcd.prefix", kText, false, "/segue", kNone, kNone, "",
     "The cluster's keys in etcd start with <prefix>/<cluster>/.",
     SEGUE_FIELD(replication.etcd.prefix)},
    {"replication.etcd.ca_file", kPath, false, "", kNone, kNone, "",
     "PEM certificates of the authorities that sign etcd's certificates, relative to this file. "
     "Defaults to the system's authorities.",
     SEGUE_FIELD(replication.etcd.ca_file)},
    {"replication.etcd.certificate_file", kPath, false, "", kNone, kNone, "",
     "PEM client certificate that nodes present to etcd, relative to this file. By default there "
     "is none.",
     SEGUE_FIELD(replication.etcd.certificate_file)},
    {"replication.etcd.key_file", kPath, false, "", kNone, kNone, "",
     "PEM private key of that certificate, relative to this file. By default there is none.",
     SEGUE_FIELD(replication.etcd.key_file)},
    {"replication.etcd.user", kText, false, "", kNone, kNone, "",
     "The etcd user that nodes log in as. Requires password. By default nodes do not log in.",
     SEGUE_FIELD(replication.etcd.user)},
    {"replication.etcd.password", kSecret, false, "", kNone, kNone, "",
     "Password of that user. Use an environment variable to keep it out of this file.",
     SEGUE_FIELD(replication.etcd.password)},

    {"limits.max_message_bytes", kSize, false, "16MiB", kKiB, kGiB, "",
     "Maximum message size. Must not exceed max_frame_bytes.",
     SEGUE_FIELD(limits.max_message_bytes)},
    {"limits.max_frame_bytes", kSize, false, "32MiB", 64 * kKiB, 2 * kGiB - kMiB, "",
     "Maximum frame size. A session that sends a larger frame is closed.",
     SEGUE_FIELD(limits.max_frame_bytes)},
    {"limits.max_batch_messages", kCount, false, "65536", 1, 1'000'000, "",
     "Maximum number of messages in one frame.", SEGUE_FIELD(limits.max_batch_messages)},
    {"limits.max_unconfirmed", kCount, false, "65536", 1, 16'777'216, "",
     "Maximum number of unconfirmed publishes per session.", SEGUE_FIELD(limits.max_unconfirmed)},
    {"limits.publish_credit_bytes", kSize, false, "32MiB", 64 * kKiB, 16 * kGiB, "",
     "Maximum unconfirmed bytes per session. Must fit one message of max_message_bytes.",
     SEGUE_FIELD(limits.publish_credit_bytes)},
    {"limits.node_publish_window_bytes", kSize, false, "64MiB", 64 * kKiB, 16 * kGiB, "",
     "Maximum unconfirmed bytes from one router to one node.",
     SEGUE_FIELD(limits.node_publish_window_bytes)},
    {"limits.delivery_window_bytes", kSize, false, "16MiB", 64 * kKiB, 16 * kGiB, "",
     "Maximum bytes in flight to one consumer. A session has at most 6MiB from each node unread in "
     "the router.",
     SEGUE_FIELD(limits.delivery_window_bytes)},
    {"limits.max_sessions", kCount, false, "18000", 1, 1'000'000, "",
     "Maximum number of client sessions per router.", SEGUE_FIELD(limits.max_sessions)},
    {"limits.max_sessions_per_user", kCount, false, "0", 0, 1'000'000, "",
     "Maximum number of sessions of one user per router. 0 means nine tenths of max_sessions.",
     SEGUE_FIELD(limits.max_sessions_per_user)},
    {"limits.max_requests_in_flight", kCount, false, "1024", 1, 1'000'000, "",
     "Maximum number of outstanding requests per session.",
     SEGUE_FIELD(limits.max_requests_in_flight)},
    {"limits.max_consumers_per_session", kCount, false, "10000", 1, 1'000'000, "",
     "Maximum number of consumers per session.", SEGUE_FIELD(limits.max_consumers_per_session)},

    {"timeouts.heartbeat", kDuration, false, "10s", 100, kHour, "",
     "Client heartbeat interval. A session that is silent for two intervals is closed.",
     SEGUE_FIELD(timeouts.heartbeat)},
    {"timeouts.login", kDuration, false, "5s", 100, kHour, "",
     "How long a connection to a router or node may stay open without logging in.",
     SEGUE_FIELD(timeouts.login)},
    {"timeouts.link_heartbeat", kDuration, false, "1s", 20, kHour, "",
     "Heartbeat interval between routers and nodes.", SEGUE_FIELD(timeouts.link_heartbeat)},
    {"timeouts.router_absence", kDuration, false, "15m", 0, 365 * kDay, "",
     "How long one unreachable router suspends the automatic deletion of queues.",
     SEGUE_FIELD(timeouts.router_absence)},
    {"timeouts.shard_unavailable_timeout", kDuration, false, "30s", 0, kDay, "",
     "How long publishes wait for an unavailable node before they are rejected. Those without "
     "confirms wait longer, except for their copies for non-durable queues and subscribers.",
     SEGUE_FIELD(timeouts.shard_unavailable_timeout)},
    {"timeouts.request", kDuration, false, "10s", 100, kHour, "",
     "Timeout for requests such as declare, bind and get.", SEGUE_FIELD(timeouts.request)},
    {"timeouts.shutdown", kDuration, false, "10s", 0, kHour, "",
     "Time allowed for draining during a graceful shutdown, and for a native client to finish the "
     "work that it cannot take to another router.",
     SEGUE_FIELD(timeouts.shutdown)},
    {"timeouts.claim_grace", kDuration, false, "30s", 0, kHour, "",
     "How long the running jobs of a native client wait for its claim after its router has stopped "
     "or died. 0 switches claims off.",
     SEGUE_FIELD(timeouts.claim_grace)},
    {"timeouts.producer_deduplication", kDuration, false, "1h", kSecond, 30 * kDay, "",
     "How long nodes remember an idle producer. A message resent later may be stored twice.",
     SEGUE_FIELD(timeouts.producer_deduplication)},
    {"timeouts.reconnect_min", kDuration, false, "50ms", 1, kHour, "",
     "Initial reconnect backoff for a lost link. Doubles after each failed attempt.",
     SEGUE_FIELD(timeouts.reconnect_min)},
    {"timeouts.reconnect_max", kDuration, false, "2s", 1, kHour, "", "Maximum reconnect backoff.",
     SEGUE_FIELD(timeouts.reconnect_max)},

    {"security.cluster_key_file", kPaths, false, "", kNone, kNone, "",
     "Secret key from `segue keygen` that authenticates and encrypts the links to nodes, relative "
     "to this file. To rotate it, list several files. The first is used and all are accepted. By "
     "default these links are unencrypted.",
     SEGUE_FIELD(security.cluster_key_files)},
    {"security.router_key_file", kPath, false, "", kNone, kNone, "",
     "Secret key with which routers encrypt client connections, relative to this file. Clients "
     "need its public key. By default these connections are unencrypted.",
     SEGUE_FIELD(security.router_key_file)},
    {"security.client_keys_file", kPath, false, "", kNone, kNone, "",
     "Public keys of the only clients that may connect, relative to this file. Requires "
     "router_key_file. By default any client may try to log in.",
     SEGUE_FIELD(security.client_keys_file)},
    {"security.require_login", kBoolean, false, "false", kNone, kNone, "",
     "Whether clients must log in even while the catalog has no users.",
     SEGUE_FIELD(security.require_login)},
    {"security.allow_remote_guest", kBoolean, false, "false", kNone, kNone, "",
     "Whether the user 'guest' may log in from other hosts than the router's own.",
     SEGUE_FIELD(security.allow_remote_guest)},
    {"security.insecure", kBoolean, false, "false", kNone, kNone, "",
     "Allows listening beyond loopback without keys or require_login, and sending etcd's password "
     "unencrypted. Anyone who can reach an unprotected port can then take over the cluster.",
     SEGUE_FIELD(security.insecure)},
    {"security.trusted_proxies", kNetworks, false, "", kNone, kNone, "",
     "Load balancers that may report a client's address with the PROXY protocol or "
     "X-Forwarded-For, on the AMQP, MQTT, STOMP and HTTP listeners. By default there are none.",
     SEGUE_FIELD(security.trusted_proxies)},

    {"tls.certificate_file", kPath, false, "", kNone, kNone, "",
     "PEM certificate chain of all listeners with TLS, relative to this file. By default there is "
     "none.",
     SEGUE_FIELD(tls.certificate_file)},
    {"tls.key_file", kPath, false, "", kNone, kNone, "",
     "PEM private key of that certificate, relative to this file. By default there is none.",
     SEGUE_FIELD(tls.key_file)},
    {"tls.ciphers", kTexts, false, "", kNone, kNone, "",
     "OpenSSL names of the ciphers, best first. Listing only TLS 1.3 ciphers turns TLS 1.2 off. By "
     "default TLS 1.2 uses ECDHE with AES-GCM or ChaCha20.",
     SEGUE_FIELD(tls.ciphers)},
    {"tls.client_ca_file", kPath, false, "", kNone, kNone, "",
     "PEM certificates of the authorities that sign client certificates, relative to this file. By "
     "default no listener asks for a client certificate.",
     SEGUE_FIELD(tls.client_ca_file)},
    {"tls.require_client_certificate", kBoolean, false, "false", kNone, kNone, "",
     "Whether the AMQP, MQTT and STOMP listeners with TLS refuse clients without a certificate. "
     "Requires client_ca_file.",
     SEGUE_FIELD(tls.require_client_certificate)},

    {"http.allowed_hosts", kHosts, false, "", kNone, kNone, "",
     "Host names by which browsers and tools may reach the management API. '*.DOMAIN' allows a "
     "domain, '<local>' all names without a dot, and '*' any name. By default only IP addresses, "
     "localhost and the hosts in the router's own addresses are accepted.",
     SEGUE_FIELD(http.allowed_hosts)},
    {"http.path_prefix", kText, false, "", kNone, kNone, "",
     "Path under which the console and the API are also served, for a reverse proxy that forwards "
     "it. By default there is none.",
     SEGUE_FIELD(http.path_prefix)},

    {"amqp.product", kText, false, "RabbitMQ", kNone, kNone, "",
     "Product name that AMQP clients see. Frameworks such as Celery choose their behaviour by it.",
     SEGUE_FIELD(amqp.product)},
    {"amqp.version", kText, false, "4.2.0", kNone, kNone, "",
     "Version that AMQP clients see. Frameworks compare it with RabbitMQ's versions.",
     SEGUE_FIELD(amqp.version)},
    {"amqp.max_transaction_bytes", kSize, false, "256MiB", kKiB, kGiB, "",
     "Maximum size of the publishes in one transaction, up to a quarter of memory_limit.",
     SEGUE_FIELD(amqp.max_transaction_bytes)},
    {"amqp.idle_timeout", kDuration, false, "3m", kSecond, kDay, "",
     "How long an AMQP 1.0 client may send nothing before its connection is closed.",
     SEGUE_FIELD(amqp.idle_timeout)},
    {"amqp.anonymous_user", kText, false, "", kNone, kNone, "",
     "The user as whom AMQP 1.0 clients log in with SASL ANONYMOUS. By default they are refused.",
     SEGUE_FIELD(amqp.anonymous_user)},

    {"mqtt.vhost", kText, false, "/", kNone, kNone, "",
     "Virtual host of MQTT clients whose user name does not have the form VHOST:USER.",
     SEGUE_FIELD(mqtt.vhost)},
    {"mqtt.exchange", kText, false, "amq.topic", kNone, kNone, "",
     "The topic exchange through which MQTT clients publish and subscribe.",
     SEGUE_FIELD(mqtt.exchange)},
    {"mqtt.anonymous_user", kText, false, "", kNone, kNone, "",
     "The user as whom MQTT clients without credentials log in. By default they are refused.",
     SEGUE_FIELD(mqtt.anonymous_user)},
    {"mqtt.prefetch", kCount, false, "128", 1, 10'000, "",
     "Maximum number of unacknowledged deliveries per MQTT client, which may ask for fewer.",
     SEGUE_FIELD(mqtt.prefetch)},
    {"mqtt.qos0_queue_bytes", kSize, false, "16MiB", 0, 16 * kTiB, "",
     "Backlog of an MQTT session above which new QoS 0 messages are dropped; 0 allows no backlog.",
     SEGUE_FIELD(mqtt.qos0_queue_bytes)},
    {"mqtt.max_session_expiry", kDuration, false, "1d", kSecond, 3650 * kDay, "",
     "Maximum time for which the session of a disconnected MQTT client is kept.",
     SEGUE_FIELD(mqtt.max_session_expiry)},
    {"mqtt.max_keep_alive", kDuration, false, "0s", 0, 65'535 * kSecond, "",
     "Maximum keep-alive interval of MQTT 5 clients. 0s accepts any interval.",
     SEGUE_FIELD(mqtt.max_keep_alive)},
    {"mqtt.allowed_origins", kTexts, false, "", kNone, kNone, "",
     "Origins of the web pages that may connect over WebSocket; '*' matches any text. By default "
     "any page may if it needs a password to log in, and otherwise only pages on localhost.",
     SEGUE_FIELD(mqtt.allowed_origins)},

    {"stomp.vhost", kText, false, "/", kNone, kNone, "",
     "Virtual host of STOMP clients that send no host header.", SEGUE_FIELD(stomp.vhost)},
    {"stomp.anonymous_user", kText, false, "", kNone, kNone, "",
     "The user as whom STOMP clients without credentials log in. By default they are refused.",
     SEGUE_FIELD(stomp.anonymous_user)},
    {"stomp.allowed_origins", kTexts, false, "", kNone, kNone, "",
     "Origins of the web pages that may connect over WebSocket; '*' matches any text. By default "
     "any page may if it needs a password to log in, and otherwise only pages on localhost.",
     SEGUE_FIELD(stomp.allowed_origins)},

    {"oauth.resource_server_id", kText, false, "", kNone, kNone, "",
     "Turns on logins with OAuth 2 tokens that have this audience. Clients must then always log "
     "in. By default tokens are not accepted.",
     SEGUE_FIELD(oauth.resource_server_id)},
    {"oauth.audience_claim", kText, false, "aud", kNone, kNone, "",
     "The claim that must contain resource_server_id. For a provider that sends no aud, such as "
     "Amazon Cognito, name client_id or scope.",
     SEGUE_FIELD(oauth.audience_claim)},
    {"oauth.issuer", kText, false, "", kNone, kNone, "",
     "URL of the identity provider, exactly as in its tokens' claim iss. Required for token "
     "logins.",
     SEGUE_FIELD(oauth.issuer)},
    {"oauth.jwks_uri", kText, false, "", kNone, kNone, "",
     "URL of the provider's public keys. By default the issuer's discovery document names it.",
     SEGUE_FIELD(oauth.jwks_uri)},
    {"oauth.keys_file", kPath, false, "", kNone, kNone, "",
     "A PEM public key or a JSON Web Key Set, relative to this file. By default the keys come from "
     "the provider.",
     SEGUE_FIELD(oauth.keys_file)},
    {"oauth.ca_file", kPath, false, "", kNone, kNone, "",
     "PEM certificates of the authorities that sign the provider's certificate, relative to this "
     "file. Defaults to the system's authorities.",
     SEGUE_FIELD(oauth.ca_file)},
    {"oauth.algorithms", kTexts, false, "", kNone, kNone, "",
     "The accepted signature algorithms, out of RS256, RS384, RS512, PS256, PS384, PS512, ES256, "
     "ES384 and ES512. Defaults to RS256, PS256 and ES256.",
     SEGUE_FIELD(oauth.algorithms)},
    {"oauth.scope_prefix", kText, false, "", kNone, kNone, "",
     "Only scopes with this prefix count, or all if it is 'none'. Defaults to resource_server_id "
     "followed by a dot.",
     SEGUE_FIELD(oauth.scope_prefix)},
    {"oauth.additional_scopes_keys", kTexts, false, "", kNone, kNone, "",
     "Further claims that hold scopes. A dot selects a nested claim. By default only the claim "
     "scope counts.",
     SEGUE_FIELD(oauth.additional_scopes_keys)},
    {"oauth.scope_aliases", kTexts, false, "", kNone, kNone, "",
     "Scopes that stand for others, each as ALIAS=SCOPE with further scopes after spaces. By "
     "default there are none.",
     SEGUE_FIELD(oauth.scope_aliases)},
    {"oauth.preferred_username_claims", kTexts, false, "", kNone, kNone, "",
     "Claims that name the user, before sub and client_id. By default there are none.",
     SEGUE_FIELD(oauth.preferred_username_claims)},
    {"oauth.client_id", kText, false, "", kNone, kNone, "",
     "The web console's public client at the provider. Turns on single sign-on, which is off by "
     "default.",
     SEGUE_FIELD(oauth.client_id)},
    {"oauth.client_scopes", kText, false, "openid profile", kNone, kNone, "",
     "The scopes that the web console asks for, separated by spaces.",
     SEGUE_FIELD(oauth.client_scopes)},

    {"metrics.max_queues", kCount, false, "1000", 0, 1'000'000, "",
     "Maximum number of queues per node that get their own time series. The longest queues are "
     "chosen. The node's totals always cover all queues.",
     SEGUE_FIELD(metrics.max_queues)},

    {"logging.level", kChoice, false, "info", kNone, kNone, "trace|debug|info|warn|error|off",
     "Minimum severity of logged events.", SEGUE_FIELD(logging.level)},
    {"logging.format", kChoice, false, "text", kNone, kNone, "text|json",
     "Format of the log on standard error, either key=value lines or JSON lines.",
     SEGUE_FIELD(logging.format)},
});

/// The keys above, and one key for each listener.
struct AllKeys {
  AllKeys() {
    for (const ListenerType& type : listener_types()) {
      const std::string& path = texts.emplace_back(fmt::format("routers[].{}_listen", type.name));
      const std::string& description =
          texts.emplace_back(fmt::format("{} By default there is none.", type.description));
      keys.insert(std::ranges::find(keys, "routers[].metrics_listen", &ConfigKey::path),
                  {path, kAddress, false, "", kNone, kNone, "", description, nullptr, type.name});
    }
  }

  std::deque<std::string> texts;  // owns the strings that the listeners' keys point to
  std::vector<ConfigKey> keys{kKeys.begin(), kKeys.end()};
};

std::string format_number(const ConfigKey& key, std::uint64_t number) {
  switch (key.type) {
    case kSize:
      return format_size(number);
    case kDuration:
      return format_duration(std::chrono::milliseconds(number));
    default:
      return std::to_string(number);
  }
}

std::string range_of(const ConfigKey& key) {
  return fmt::format("{} to {}", format_number(key, key.min), format_number(key, key.max));
}

Result<std::uint64_t> parse_number(const ConfigKey& key, std::string_view text) {
  if (key.type == kSize) return parse_size(text);
  if (key.type != kDuration) return parse_count(text);
  SEGUE_ASSIGN_OR_RETURN(duration, parse_duration(text));
  return static_cast<std::uint64_t>(duration.count());
}

Status set_number(const ConfigKey& key, std::string_view text, const ConfigField& field) {
  if (text == "auto" && key.path.ends_with("memory_limit")) {
    *std::get<std::uint64_t*>(field) = kAutoMemoryLimit;
    return Status::ok();
  }
  SEGUE_ASSIGN_OR_RETURN(number, parse_number(key, text));
  if (number < key.min || number > key.max) return unexpected_value(range_of(key), text);
  if (auto* const* wide = std::get_if<std::uint64_t*>(&field)) {
    **wide = number;
  } else if (auto* const* narrow = std::get_if<std::uint32_t*>(&field)) {
    **narrow = static_cast<std::uint32_t>(number);
  } else {
    *std::get<std::chrono::milliseconds*>(field) =
        std::chrono::milliseconds(static_cast<std::int64_t>(number));
  }
  return Status::ok();
}

Status set_choice(const ConfigKey& key, std::string_view text, const ConfigField& field) {
  std::string_view rest = key.choices;
  bool found = false;
  std::string expected;
  while (!rest.empty()) {
    const std::string_view choice = rest.substr(0, rest.find('|'));
    found = found || choice == text;
    expected += (expected.empty() ? "" : ", ") + std::string(choice);
    rest.remove_prefix(std::min(rest.size(), choice.size() + 1));
  }
  if (key.path == "durability") expected += " or {interval_ms: N}";
  if (!found) return unexpected_value(expected, text);
  if (auto* const* word = std::get_if<std::string*>(&field)) {
    **word = text;
  } else {
    *std::get<bool*>(field) = true;
  }
  return Status::ok();
}

Status set_boolean(std::string_view text, const ConfigField& field) {
  if (text != "true" && text != "false") return unexpected_value("true or false", text);
  *std::get<bool*>(field) = text == "true";
  return Status::ok();
}

Status check_path(std::string_view text) {
  constexpr std::size_t kMaxPath = 3000;  // leaves room in PATH_MAX for file names
  if (has_control_character(text))
    return unexpected_value("a path without control characters", text);
  if (!text.empty() && text.size() <= kMaxPath) return Status::ok();
  return unexpected_value(fmt::format("a path of 1 to {} bytes", kMaxPath), text);
}

Status check_plain_text(std::string_view text) {
  constexpr std::size_t kMaxText = 255;
  if (text.size() <= kMaxText && !has_control_character(text)) return Status::ok();
  return unexpected_value(fmt::format("at most {} bytes without control characters", kMaxText),
                          text);
}

Status check_network(std::string_view text) {
  if (IpNetwork::parse(text)) return Status::ok();
  return unexpected_value("an IP address, or a range such as 10.0.0.0/8", text);
}

Status append_text(Status checked, std::string_view text, const ConfigField& field) {
  if (checked.is_ok()) std::get<std::vector<std::string>*>(field)->emplace_back(text);
  return checked;
}

Status set_text(Status checked, std::string_view text, const ConfigField& field) {
  if (checked.is_ok()) *std::get<std::string*>(field) = text;
  return checked;
}

std::string_view unit_of(ConfigType type) {
  switch (type) {
    case kId:
      return "1 to 64 of a-z A-Z 0-9 _ -";
    case kEndpoint:
    case kListen:
      return "endpoint";
    case kAddress:
      return "host:port";
    case kHosts:
      return "host name";
    case kUrls:
      return "URL";
    case kNetworks:
      return "IP address or CIDR range";
    case kText:
    case kTexts:
    case kSecret:
      return "text";
    case kPath:
    case kPaths:
      return "path";
    case kSize:
      return "bytes";
    case kCount:
      return "count";
    case kMilliseconds:
      return "milliseconds";
    case kDuration:
      return "duration";
    case kBoolean:
      return "true or false";
    case kChoice:
      return "one word";
  }
  return "";
}

}  // namespace

ConfigField ConfigKey::field(ClusterConfig& config, std::size_t element) const {
  if (listener.empty()) return accessor(config, element);
  return &config.routers.at(element).listen_addresses[std::string(listener)];
}

std::span<const ConfigKey> config_keys() {
  static const AllKeys all;
  return all.keys;
}

const ConfigKey* find_config_key(std::string_view path) {
  for (const ConfigKey& key : config_keys()) {
    if (key.path == path) return &key;
  }
  return nullptr;
}

Status set_config_value(const ConfigKey& key, std::string_view text, ClusterConfig& config,
                        std::size_t element) {
  const ConfigField field = key.field(config, element);
  switch (key.type) {
    case kId:
      return set_text(check_id(text), text, field);
    case kEndpoint:
      return set_text(check_endpoint(text, EndpointUse::kConnect), text, field);
    case kListen:
      return set_text(check_endpoint(text, EndpointUse::kListen), text, field);
    case kPath:
      return set_text(check_path(text), text, field);
    case kAddress:
      return set_text(check_http_address(text), text, field);
    case kText:
    case kSecret:
      return set_text(check_plain_text(text), text, field);
    case kPaths:
      return append_text(check_path(text), text, field);
    case kHosts:
      return append_text(check_allowed_host(text), text, field);
    case kNetworks:
      return append_text(check_network(text), text, field);
    case kTexts:
      return append_text(check_plain_text(text), text, field);
    case kUrls:
      return append_text(check_server_url(text), text, field);
    case kSize:
    case kCount:
    case kMilliseconds:
    case kDuration:
      return set_number(key, text, field);
    case kBoolean:
      return set_boolean(text, field);
    case kChoice:
      return set_choice(key, text, field);
  }
  return Status::ok();
}

std::string config_key_facts(const ConfigKey& key) {
  std::string facts = fmt::format("Unit: {}.", unit_of(key.type));
  if (key.max > 0) facts += fmt::format(" From {}.", range_of(key));
  if (key.type == kChoice && key.path != "durability") {
    std::string words;
    for (const char letter : key.choices) words += letter == '|' ? ", " : std::string(1, letter);
    facts += fmt::format(" One of: {}.", words);
  }
  if (key.required) return facts + " Required.";
  if (key.default_text.empty()) return facts + " Default: see above.";
  return fmt::format("{} Default: {}.", facts, key.default_text);
}

}  // namespace segue
