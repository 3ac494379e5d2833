#pragma once

#include <chrono>
#include <cstdint>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "segue/value.h"

namespace segue::client {

/// A setting in effect for a queue, and where it comes from.
struct EffectiveSetting {
  std::string name;  // e.g. "x-message-ttl"
  Value value;
  /// Where the value comes from, such as "argument", "default", "policy NAME" or
  /// "operator policy NAME".
  std::string origin;
};

/// The message flow through a queue or a node. The counters can restart at 0 when a node restarts
/// or a shard moves. The rates are messages per second, averaged over the last few seconds.
struct Traffic {
  std::uint64_t published = 0;
  /// Includes redeliveries.
  std::uint64_t delivered = 0;
  /// Includes deliveries that need no acknowledgement.
  std::uint64_t acked = 0;
  double publish_rate = 0;
  double deliver_rate = 0;
  double ack_rate = 0;
};

/// The messages that a queue has discarded for one reason.
struct DiscardCount {
  std::string reason;  // e.g. "expired"; see docs/reference/semantics/dead-letters.md
  std::uint64_t dropped = 0;
  std::uint64_t dead_lettered = 0;
};

struct QueueDescription {
  std::string name;
  std::uint64_t id = 0;
  std::uint32_t shard = 0;
  /// The node that leads the queue's shard.
  std::string node;
  bool durable = false;
  bool exclusive = false;
  bool auto_delete = false;
  Table arguments{};
  /// False if the queue's node did not reply. The fields below are then unknown.
  bool available = false;
  std::uint64_t ready = 0;
  std::uint64_t unacked = 0;
  std::uint32_t consumers = 0;
  /// Body bytes of ready and unacked messages.
  std::uint64_t bytes = 0;
  /// The size of the queue's segment files.
  std::uint64_t disk_bytes = 0;
  std::uint64_t memory_bytes = 0;
  /// The `_total` counters start when the queue's node starts. Messages recovered from disk at
  /// startup count as enqueued.
  std::uint64_t enqueued_total = 0;
  std::uint64_t delivered_total = 0;
  std::uint64_t settled_total = 0;
  /// Messages being forwarded to the dead-letter exchange. Not counted as ready or unacked.
  std::uint64_t dead_lettering = 0;
  /// Dead letters dropped because no queue accepted them, since the node started.
  std::uint64_t dead_letter_dropped = 0;
  std::uint64_t expired_total = 0;  // messages whose TTL elapsed
  std::uint64_t dropped_total = 0;  // messages dropped at the queue's length limit
  /// Delayed messages that are not due yet. Not counted as ready or unacked.
  std::uint64_t delayed = 0;
  /// Messages discarded as duplicates.
  std::uint64_t deduplicated_total = 0;
  /// The number of ids currently remembered for deduplication, and their size.
  std::uint64_t dedupe_entries = 0;
  std::uint64_t dedupe_bytes = 0;
  /// Message groups currently assigned to a consumer.
  std::uint64_t groups = 0;
  /// The settings that result from combining the queue's arguments with matching policies.
  std::vector<EffectiveSetting> effective{};
  Traffic traffic{};
  /// How long the message at the head of the queue has been waiting, or 0 if none is ready.
  std::chrono::milliseconds head_age{0};
  /// The arguments that an export must add, because a new queue would get other defaults. Valid
  /// even if `available` is false.
  Table implied_arguments{};
  /// One entry for each reason that has occurred since the queue's node began to serve it.
  std::vector<DiscardCount> discards{};
};

/// A policy applies settings to all queues or exchanges whose names match a pattern.
struct PolicyDescription {
  std::string name;
  /// A regular expression that may match any part of the name.
  std::string pattern;
  /// "all", "queues", "classic_queues", "quorum_queues", "streams" or "exchanges".
  std::string apply_to = "all";
  /// Of the matching policies, the one with the highest priority applies, then the first by name.
  std::int32_t priority = 0;
  /// The settings to apply, for example {{"message-ttl", 60000}}.
  Table definition{};
  /// If true, the keys that `definition` lacks come from the next lower matching policy.
  bool inherit = false;
  /// An operator policy caps the limits of queues, whatever their arguments and ordinary policies
  /// specify. Operator policies have their own names.
  bool is_operator = false;
};

/// The limits of a virtual host, which is a separate namespace for queues and exchanges.
struct VhostOptions {
  std::optional<std::uint64_t> max_queues{};
  /// Enforced separately by each router.
  std::optional<std::uint64_t> max_sessions{};
  /// An approximate limit on VhostDescription::stored_bytes.
  std::optional<std::uint64_t> max_bytes{};
  /// If true, replaces the limits of an existing virtual host. If false, the existing limits must
  /// match the ones given here.
  bool update = false;
  /// "classic" or "quorum". If empty, an existing virtual host keeps its default.
  std::string default_queue_type{};
  /// The built-in exchanges and the bindings of the default exchange do not count.
  std::optional<std::uint64_t> max_exchanges{};
  std::optional<std::uint64_t> max_bindings{};
};

struct VhostDescription {
  std::string name;
  std::optional<std::uint64_t> max_queues;
  std::optional<std::uint64_t> max_sessions;
  std::optional<std::uint64_t> max_bytes;
  std::uint64_t queues = 0;
  /// Sessions on the router that replied.
  std::uint64_t sessions = 0;
  /// Body bytes in all queues of the virtual host, counting only the nodes that replied.
  std::uint64_t bytes = 0;
  /// True while the virtual host is being deleted.
  bool closing = false;
  /// The type of durable queues that are declared without x-queue-type: "classic" or "quorum".
  std::string default_queue_type{};
  std::optional<std::uint64_t> max_exchanges{};
  std::optional<std::uint64_t> max_bindings{};
  std::uint64_t exchanges = 0;
  std::uint64_t bindings = 0;
  /// Like `bytes`, but including headers, storage overhead and deduplication ids.
  std::uint64_t stored_bytes = 0;
};

/// Options for Admin::set_user(). Fields left unset keep an existing user's values.
struct UserOptions {
  std::string password{};
  /// An alternative to `password`: a hash from Admin::list_users() or a definitions file.
  std::string password_hash{};
  /// Grants full access to every virtual host. The first user must be an administrator.
  std::optional<bool> administrator{};
  /// Replaces the user's tags, which are labels for management tools and grant no rights.
  std::optional<std::vector<std::string>> tags{};
  /// Limit the user's connections and AMQP channels at each router. -1 removes a limit.
  std::optional<std::int64_t> max_connections{};
  std::optional<std::int64_t> max_channels{};
};

/// A user's permissions in one virtual host. Each is a regular expression that may match any
/// part of a queue or exchange name; an empty one matches nothing. See docs/reference/semantics/
/// for the permission each operation needs.
struct Permission {
  std::string configure{};
  std::string write{};
  std::string read{};
};

struct UserDescription {
  std::string name;
  std::string password_hash;
  bool administrator = false;
  std::map<std::string, Permission> permissions{};  // by virtual host
  /// Includes "administrator" exactly if the user is one.
  std::vector<std::string> tags{};
  std::optional<std::uint64_t> max_connections{};
  std::optional<std::uint64_t> max_channels{};
};

struct ExchangeDescription {
  std::string name;
  std::string type;
  bool durable = false;
  bool auto_delete = false;
  bool internal = false;
  std::uint64_t bindings = 0;
  Table arguments{};
};

struct BindingDescription {
  std::string exchange;
  std::string queue;
  std::string routing_key;
  /// The binding's position in the list, used for paging.
  std::uint64_t number = 0;
  Table arguments{};
  /// The destination of an exchange-to-exchange binding. Empty for a binding to a queue.
  std::string to_exchange{};
};

struct RouterDescription {
  std::string id;
  std::string endpoint;
  /// True for the router that replied. The counters of the other routers are unknown.
  bool self = false;
  std::uint32_t sessions = 0;
  std::uint64_t unconfirmed = 0;
  std::chrono::milliseconds uptime{0};
  /// The router's process id, or 0 if unknown.
  std::uint32_t pid = 0;
  /// An opaque id of the machine that the router runs on.
  std::string machine{};
  /// True if no reachable node is connected to this router.
  bool down = false;
  /// The resident memory of the router's process, and its limit.
  std::uint64_t memory_bytes = 0;
  std::uint64_t memory_limit = 0;
};

struct NodeDescription {
  std::string id;
  std::string endpoint;
  bool connected = false;
  std::uint32_t shards = 0;
  std::uint64_t queues = 0;
  std::uint64_t memory_bytes = 0;
  std::uint64_t memory_limit = 0;
  std::uint64_t disk_free_bytes = 0;
  std::uint64_t wal_bytes = 0;
  /// Why the node is blocking publishes. Empty if it accepts them.
  std::string blocked_reason{};
  std::chrono::milliseconds uptime{0};
  std::uint64_t ready = 0;
  std::uint64_t unacked = 0;
  /// Time since the router last heard from the node, or the router's uptime if it never has.
  std::chrono::milliseconds silent{0};
  /// The node's process id, or 0 if unknown.
  std::uint32_t pid = 0;
  /// An opaque id of the machine that the node runs on.
  std::string machine{};
  /// The number of damaged messages that the node has set aside in its quarantine file.
  std::uint64_t quarantined = 0;
  /// True if the node is giving up its shards, or has done so.
  bool draining = false;
  /// The difference between the node's wall clock and the router's, or 0 if it is small.
  std::chrono::milliseconds clock_skew{0};
  /// The totals of the node's queues.
  Traffic traffic{};
  std::uint64_t consumers = 0;
  std::string zone{};
  /// Why the node cannot use the placement records in etcd. Empty if it can, or needs none.
  std::string etcd_problem{};
};

/// A node's report on one of its shards.
struct ShardReport {
  enum class Phase { kNone, kQueued, kCopying, kCatchingUp, kSealed };

