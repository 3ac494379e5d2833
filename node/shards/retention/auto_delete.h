#pragma once

#include <functional>
#include <map>

#include "common/base/ids.h"
#include "common/base/loop_time.h"
#include "common/process/logging.h"
#include "node/queues/queue_table.h"
#include "node/shards/retention/absence_clock.h"

namespace segue::node {

/// Deletes an auto-delete queue after its last consumer leaves. Asks the catalog to delete the
/// queue, and retries every second. If the consumer was lost because its router disconnected, first
/// waits 30 seconds for it to return. Reactor thread only.
class AutoDelete {
 public:
  using Request = std::function<void(QueueId)>;
  /// Limits the deletions that timers request in one loop iteration.
  static constexpr int kMaxDeletionsAtOnce = 256;

  /// The references must outlive this object.
  AutoDelete(QueueTable& queues, const LoopTime& clock, const AbsenceClock& absence, Logger& log,
             Request request)
      : queues_(queues),
        clock_(clock),
        absence_(absence),
        log_(log),
        request_(std::move(request)) {}

  /// Sets the callback that awaits_claim() asks whether a client may still claim its jobs.
  void set_claim_check(std::function<bool(const Queue&)> check) { claim_check_ = std::move(check); }
  /// Returns true if the queue must not be deleted automatically yet, because of such a claim.
  bool awaits_claim(const Queue& queue) const { return claim_check_ && claim_check_(queue); }
  /// Call after any consumer has left an auto-delete queue.
  void consumer_gone(Queue& queue, bool interrupted);
  /// Asks the catalog to delete the queue. The queue refuses new consumers from now on. Also works
  /// for queues that were not declared auto-delete.
  void request_deletion(Queue& queue, const char* reason);
  void on_tick();

 private:
  QueueTable& queues_;
  const LoopTime& clock_;
  const AbsenceClock& absence_;
  Logger& log_;
  Request request_;
  // Queues that lost a consumer when a router disconnected. Each is deleted at the given
  // time of `absence_` unless it has a consumer again.
  std::map<QueueId, TimePoint> grace_;
  std::map<QueueId, TimePoint> retry_at_;  // when to ask the catalog again to delete each queue
  std::function<bool(const Queue&)> claim_check_;
};

}  // namespace segue::node
