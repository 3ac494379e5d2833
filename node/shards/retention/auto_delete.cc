#include "node/shards/retention/auto_delete.h"

#include <chrono>
#include <iterator>
#include <vector>

namespace segue::node {

namespace {

constexpr Duration kGrace = std::chrono::seconds(30);
constexpr Duration kDeleteRetryDelay = std::chrono::seconds(1);

}  // namespace

void AutoDelete::consumer_gone(Queue& queue, bool interrupted) {
  if (interrupted) {
    grace_[queue.messages.id()] = absence_.now() + kGrace;
    return;
  }
  const bool consumer_may_return = absence_.stopped() && grace_.contains(queue.messages.id());
  if (queue.has_consumers() || consumer_may_return) return;
  if (awaits_claim(queue)) {
    grace_.try_emplace(queue.messages.id(), absence_.now());
    return;
  }
  request_deletion(queue, "its last consumer left");
}

void AutoDelete::request_deletion(Queue& queue, const char* reason) {
  log_.audit("queue_auto_deleted", {{"queue", queue.name},
                                    {"queue_id", queue.messages.id()},
                                    {"messages", queue.ready() + queue.unacked() + queue.delayed()},
                                    {"reason", reason}});
  grace_.erase(queue.messages.id());
  queue.deleting = true;
  retry_at_[queue.messages.id()] = clock_.now + kDeleteRetryDelay;
  if (request_) request_(queue.messages.id());
}

void AutoDelete::on_tick() {
  std::vector<QueueId> expired;
  for (const auto& [queue_id, until] : grace_) {
    if (absence_.now() < until) continue;
    const Queue* const queue = queues_.find_queue(queue_id);
    if (queue == nullptr || !awaits_claim(*queue)) expired.push_back(queue_id);
    if (std::ssize(expired) == kMaxDeletionsAtOnce) break;
  }
  for (const QueueId queue_id : expired) {
    grace_.erase(queue_id);
    Queue* queue = queues_.find_queue(queue_id);
    if (queue == nullptr || queue->has_consumers()) continue;
    request_deletion(*queue, "no consumer returned after a router or node failure");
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
