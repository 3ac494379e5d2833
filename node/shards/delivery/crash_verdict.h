#pragma once

#include <cstdint>
#include <utility>

#include "node/queues/consumer/unacked.h"
#include "node/queues/queue_table.h"
#include "node/shards/shard_settler.h"

namespace segue::node {

/// Requeues the deliveries of a consumer whose client may have crashed, so that only the message
/// that has caused the crash reaches the delivery limit. See docs/design/crashing-jobs.md. Reactor
/// thread only.
class CrashVerdict {
 public:
  /// Marks all `held` messages as suspects, and decides which of them is guilty, if any. Requires
  /// that `held` is not empty.
  CrashVerdict(QueueTable& queues, const Unacked& held, const v1::Crash& crash);

  /// Requeues or dead-letters the next messages. Call in the order of their delivery.
  void requeue(ShardSettler& settler, Lane& lane, NumberRange sequences);

 private:
  using Message = std::pair<QueueId, Sequence>;

  /// Returns true if this crash counts as evidence against the message.
  bool accuses(const Lane& lane, Sequence sequence) const;
  /// Returns how long the next message must wait if it is spared the delivery limit, or else 0.
  std::int64_t spare_for_ms(const Lane& lane, Sequence sequence);

  const std::uint64_t held_;
  std::uint64_t visited_ = 0;
  const Message oldest_;
  Message culprit_{};  // as the router has named it
  Message alone_{};    // the culprit, if it was the session's only delivery
  Message guilty_{};
};

}  // namespace segue::node
