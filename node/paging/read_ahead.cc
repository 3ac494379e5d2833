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
constexpr int kScarceLooks = 16;          // in a turn, at queues that are held back
constexpr std::uint32_t kMostTicks = 64;  // between two tries of what fails

}  // namespace

std::uint64_t ReadAhead::window() const {
  // A tenth of the memory for all queues that have messages in it.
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
  const bool scarce = memory_.above_block_mark();
  if (scarce && !may_go_on(hosted)) {
    held_back_.insert(hosted.queue.id());
    return;
  }
  hosted.queue.begin_load();
  ++loads_;
  queues_.note_memory(hosted);
  const std::uint64_t bytes = scarce ? kMinWindow : std::clamp(wanted / 2, kMinWindow, kMaxLoad);
  disk_.load(hosted.queue.id(), plan->from, plan->through, bytes,
             [this, id = hosted.queue.id(), plan = *plan](Result<storage::LoadedMessages> result) {
               finished(id, plan, result);
             });
}

// A full disk takes nothing out of memory: then there is room only when messages are consumed,
// whose beginning may be on the disk.
bool ReadAhead::may_go_on(const HostedQueue& hosted) const {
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
    failed.ticks = std::min(kMostTicks, 1u << std::min(failed.times++, 31u));
    return;
  }
  failed_.erase(id);
  const auto lost = hosted->queue.finish_load(plan, memory_.tracked(*result));
  if (!lost.empty()) give_up(*hosted, lost, result->not_set_aside);
  queues_.wake(*hosted);
  if (hosted->has_takers()) consider(*hosted);
}

void ReadAhead::give_up(HostedQueue& hosted, const std::vector<NumberRange>& lost,
                        const std::vector<Sequence>& not_set_aside) {
  RangeSet gone;
  for (const NumberRange& range : lost) gone.add(range);
  const std::uint64_t messages = gone.count();
  for (const Sequence sequence : not_set_aside) gone.remove({sequence.value, sequence.value});
  log_.error("messages_lost", {{"queue", hosted.queue.name()},
                               {"queue_id", hosted.queue.id()},
                               {"messages", messages},
                               {"from", lost.front().first},
                               {"through", lost.back().last},
                               {"taken_out", gone.count()}});
  Shard& shard = shards_.of(hosted);
  for (const auto& [first, last] : gone.ranges()) {
    shard.depart(hosted, {first, last}, Departure::kDamaged);
  }
}

void ReadAhead::end_turn() {
  if (held_back_.empty()) return;
  if (memory_.above_block_mark()) return end_scarce_turn();
  for (const QueueId id : std::exchange(held_back_, {})) {
    HostedQueue* hosted = queues_.find(id);
    if (hosted != nullptr && hosted->has_takers()) consider(*hosted);
  }
}

void ReadAhead::end_scarce_turn() {
  for (int looks = 0; looks < kScarceLooks && loads_ == 0 && !held_back_.empty(); ++looks) {
    auto next = held_back_.upper_bound(looked_at_);
    if (next == held_back_.end()) next = held_back_.begin();
    looked_at_ = *next;
    HostedQueue* hosted = queues_.find(looked_at_);
    held_back_.erase(next);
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
