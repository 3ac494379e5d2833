#pragma once

#include <chrono>
#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "common/base/status.h"
#include "common/zmq/curve_keys.h"

namespace segue {

// One YAML file describes the entire cluster, and each process finds its own entry by id. The table
// in config_keys.cc defines each key's meaning, range and default. The defaults here must match it.
// See also deploy/cluster.example.yaml.

/// The value of `memory_limit: auto` until load_server_config() replaces it with a size.
inline constexpr std::uint64_t kAutoMemoryLimit = UINT64_MAX;

/// The id of an entry that stands for routers whose ids are not known in advance. A new cluster
/// does not wait for it.
inline constexpr const char* kPlaceholderRouter = "placeholder";

/// A process that clients connect to.
struct RouterConfig {
  std::string id;
  std::string endpoint;           // address for clients: tcp://host:port, ipc://path or ipc://@name
  std::string listen;             // bind address; defaults to the endpoint
  std::string plain_listen = {};  // optional second bind address, which is never encrypted
  std::uint64_t memory_limit = 512ull << 20;  // defaults to the cluster-wide limit
  std::string metrics_listen = {};            // host:port, or empty for no metrics
  // The host:port of the listeners in listeners.h, by name. An empty address disables a listener.
  std::map<std::string, std::string, std::less<>> listen_addresses = {};
};

/// A node: a server process that stores queues and their messages.
struct NodeConfig {
  std::string id;
  std::string endpoint;                       // address for routers and other nodes
  std::string listen;                         // bind address; defaults to the endpoint
  std::string data_dir;                       // defaults to <storage.data_dir>/<id>
  std::uint64_t memory_limit = 512ull << 20;  // defaults to the cluster-wide limit
  std::string metrics_listen = {};            // host:port, or empty for no metrics
  std::string zone = {};                      // replicas are spread over different zones

  /// Returns the absolute path `<data_dir>.<name>`. A marker file there outlives the directory.
  /// "started" records that the node has run, and "removed" that it has left the cluster.
  /// "log_ends" records how far its log has reached.
  std::string marker_path(std::string_view name) const;
};

/// Settings of the storage engine.
struct StorageConfig {
  std::string data_dir = "data";
  std::uint64_t wal_file_bytes = 64ull << 20;
  std::uint64_t segment_bytes = 64ull << 20;
  std::uint64_t checkpoint_wal_bytes = 256ull << 20;
  std::chrono::milliseconds checkpoint_interval{std::chrono::minutes(5)};
  std::uint64_t wal_reserve_bytes = 64ull << 20;
  bool direct_io = true;
  std::uint64_t free_disk_limit = 256ull << 20;
  // Read rate of the background checksum verification of segment files. 0 disables it.
  std::uint64_t scrub_bytes_per_second = 4ull << 20;
  // Online backups may only be written under this directory. Empty allows any path.
  std::string backup_directory;
};

/// Thresholds and rate of segment garbage collection.
struct GcConfig {
  std::uint32_t min_messages = 2000;
  std::uint64_t min_bytes = 4ull << 20;
  std::uint32_t valid_percent = 50;
  std::uint32_t merge_percent = 75;
  std::uint64_t bytes_per_second = 64ull << 20;
};

/// Settings for moving shards between nodes.
struct MovesConfig {
  // The rate limit of a move whose request specifies none. 0 means no limit.
  std::uint64_t bytes_per_second = 32ull << 20;
  std::string automatic;  // see parse_automatic_moves()
};

/// How nodes reach the etcd cluster that stores the placement of replicated shards.
struct EtcdConfig {
  std::vector<std::string> endpoints;  // http:// or https:// URLs
  std::string prefix = "/segue";       // the cluster's keys start with <prefix>/<cluster>/
  std::string ca_file;
  std::string certificate_file;
  std::string key_file;
  std::string user;
  std::string password;

