#include "node/shards/host/deferred_requests.h"

#include <algorithm>
#include <cstddef>
#include <utility>

namespace segue::node {

namespace {

// A valid request has at most a queue name and two keys.
constexpr std::size_t kMaxDeferredRequestBytes = 1024;
constexpr std::size_t kMaxDeferredRequests = 16'384;

/// Returns the lanes whose uncommitted messages `browse` must see, with the end of those messages.
/// A search without bodies decides what to cancel, so it must find a job that was just published.
std::map<QueueId, Sequence> awaited_ends(const Queue& queue, const v1::Browse& browse) {
  std::map<QueueId, Sequence> ends;
  if (browse.skips_uncommitted() || !(queue.last_values || browse.omits_bodies())) return ends;
  const auto add = [&](const Lane& lane) {
    if (lane.awaits_commit()) ends[lane.messages.id()] = lane.messages.proposed().next_sequence;
  };
  queue.each_lane(add);
  if (queue.delay_lane != nullptr) add(*queue.delay_lane);
  return ends;
}

}  // namespace

bool DeferredRequests::must_wait(const Request& deferred) const {
  const Queue* const queue = queues_.find_queue(QueueId{deferred.request.queue_id()});
  if (queue == nullptr) return false;
  return queue->awaits_index() || std::ranges::any_of(deferred.ends, [this](const auto& end) {
           const Lane* const lane = queues_.find(end.first);
           return lane != nullptr && lane->awaits_commit() &&
                  lane->messages.window().end() < end.second;
         });
}

bool DeferredRequests::defer_if_needed(PeerId peer, const v1::QueueRequest& request) {
  if (!needs_index(request)) return false;
  const Queue* const queue = queues_.find_queue(QueueId{request.queue_id()});
  if (queue == nullptr || deferred_.size() == kMaxDeferredRequests ||
      request.ByteSizeLong() > kMaxDeferredRequestBytes)
    return false;
  Request deferred{peer, request, {}};
  if (request.has_browse()) deferred.ends = awaited_ends(*queue, request.browse());
  if (!must_wait(deferred)) return false;
  deferred_.push_back(std::move(deferred));
  return true;
}

void DeferredRequests::on_peer_lost(PeerId peer) {
  std::erase_if(deferred_, [peer](const Request& deferred) { return deferred.peer == peer; });
}

std::vector<DeferredRequests::Request> DeferredRequests::take_ready() {
  std::vector<Request> ready;
  for (Request& deferred : std::exchange(deferred_, {}))
    (must_wait(deferred) ? deferred_ : ready).push_back(std::move(deferred));
  return ready;
}

}  // namespace segue::node
