#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "common/base/loop_time.h"
#include "common/process/logging.h"
#include "node/base/memory_budget.h"
#include "node/shards/dead_letter/dead_letter_source.h"
#include "node/shards/dead_letter/dead_letter_transport.h"

namespace segue::node {

/// Collects dead letters in one batch per target queue, sends the batches, and limits the bytes
/// that are unconfirmed. Reactor thread only.
class DeadLetterSender {
 public:
  /// Dead letters from one source queue to one target queue.
  struct Batch {
    std::shared_ptr<DeadLetterSource> source;
    DeadLetterScan* scan = nullptr;  // a member of `source`
    DeadLetterTarget target;
    std::vector<std::shared_ptr<DeadLetterAttempt>> letters;
    std::uint64_t bytes = 0;
    TimePoint sent_at{};
    bool overdue = false;
  };

  /// A message larger than `batch_bytes` is sent alone. The references must outlive this object.
  DeadLetterSender(std::uint64_t batch_bytes, RoutingBudget& budget, const MemoryBudget& memory,
                   const LoopTime& clock, Logger& log)
      : batch_bytes_(batch_bytes), budget_(budget), memory_(memory), clock_(clock), log_(log) {}

  /// Must be called before anything is sent.
  void start(DeadLetterTransport& transport) { transport_ = &transport; }

  /// Returns true if the shard is connected, has no overdue batches and is not in a backoff.
  bool available(ShardId shard);
  /// Returns true if the virtual host's send window has room. If not, a reply will free some.
  bool has_room(const DeadLetterTenant& tenant) const;
  /// Adds the scan's current dead letter to the batch for `target`, whose shard must be available.
  /// Call flush() before adding a lower dead-letter number, or switching to another scan.
  void add(const std::shared_ptr<DeadLetterSource>& source, DeadLetterScan& scan,
           const DeadLetterTarget& target, std::string_view header, const SharedBytes& body,
           CatalogIndex min_catalog_index);
  void flush();

  /// Stops tracking a batch whose result is known. Returns nullopt for an unknown id.
  std::optional<Batch> take(std::uint64_t batch_id);
  /// These functions record a shard's answer to a batch.
  void on_stored(ShardId shard) { flows_[shard].backoff = kMinForwardBackoff; }
  void on_refused(ShardId shard, const std::string& reason);
  /// Ends the backoff, because the target node forgets its earlier refusals when the link fails.
  void on_lost(ShardId shard) { flows_[shard].refusing = false; }
  /// Marks batches that are unanswered after a second as overdue. Their shards become unavailable,
  /// and their bytes leave the send windows, so that other targets can proceed. Call on every tick.
  void find_overdue();

 private:
  /// Flow-control state of a target shard.
  struct ShardFlow {
    std::uint32_t batches = 0;  // unanswered
    std::uint32_t overdue = 0;
    bool refusing = false;
    TimePoint retry_at{};
    Duration backoff{};
  };
  /// A batch under construction.
  struct Part {
    Batch batch;
    MessageBatchBuilder messages;
    CatalogIndex min_catalog_index;
  };

  void send(Part& part);

  const std::uint64_t batch_bytes_;
  RoutingBudget& budget_;
  const MemoryBudget& memory_;
  const LoopTime& clock_;
  Logger& log_;
  DeadLetterTransport* transport_ = nullptr;
  std::map<ShardId, ShardFlow> flows_;
  std::map<DeadLetterTarget::Stream, Part> parts_;
  std::map<std::uint64_t, Batch> batches_;  // by id, which is the order of sending
  std::uint64_t last_batch_ = 0;
  std::uint64_t bytes_ = 0;  // the total size of `parts_` and `batches_`
};

}  // namespace segue::node