  bool operator==(const EtcdConfig&) const = default;
};

/// Settings for replication and failover. See docs/design/replication.md.
struct ReplicationConfig {
  std::uint32_t factor = 1;
  bool is_factor_stated = false;  // in the configuration file
  std::uint32_t min_in_sync = 1;  // defaults to a majority of `factor`
  // How long a leader may be silent before it is replaced. The other timeouts are derived from it.
  std::chrono::milliseconds failure_timeout{1500};
  // How long a node may be unreachable or full before its replicas are rebuilt on other nodes.
  std::chrono::milliseconds replace_after{std::chrono::minutes(10)};
  // The delay of a disk or link below which a node never counts as slow.
  std::chrono::milliseconds slow_threshold{15};
  // The disk space for WAL files that are kept only for replicas that are behind.
  std::uint64_t held_wal_bytes = 16ull << 30;
  // The rate limit for rebuilding a replica that a shard lacks. 0 means no limit.
  std::uint64_t recovery_bytes_per_second = 256ull << 20;
  EtcdConfig etcd;

  bool enabled() const { return !etcd.endpoints.empty(); }
};

/// Selects when publishes to durable queues are confirmed, unless a queue overrides it.
struct DurabilityConfig {
  bool sync = true;                       // confirm only after fsync
  std::chrono::milliseconds interval{0};  // fsync interval when `sync` is false
};

/// Limits that bound the memory a peer can make a process use.
struct LimitsConfig {
  std::uint64_t max_message_bytes = 16ull << 20;
  std::uint64_t max_frame_bytes = 32ull << 20;
  std::uint32_t max_batch_messages = 65536;
  std::uint32_t max_unconfirmed = 65536;
  std::uint64_t publish_credit_bytes = 32ull << 20;
  std::uint64_t node_publish_window_bytes = 64ull << 20;
  std::uint64_t delivery_window_bytes = 16ull << 20;
  std::uint32_t max_sessions = 18000;
  std::uint32_t max_sessions_per_user = 0;  // 0: nine tenths of max_sessions
  std::uint32_t max_requests_in_flight = 1024;
  std::uint32_t max_consumers_per_session = 10000;
};

struct TimeoutsConfig {
  std::chrono::milliseconds heartbeat{std::chrono::seconds(10)};
  std::chrono::milliseconds login{std::chrono::seconds(5)};
  std::chrono::milliseconds link_heartbeat{std::chrono::seconds(1)};
  std::chrono::milliseconds router_absence{std::chrono::minutes(15)};
  std::chrono::milliseconds shard_unavailable_timeout{std::chrono::seconds(30)};
  std::chrono::milliseconds request{std::chrono::seconds(10)};
  std::chrono::milliseconds shutdown{std::chrono::seconds(10)};
  std::chrono::milliseconds claim_grace{std::chrono::seconds(30)};
  std::chrono::milliseconds producer_deduplication{std::chrono::hours(1)};
  std::chrono::milliseconds reconnect_min{50};
  std::chrono::milliseconds reconnect_max{std::chrono::seconds(2)};
};

/// Encryption and access control. See docs/security.md.
struct SecurityConfig {
  std::vector<std::string> cluster_key_files;
  std::string router_key_file;
  std::string client_keys_file;
  bool require_login = false;
  bool allow_remote_guest = false;
  bool insecure = false;
  std::vector<std::string> trusted_proxies;  // addresses and CIDR ranges

  // load_server_config() reads these from the files above.
  CurveKeys cluster_keys;  // for both ends of a link to a node
  CurveKeys router_keys;   // for a router's client listener
};

/// Settings of all TLS listeners.
struct TlsConfig {
  std::string certificate_file;
  std::string key_file;
  std::vector<std::string> ciphers;
  // HTTPS never asks for a client certificate.
  std::string client_ca_file;
  bool require_client_certificate = false;
};

/// Settings of the management API and the web console.
struct HttpConfig {
  std::vector<std::string> allowed_hosts;
  std::string path_prefix;  // empty, or a path such as "/segue"
};

/// Settings of the AMQP listeners.
struct AmqpConfig {
  std::string product = "RabbitMQ";
  std::string version = "4.2.0";
  std::uint64_t max_transaction_bytes = 256ull << 20;
  // These two apply only to AMQP 1.0.
  std::chrono::milliseconds idle_timeout{180'000};
  std::string anonymous_user;  // the user of SASL ANONYMOUS; empty to refuse it
};

/// Settings of the MQTT listeners. See docs/reference/mqtt.md.
struct MqttConfig {
  std::string vhost = "/";
  std::string exchange = "amq.topic";
  std::string anonymous_user;  // the user of clients without credentials; empty to refuse them
  std::uint32_t prefetch = 128;
  std::uint64_t qos0_queue_bytes = 16ull << 20;
  std::chrono::milliseconds max_session_expiry{std::chrono::hours(24)};
  std::chrono::milliseconds max_keep_alive{0};  // 0 accepts any interval that a client requests
  std::vector<std::string> allowed_origins;     // of WebSocket clients, as shell patterns
};

/// Settings of the STOMP listeners. See docs/reference/stomp.md.
struct StompConfig {
  std::string vhost = "/";
  std::string anonymous_user;  // the user of clients without credentials; empty to refuse them
  std::vector<std::string> allowed_origins;  // of WebSocket clients, as shell patterns
};

/// Settings of logins with OAuth 2 tokens. See docs/how-to/log-in-with-tokens.md.
struct OauthConfig {
  std::string resource_server_id;
  std::string audience_claim = "aud";
  std::string issuer;
  std::string jwks_uri;
  std::string keys_file;
  std::string ca_file;
  std::vector<std::string> algorithms;
  std::string scope_prefix;
  std::vector<std::string> additional_scopes_keys;
  std::vector<std::string> scope_aliases;  // each is "ALIAS=SCOPE SCOPE ..."
  std::vector<std::string> preferred_username_claims;
  std::string client_id;
  std::string client_scopes = "openid profile";

