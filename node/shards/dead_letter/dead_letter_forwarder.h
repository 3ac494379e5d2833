#pragma once

#include <cstdint>
#include <deque>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "common/base/loop_time.h"
#include "common/base/step.h"
#include "common/process/logging.h"
#include "common/routing/routing_budget.h"
#include "node/base/memory_budget.h"
#include "node/queues/queue_table.h"
#include "node/shards/damage_detector.h"
#include "node/shards/dead_letter/dead_letter_sender.h"
#include "node/shards/dead_letter/dead_letter_source.h"
#include "node/shards/dead_letter/dead_letter_transport.h"
#include "node/shards/shard_table.h"
#include "segue/v1/types.pb.h"
#include "storage/api/message_store.h"

namespace segue::node {

/// Publishes each queue's dead letters to its dead-letter exchange. Each target queue receives them
/// in the order in which they were dead-lettered. A dead letter stays in its source queue until
/// every target has stored it.
///
/// Each source queue acts as an idempotent producer, so resending creates no duplicates. A full or
/// unavailable target delays only its own dead letters, which are read from the source queue again
/// later (docs/decisions/0047).
///
/// The work per loop iteration is limited. Virtual hosts are served round-robin, and so are the
/// source queues within each. Reactor thread only.
class DeadLetterForwarder final : public DeadLetterListener {
 public:
  struct Options {
    /// The maximum batch size. A larger message is sent alone. A batch must fit in one WAL file on
    /// the target node.
    std::uint64_t batch_bytes = 512 << 10;
  };

  /// The references must outlive this object.
  DeadLetterForwarder(const Options& options, DamageDetector& damage, QueueTable& queues,
                      ShardTable& shards, MemoryBudget& memory, const LoopTime& clock, Logger& log);
  ~DeadLetterForwarder() override;

  /// Starts forwarding. Call once the catalog is loaded.
  void start(DeadLetterTransport& transport);

  /// Discards the forwarding state of the lane `id`, whose shard is no longer served here. The next
  /// leader resends the dead letters that are not settled.
  void restart(QueueId id);
  void on_tick();
  /// Sends pending dead letters. Call once per loop iteration, before ShardSettler::flush() writes
  /// message removals to the WAL.
  void end_iteration();
  /// Returns true if end_iteration() can make progress without waiting.
  bool has_pending_work() const {
    return transport_ != nullptr && (!run_queue_.empty() || !queues_.dead().empty());
  }

  void on_stored(std::uint64_t batch_id) override;
  void on_refused(std::uint64_t batch_id, const std::string& reason) override;
  void on_full(const v1::ShardConfirm& confirm) override;
  void on_lost(std::uint64_t batch_id) override;
  void on_reachable() override;

 private:
  using SourcePtr = std::shared_ptr<DeadLetterSource>;
  using TenantPtr = std::shared_ptr<DeadLetterTenant>;

  /// The arguments for advancing one scan (head or retry) of a source.
  struct Turn {
    Lane& lane;
    const SourcePtr& source;
    DeadLetterScan& scan;
    const bool is_retry;
    /// The number of the dead letter whose interrupted routing can be resumed, or 0.
    const std::uint64_t suspended;
  };
  /// Caches the outgoing header (with x-death) and the target queues of the last dead letter. The
  /// next message can usually reuse both.
  struct Rewritten {
    MessageBatchPtr batch;
    std::uint32_t header_number = 0;
    v1::DeadReason reason = v1::DEAD_REASON_UNSPECIFIED;
    std::int64_t time_ms = 0;
    std::string error{};
    bool forms_cycle = false;
    bool multiplies = false;
    std::string header{};
    std::string delayed_header{};  // if not empty, replaces `header` for the delayed targets
    std::vector<DeadLetterTarget> targets{};
    CatalogIndex min_catalog_index{};
  };

  const SourcePtr& source_of(const Lane& lane);
  void wake(const SourcePtr& source);
  void wake(const TenantPtr& tenant);
  bool may_run(const DeadLetterTenant& tenant) const;
  bool has_retries(DeadLetterSource& source);
  void take_turn(DeadLetterTenant& tenant);
  /// Forwards dead letters until a limit is reached. Returns kRetryLater if the scan needs another
  /// turn, and kDone if it waits for a confirm, a disk read or more dead letters.
  Step advance(const Turn& turn);
  std::optional<DeadLetters::Range> next_letters(const Turn& turn);
  /// Sends the first dead letter of `range` to its targets. Returns kRetryLater if the work budget
  /// or a send window ran out first. The next call then continues with the remaining targets.
  Step forward(const Turn& turn, const DeadLetters::Range& range, const MessageRun& run);
  /// Adds the x-death header and routes the message, storing the results in `rewritten_`. Returns
  /// kRetryLater if the work budget ran out.
  Step rewrite(const Turn& turn, const DeadLetters::Range& range, const MessageRun& run);
  /// Returns the queue that should receive dead letter `number` for `target`, or nullopt if the
  /// dead letter must wait. After a resize, returns the sealed partition until it refuses, because
  /// only that partition can recognize a resend of a dead letter that it has stored.
  std::optional<DeadLetterTarget> recipient(const Turn& turn, const DeadLetterTarget& target,
                                            std::uint64_t number);
  void drop_unroutable(const Turn& turn, const DeadLetters::Range& range);
  /// Counts one part of `attempt` as finished. Removes the dead letter once all targets have it.
  void end_part(Lane& lane, DeadLetterSource& source, DeadLetterAttempt& attempt);
  void remove(Lane& lane, DeadLetterSource& source, std::uint64_t number, Sequence sequence);
  void on_failed(const DeadLetterSender::Batch& batch, RetryPoints::Cause cause);
  void load(const Turn& turn, const DeadLetters::Range& range);
  void discard_unreadable(const Turn& turn, const DeadLetters::Range& range);

  DamageDetector& damage_;
  QueueTable& queues_;
  ShardTable& shards_;
  MemoryBudget& memory_;
  const LoopTime& clock_;
  Logger& log_;
  RoutingBudget budget_;
  DeadLetterSender sender_;
  DeadLetterTransport* transport_ = nullptr;
  std::map<QueueId, SourcePtr> sources_;
  std::map<std::string, TenantPtr> tenants_;
  std::deque<TenantPtr> run_queue_;
  Rewritten rewritten_;
};

}  // namespace segue::node
