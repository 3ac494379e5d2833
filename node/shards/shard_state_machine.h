#pragma once

#include <cstdint>
#include <deque>
#include <functional>
#include <map>
#include <optional>
#include <string>
#include <utility>

#include "common/base/step.h"
#include "node/queues/dedupe/producer_dedupe.h"
#include "node/shards/log/retained_entries.h"
#include "node/shards/log/shard_commands.h"
#include "node/shards/shard_context.h"
#include "segue/v1/shard_handover.pb.h"
#include "storage/recovery/missing_messages.h"

namespace segue::node {

/// The format version of a snapshot. Lower versions are read in the same way: they only promised
/// that some fields are unset.
inline constexpr std::uint32_t kShardStateVersion = 7;

/// The part of a shard's state that exists only if it is replicated.
struct ReplicaState {
  LogPosition position;  // of the last applied entry
  /// The highest catalog index that any leader had when it proposed an applied entry.
  std::uint64_t catalog_index = 0;
  v1::ReplicaSet record;
  /// The applied catalog entries that may be missing from this node's catalog.db, in order.
  std::deque<CatalogCommand> catalog;
  RetainedEntries retained;  // differs between replicas
  /// The first applied entry of each recent epoch, oldest first.
  std::deque<LogPosition> epoch_starts;
  /// The last applied epoch that began with a single copy, because it was forced or converted.
  std::uint64_t forced_epoch = 0;
};

/// The state of one shard: its queues and its producer deduplication table. A queue consists of
/// sub-queues ("lanes"), one per priority and one for delayed messages.
///
/// Applies committed commands in log order, and saves and restores snapshots. It never proposes
/// commands or replies to peers. Reactor thread only.
class ShardStateMachine {
 public:
  ShardStateMachine(ShardId id, const ShardContext& context) : id_(id), context_(context) {}

  ShardId id() const { return id_; }
  ProducerDedupe& producers() { return producers_; }
  ReplicaState& replica() { return replica_; }
  /// Receives each new message of a last-value queue whose index is built. See
  /// ShardSettler::index_value().
  std::function<void(Lane&, Sequence, BatchKeys&, std::uint32_t position)> on_value;

  // ---- Recovery

  /// Loads the shard's checkpoint. Returns CORRUPTION if the snapshot is invalid.
  Status restore(const storage::RecoveredShard& recovered);
  /// Decodes and applies a log record, unless the checkpoint already covers it.
  Status replay(const storage::ReplayedRecord& record);
  /// Ends recovery. `end` is the last index in the log.
  void finish_replay(LogIndex end);
  /// These return the checkpointed segments whose files were not found.
  const storage::MissingMessages& missing() const { return missing_; }
  storage::MissingMessages take_missing() { return std::exchange(missing_, {}); }

  // ---- Roles

  /// A shard passes through the roles in this order, and then starts again.
  enum class Role {
    kFollowing,  // applies the commands of another node or an earlier run; all queues are hidden
    kServing,    // from start_serving(): applies its own proposals, and clients see its queues
    kPaused,  // from stop_serving() until a seal or follow(): hidden, but its proposals still apply
  };

  bool serving() const { return role_ == Role::kServing; }
  bool following() const { return role_ == Role::kFollowing; }
  /// Does a part of the counting that start_serving() needs, for the same `handover`. Each range of
  /// retry backoffs or dead letters uses one unit of `budget`. Returns kDone if nothing is left.
  Step prepare_to_serve(const v1::ShardHandover* handover, std::size_t budget);
  /// Makes the messages ready. `handover` must be valid, or null to start as after a restart. Each
  /// queue then needs a call to define(). New dead letters get numbers of at least
  /// `min_dead_number`.
  void start_serving(const v1::ShardHandover* handover, std::uint64_t min_dead_number = 0);
  /// Hides the queues and moves their unlogged state into `handover`. They must have no consumers.
  void stop_serving(v1::ShardHandover& handover);
  /// Forgets the effects of this node's uncommitted proposals. Requires stop_serving().
  void follow();
  /// Sets whether transient queues are logged and checkpointed like durable ones.
  void log_transient(bool on);
  /// Makes the transient queues survive the next start, and logs them until its EpochStartCommand.
  /// Returns false if there are none. `transient_id` is the Shard::transient_id.
  /// Stores `generation` too, because transient queues do not log it.
  bool keep_transient(std::uint64_t transient_id, std::uint64_t generation);
  /// Returns the id with which an orderly stop has kept the transient queues, or 0.
  std::uint64_t kept_transient_id() const { return kept_transient_id_; }
  /// Destroys all queues, but keeps their files. Requires that the shard is not serving.
  void close();

  /// These return the values of the last applied commands that have them.
  std::uint64_t epoch() const { return epoch_; }
  const std::optional<SealCommand>& seal() const { return seal_; }
  std::int64_t time_ms() const { return time_ms_; }
  /// Adds v1::ShardState.claims to the following checkpoints, together with their `generation`.
  void store_claims(std::vector<std::string> claims, std::uint64_t generation) {
    claims_ = std::move(claims);
    generation_ = generation;
  }
  bool has_claims() const { return !claims_.empty(); }
  std::vector<std::string> take_claims() { return std::exchange(claims_, {}); }
  /// See v1::ShardState.generation.
  std::uint64_t generation() const { return generation_; }

