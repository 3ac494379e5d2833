#pragma once

#include <functional>
#include <map>

#include "common/base/ids.h"
#include "common/base/loop_time.h"
#include "node/queue/queue_table.h"

namespace segue::node {

/// Deletes auto-delete queues after their last consumer leaves, repeating the catalog request every
/// second until it succeeds. If a router's link failed, its consumers first get a grace period to
/// reconnect. Reactor thread only.
class AutoDelete {
 public:
  using Request = std::function<void(QueueId)>;

  /// The references must outlive this object.
  AutoDelete(QueueTable& queues, const LoopTime& clock, Request request)
      : queues_(queues), clock_(clock), request_(std::move(request)) {}

  void last_consumer_gone(HostedQueue& hosted, bool peer_lost);
  /// Asks the catalog to delete the queue, which need not be auto-delete. The queue refuses new
  /// consumers from now on.
  void request_deletion(HostedQueue& hosted);
  void on_tick();

 private:
  QueueTable& queues_;
  const LoopTime& clock_;
  Request request_;
  std::map<QueueId, TimePoint> grace_;     // deadline for consumers to reconnect
  std::map<QueueId, TimePoint> retry_at_;  // when to repeat each deletion request
};

}  // namespace segue::node
