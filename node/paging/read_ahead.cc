#include "node/paging/read_ahead.h"

#include <algorithm>
#include <iterator>
#include <utility>

namespace segue::node {

namespace {

constexpr std::uint64_t kMaxWindow = 8 << 20;
constexpr std::uint64_t kMinWindow = 64 << 10;
constexpr std::uint64_t kMaxLoad = 4 << 20;
constexpr std::uint64_t kMaxLoads = 32;
constexpr int kMaxDeferredVisits = 16;          // per loop iteration
constexpr std::uint32_t kMaxBackoffTicks = 64;  // between retries of a failed read

}  // namespace

std::uint64_t ReadAhead::window() const {
  // Divide a tenth of the memory limit among the queues that have messages in memory.
  const std::uint64_t queues = std::max<std::uint64_t>(1, queues_.in_memory().size());
  return std::clamp(memory_.limit() / 10 / queues, kMinWindow, kMaxWindow);
}

void ReadAhead::consider(HostedQueue& hosted) {
  const auto failed = failed_.find(hosted.queue.id());
  if (failed != failed_.end() && failed->second.ticks > 0) return;
  const std::uint64_t wanted = window();
  const auto plan = hosted.queue.plan_load(wanted);
  if (!plan) return;
  if (loads_ >= kMaxLoads) {
    waiting_.push_back(hosted.queue.id());
    return;
  }
  const bool low_memory = memory_.above_block_mark();
  if (low_memory && !may_read_on_low_memory(hosted)) {
    deferred_.insert(hosted.queue.id());
    return;
  }
  hosted.queue.begin_load();
  ++loads_;
  queues_.note_memory(hosted);
  const std::uint64_t bytes =
      low_memory ? kMinWindow : std::clamp(wanted / 2, kMinWindow, kMaxLoad);
  disk_.load(hosted.queue.id(), plan->from, plan->through, bytes,
             [this, id = hosted.queue.id(), plan = *plan](Result<storage::LoadedMessages> result) {
               finished(id, plan, result);
             });
}

// With a full disk nothing can spill, so only consuming frees memory. That may require reading the
// head of a queue from disk.
bool ReadAhead::may_read_on_low_memory(const HostedQueue& hosted) const {
  return loads_ == 0 && hosted.queue.plan_load(1).has_value();
}

void ReadAhead::finished(QueueId id, const Queue::LoadPlan& plan,
                         const Result<storage::LoadedMessages>& result) {
  --loads_;
  for (const QueueId waiting : std::exchange(waiting_, {})) {
    if (HostedQueue* hosted = queues_.find(waiting)) consider(*hosted);
  }
  HostedQueue* hosted = queues_.find(id);
  if (hosted == nullptr) {
    failed_.erase(id);
    return;
  }
  if (!result) {
    hosted->queue.fail_load();
    log_.error("queue_read_failed", {{"queue", hosted->queue.display_name()},
                                     {"from", plan.from},
                                     {"reason", result.status()}});
    Failed& failed = failed_[id];
    failed.ticks = std::min(kMaxBackoffTicks, 1u << std::min(failed.times++, 31u));
    return;
  }
  failed_.erase(id);
  const auto lost = hosted->queue.finish_load(plan, memory_.tracked(*result));
  if (!lost.empty()) discard_unreadable(*hosted, lost, result->not_quarantined);
  queues_.wake(*hosted);
  if (hosted->has_takers()) consider(*hosted);
}

void ReadAhead::discard_unreadable(HostedQueue& hosted, const std::vector<NumberRange>& lost,
                                   const std::vector<Sequence>& not_quarantined) {
  RangeSet removed;
  for (const NumberRange& range : lost) removed.add(range);
  const std::uint64_t messages = removed.count();
  for (const Sequence sequence : not_quarantined) removed.remove({sequence.value, sequence.value});
  log_.error("messages_lost", {{"queue", hosted.queue.name()},
                               {"queue_id", hosted.queue.id()},
                               {"messages", messages},
                               {"from", lost.front().first},
                               {"through", lost.back().last},
                               {"removed", removed.count()}});
  Shard& shard = shards_.of(hosted);
  for (const auto& [first, last] : removed.ranges()) {
    shard.depart(hosted, {first, last}, Departure::kDamaged);
  }
}

void ReadAhead::end_turn() {
  if (deferred_.empty()) return;
  if (memory_.above_block_mark()) return resume_one();
  for (const QueueId id : std::exchange(deferred_, {})) {
    HostedQueue* hosted = queues_.find(id);
    if (hosted != nullptr && hosted->has_takers()) consider(*hosted);
  }
}

void ReadAhead::resume_one() {
  for (int visits = 0; visits < kMaxDeferredVisits && loads_ == 0 && !deferred_.empty(); ++visits) {
    auto next = deferred_.upper_bound(last_visited_);
    if (next == deferred_.end()) next = deferred_.begin();
    last_visited_ = *next;
    HostedQueue* hosted = queues_.find(last_visited_);
    deferred_.erase(next);
    if (hosted != nullptr && hosted->has_takers()) consider(*hosted);
  }
}

void ReadAhead::on_tick() {
  for (auto at = failed_.begin(); at != failed_.end();) {
    const QueueId id = at->first;
    Failed& failed = at->second;
    HostedQueue* hosted = queues_.find(id);
    at = hosted == nullptr ? failed_.erase(at) : std::next(at);
    if (hosted == nullptr || failed.ticks == 0 || --failed.ticks > 0) continue;
    if (hosted->has_takers()) consider(*hosted);
  }
}

}  // namespace segue::node