  // ---- Applying

  /// Decodes `record` and charges it to the memory budget. Returns CORRUPTION if it is invalid.
  Result<ShardCommand> decode(const storage::ReplayedRecord& record) const;
  /// Applies the committed command at `index`. Requires `index > applied()`.
  void apply(LogIndex index, const ShardCommand& command);
  /// Adds messages from `batch` to the sub-queue `lane`. `target` selects which ones. Called
  /// directly for transient queues, which bypass the WAL. `was_delayed` is true for delayed
  /// messages that have become due, which are already counted as published. All targets of a batch
  /// should share `keys`.
  void enqueue(Lane& lane, const EnqueueTarget& target, const MessageBatchPtr& batch,
               BatchKeys& keys, std::int64_t time_ms, bool was_delayed);

  // ---- Queues

  const QueueList<Lane, &Lane::shard_slot>& lanes() const { return lanes_; }
  /// Returns this shard's sub-queue `id`, even if it is hidden, or null.
  Lane* find_lane(QueueId id) const;
  /// Returns the sub-queue `id`, creating it if necessary. A new one has no catalog settings yet.
  Lane& add_lane(QueueId id);
  /// Returns the sub-queue `id` of `queue`, creating it with the queue's settings if necessary.
  /// Requires that define() has been called for the queue.
  Lane& lane_of(Queue& queue, QueueId id);
  /// Configures a new or changed queue, including its sub-queues, from `queue.settings`. The
  /// queue's usage is counted in `totals`, which belongs to its virtual host.
  ///
  /// A transient queue must start empty, so the first call deletes any messages that it left on
  /// disk before a restart.
  void define(Queue& queue, const std::string& name, QueueDurability durability, bool auto_delete,
              QueueTotals& totals);
  /// Destroys the sub-queue `lane` and deletes its files.
  void drop_lane(Lane& lane);

  // ---- Checkpoints

  LogIndex applied() const { return applied_; }
  LogIndex checkpointed() const { return checkpointed_; }
  void set_checkpointed(LogIndex index) { checkpointed_ = index; }
  /// Serializes the state as of applied(), in the format that restore() reads. Omits the retry
  /// backoffs, which Checkpointer saves in steps.
  std::string snapshot() const;
  /// Returns the logged sub-queues that may have messages not yet written to segment files.
  auto& unstored() { return unstored_; }

 private:
  /// The position of prepare_to_serve(). Valid only for the same log position and handover.
  struct Preparation {
    LogIndex applied;
    const v1::ShardHandover* handover = nullptr;
    std::map<QueueId, int> positions = {};  // of the sub-queues in the handover
    std::size_t lane = 0;
    LaneMessages::Preparation progress = {};
  };

  void become(Role next);
  void define_lane(Lane& lane, QueueDurability durability, QueueTotals& totals);
  void define_groups(Lane& lane);
  void define_dedupe(Queue& queue);
  DedupeWindow& make_dedupe(Queue& queue);
  void hide(Lane& lane);
  void raise_dead_number(Lane& lane) const;
  /// Returns the sub-queue that a command names, or null if the command must skip it.
  Lane* find_for_apply(QueueId id);
  /// Counts and traces new messages.
  void report_arrival(const Lane& lane, const EnqueueTarget& target, BatchKeys& keys,
                      bool was_delayed);
  void apply(const EnqueueCommand& command);
  void apply(const SettleCommand& command);
  void apply(const RequeueCommand& command);
  void apply(const DeadLetterCommand& command);
  void apply(const DeliveryWatermarkCommand& command);
  void apply(const DeleteQueueCommand& command);
  void apply(const SealCommand& command);
  void apply(const EpochStartCommand& command);
  void apply(const PlacementCommand& command);
  void apply(const CatalogCommand& command) { replica_.catalog.push_back(command); }
  /// Adds the ids of the command's messages to the deduplication windows of their queues.
  void remember_ids(const EnqueueCommand& command);

  const ShardId id_;
  const ShardContext& context_;
  Role role_ = Role::kFollowing;
  bool logs_transient_ = false;
  std::uint64_t kept_transient_id_ = 0;
  std::uint64_t epoch_ = 0;
  std::optional<SealCommand> seal_;
  std::int64_t time_ms_ = 0;
  std::uint64_t generation_ = 0;
  std::vector<std::string> claims_;
  std::uint64_t next_dead_number_ = 0;   // above the numbers of all logged dead letters
  std::uint64_t first_dead_number_ = 0;  // the lowest number that this leader may assign
  storage::MissingMessages missing_;
  LogIndex applied_;
  LogIndex checkpointed_;
  std::optional<Preparation> preparation_;
  ProducerDedupe producers_;
  ReplicaState replica_;
  QueueList<Lane, &Lane::shard_slot> lanes_;
  QueueList<Lane, &Lane::unstored_slot> unstored_;
};

}  // namespace segue::node