  bool serving = false;
  /// The approximate number of bytes that a move would copy.
  std::uint64_t bytes = 0;
  /// The progress of the current move.
  Phase phase = Phase::kNone;
  std::uint64_t copied_bytes = 0;
  std::uint64_t total_bytes = 0;
  std::chrono::milliseconds elapsed{0};
  /// Why the shard is not served, or why its move is waiting.
  std::string problem{};
};

/// One node's copy of a replicated shard. Only Admin::shard_status() sets the fields after
/// `in_sync`.
struct ReplicaDescription {
  /// How far the log of a copy reaches. Logs are compared by epoch, and then by index.
  struct Position {
    std::uint64_t epoch = 0;
    std::uint64_t index = 0;
    /// The index of the last entry that the node knows to be committed.
    std::uint64_t committed = 0;
    /// The time of the last committed message, in Unix milliseconds, or 0.
    std::int64_t last_message_ms = 0;
  };

  std::string node;
  /// True if the replica has every confirmed message, and can therefore become the leader.
  bool in_sync = false;
  /// True if the node reported on the shard.
  bool answered = false;
  /// Unset if the node did not answer, or has no usable copy.
  std::optional<Position> position{};
  /// True while the replica waits for a snapshot from the leader, or receives one.
  bool rebuilding = false;
  /// The part of the leader's log that the replica has not synced. 0 if the leader did not answer.
  std::uint64_t lag_entries = 0;
  std::uint64_t lag_bytes = 0;
};

/// The replication of one shard, according to the newest record that the catalog or a node knows.
struct ShardReplication {
  /// The preferred leader.
  std::string home{};
  /// True if fewer replicas are in sync than the setting replication.factor asks for.
  bool under_replicated = false;
  /// Includes the leader.
  std::vector<ReplicaDescription> replicas{};
  /// Copies that nodes still have, but that the record does not list.
  std::vector<ReplicaDescription> unlisted{};
  /// The nodes that cannot be removed yet, because this record or the catalog's lists them.
  std::set<std::string> needed_nodes{};
  /// Increases with every change of the record. 0 if there is none.
  std::uint64_t version = 0;
  /// The record in an opaque form, for Admin::restore_placement().
  std::string record{};
};

struct ShardDescription {
  std::uint32_t shard = 0;
  std::string node;
  bool available = false;
  std::uint64_t queues = 0;
  std::string blocked_reason{};
  /// Increases each time the shard changes its leader.
  std::uint64_t epoch = 0;
  /// The target of a queued or running move, and the move's rate limit (0 for none).
  std::string move_target{};
  std::uint64_t move_bytes_per_second = 0;
  /// The source of a move that is finishing. That node still has a copy of the shard.
  std::string previous_node{};
  /// Why the last move was given up.
  std::string move_failure{};
  /// Set by Admin::shard_status(), if the shard's node answered.
  std::optional<ShardReport> report{};
  /// Unset if the cluster does not replicate.
  std::optional<ShardReplication> replication{};
  /// Why a replicated shard is not available, if a node has reported a reason.
  std::string problem{};

  /// Returns the node from which a move starts. That is `node`, except after a failover.
  const std::string& home() const {
    return replication && !replication->home.empty() ? replication->home : node;
  }
  bool moving() const { return !move_target.empty() || !previous_node.empty(); }
};

struct ClusterDescription {
  std::string cluster;
  std::string version;
  std::uint32_t shard_count = 0;
  std::uint64_t catalog_index = 0;
  /// The node that leads the catalog (the cluster's metadata), even if that node is down.
  std::string catalog_leader;
  /// True if the catalog leader is connected. Without it, nothing can be declared or deleted.
  bool catalog_available = false;
  std::vector<RouterDescription> routers;
  std::vector<NodeDescription> nodes;
  std::vector<ShardDescription> shards;
  /// The heartbeat interval between routers and nodes. A healthy node is never silent for longer.
  std::chrono::milliseconds link_heartbeat{0};
};

}  // namespace segue::client
