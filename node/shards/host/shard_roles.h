#pragma once

#include <cstdint>
#include <optional>
#include <set>
#include <utility>

#include "common/base/step.h"
#include "node/base/incremental_task_queue.h"
#include "node/queues/policy_source.h"
#include "node/shards/dead_letter/dead_letter_forwarder.h"
#include "node/shards/delivery/queue_gets.h"
#include "node/shards/delivery/shard_gate.h"
#include "node/shards/delivery/subscriptions.h"
#include "node/shards/host/replica_host.h"
#include "node/shards/host/shard_host.h"
#include "node/shards/paging/checkpointer.h"
#include "node/shards/retention/auto_delete.h"
#include "node/shards/retention/delay_scheduler.h"
#include "node/shards/shard_table.h"

namespace segue::node {

/// The (peer, shard) pairs that had a publish refused. To preserve order, their later publishes are
/// refused too, until the peer starts resending and sets ShardPublish.resumes.
using RefusedRoutes = std::set<std::pair<PeerId, std::uint32_t>>;

/// Implements ShardHost and ReplicaHost by starting and stopping the components that act on a
/// shard's queues (docs/decisions/0018). Reactor thread only.
class ShardRoles final : public ShardHost, public ReplicaHost {
 public:
  /// The references must outlive this object.
  struct Parts {
    ShardContext& context;
    ShardTable& shards;
    DamageDetector& damage;
    IncrementalTaskQueue& tasks;
    Checkpointer& checkpointer;
    AutoDelete& auto_delete;
    DelayScheduler& delays;
    DeadLetterForwarder& dead_letters;
    Subscriptions& subscriptions;
    QueueGets& gets;
    ShardGate& traffic;
    RefusedRoutes& refusing;
  };

  /// `incarnation` is a random number that identifies this start of the node.
  ShardRoles(Parts parts, std::uint64_t incarnation)
      : parts_(parts), next_transient_id_(incarnation) {}

  std::optional<ShardStatus> status(ShardId id) const override;
  std::uint64_t unstored_bytes(ShardId id) const override;
  Status open(const storage::RecoveredShard& recovered) override;
  void close(ShardId id) override;
  Status append(const storage::ReplayedRecord& entry) override;
  Step prepare_to_serve(ShardId id, const v1::ShardHandover* handover) override;
  Status lead(ShardId id, std::uint64_t epoch, const v1::ShardHandover* handover) override;
  void begin_export(ShardId id, EntryListener listener) override;
  void end_export(ShardId id) override;
  void throttle(ShardId id, std::optional<v1::Throttle> cause) override {
    parts_.shards.at(id).throttle = std::move(cause);
  }
  Result<v1::ShardHandover> seal(ShardId id, const SealCommand& seal) override;

  ReplicaLog* log(ShardId id) override;
  ReplicaLogs& logs() override { return parts_.shards.logs(); }
  DamageDetector& damage() override { return parts_.damage; }
  const AdmissionControl& admission() const override { return parts_.context.admission; }
  MessageBytes message_bytes(ShardId id) const override;
  void resume(ShardId id, const v1::ShardHandover* handover) override;
  std::optional<v1::ShardHandover> pause(ShardId id) override;
  bool follow(ShardId id) override;
  void allow_unlogged(ShardId id, bool is_allowed) override {
    parts_.shards.at(id).unlogged.allow(is_allowed);
  }

  /// Sets the source of queue definitions, which must outlive the event loop.
  void follow_policies(PolicySource& policies) { policies_ = &policies; }
  /// Reconciles the serving shards with the catalog, and later shards when they start serving.
  void on_catalog_loaded();
  void on_committed(ShardId id, LogIndex up_to);
  /// Schedules the next step of the replicas that prepare to serve. Call once per loop iteration.
  void end_iteration();
  bool has_pending_work() const { return was_preparing_ || !preparing_.empty(); }
  /// Deletes a queue, or one of its priority or delay sub-queues. For an entire queue, first fails
  /// its waiting Get requests and cancels its consumers. Requires that this node is the serving
  /// leader of the queue's shard.
  void delete_lane(Lane& lane);

 private:
  void start_serving(Shard& shard, const v1::ShardHandover* handover,
                     std::uint64_t min_dead_number);
  v1::ShardHandover stop_serving(Shard& shard);
  void answer_unknown(ShardId id, const DeferredReply& deferred);
  /// Reports lost messages, and deletes the queues that the catalog did not define.
  void reconcile(Shard& shard);
  void report_lost_messages(ShardId id);

  const Parts parts_;
  PolicySource* policies_ = nullptr;
  std::set<ShardId> preparing_;  // since the last end_iteration()
  bool was_preparing_ = false;
  bool catalog_loaded_ = false;
  std::uint64_t next_transient_id_;
};

}  // namespace segue::node
