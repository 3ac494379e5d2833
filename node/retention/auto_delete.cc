#include "node/retention/auto_delete.h"

#include <chrono>
#include <iterator>
#include <vector>

namespace segue::node {

namespace {

constexpr Duration kGrace = std::chrono::seconds(30);
constexpr Duration kDeleteRetryDelay = std::chrono::seconds(1);

}  // namespace

void AutoDelete::consumer_gone(HostedQueue& hosted, bool interrupted) {
  if (interrupted) {
    grace_[hosted.messages.id()] = absence_.now() + kGrace;
    return;
  }
  const bool consumer_may_return = absence_.stopped() && grace_.contains(hosted.messages.id());
  if (hosted.has_consumers() || consumer_may_return) return;
  request_deletion(hosted, "its last consumer left");
}

void AutoDelete::request_deletion(HostedQueue& hosted, const char* reason) {
  log_.audit("queue_auto_deleted",
             {{"queue", hosted.name},
              {"queue_id", hosted.messages.id()},
              {"messages", hosted.ready() + hosted.unacked() + hosted.delayed()},
              {"reason", reason}});
  grace_.erase(hosted.messages.id());
  hosted.deleting = true;
  retry_at_[hosted.messages.id()] = clock_.now + kDeleteRetryDelay;
  if (request_) request_(hosted.messages.id());
}

void AutoDelete::on_tick() {
  std::vector<QueueId> expired;
  for (const auto& [queue, until] : grace_) {
    if (absence_.now() >= until) expired.push_back(queue);
    if (std::ssize(expired) == kMaxDeletionsAtOnce) break;
  }
  for (const QueueId queue : expired) {
    grace_.erase(queue);
    HostedQueue* hosted = queues_.find_queue(queue);
    if (hosted == nullptr || hosted->has_consumers()) continue;
    request_deletion(*hosted, "no consumer returned after a router or node failure");
  }
  int retries = 0;
  for (auto at = retry_at_.begin(); at != retry_at_.end() && retries < kMaxDeletionsAtOnce;) {
    if (queues_.find_queue(at->first) == nullptr) {
      at = retry_at_.erase(at);
      continue;
    }
    if (clock_.now >= at->second) {
      ++retries;
      at->second = clock_.now + kDeleteRetryDelay;
      if (request_) request_(at->first);
    }
    ++at;
  }
}

}  // namespace segue::node