  bool enabled() const { return !resource_server_id.empty(); }
};

struct MetricsConfig {
  std::uint32_t max_queues = 1000;  // per node
};

struct LoggingConfig {
  std::string level = "info";   // trace | debug | info | warn | error | off
  std::string format = "text";  // text | json
};

/// A validated cluster configuration.
struct ClusterConfig {
  std::string cluster;
  std::uint32_t shards = 32;
  std::vector<RouterConfig> routers;
  std::vector<NodeConfig> nodes;
  // Id of the node that leads the catalog of a new cluster. Defaults to the first node.
  std::string catalog_leader;
  StorageConfig storage;
  GcConfig gc;
  MovesConfig moves;
  ReplicationConfig replication;
  DurabilityConfig durability;
  LimitsConfig limits;
  TimeoutsConfig timeouts;
  std::uint64_t memory_limit = 512ull << 20;
  bool busy_polling = true;
  SecurityConfig security;
  TlsConfig tls;
  HttpConfig http;
  AmqpConfig amqp;
  MqttConfig mqtt;
  StompConfig stomp;
  OauthConfig oauth;
  MetricsConfig metrics;
  LoggingConfig logging;
  std::vector<std::string> definitions;  // paths of definitions files to load at startup

  /// These functions return the router or node with `id`, or null. The pointer is valid until
  /// `routers` or `nodes` changes.
  const RouterConfig* find_router(std::string_view id) const;
  const NodeConfig* find_node(std::string_view id) const;
  /// These return comma-separated ids for error messages, such as "r1, r2".
  std::string router_ids() const;
  std::string node_ids() const;
  /// Returns a summary such as "cluster 'local', 1 router, 3 nodes, 32 shards".
  std::string summary() const;
};

/// Returns the value of an environment variable, or nullopt if it is unset.
using EnvironmentLookup = std::function<std::optional<std::string>(std::string_view name)>;

/// Returns a lookup into this process's environment.
EnvironmentLookup process_environment();

/// The environment variable with which the container's start script replaces the defaults of keys.
/// Each of its lines has the form KEY=VALUE. A value in the file takes precedence.
inline constexpr const char* kConfigDefaultsVariable = "SEGUE_INTERNAL_DEFAULTS";

/// Maximum size of a configuration file.
inline constexpr std::size_t kMaxConfigBytes = 1 << 20;

/// Parses and validates a configuration, expanding `${NAME}`, `${NAME:-default}` and `$$` in
/// values. Safe on arbitrary input and never throws.
///
/// Returns INVALID_CONFIG with up to 50 problems, one per line, in the form `file:line:column: key
/// 'path.to.key': expected X, found Y`.
Result<ClusterConfig> parse_cluster_config(std::string_view text, std::string_view file_name,
                                           const EnvironmentLookup& environment);

/// Reads and parses a configuration file. Returns IO_ERROR if it is unreadable, and INVALID_CONFIG
/// if it is invalid, too large or not a regular file.
Result<ClusterConfig> load_cluster_config(const std::string& path,
                                          const EnvironmentLookup& environment);

}  // namespace segue
