#include "node/queues/queue_table.h"

#include <fmt/format.h>

#include <algorithm>

#include "common/base/check.h"

namespace segue::node {

Lane& QueueTable::find_or_add(QueueId id, ShardId shard) {
  if (Lane* lane = find_any(id)) return *lane;
  if (priority_of_lane(id) > 0)
    return *(lanes_[id] = std::make_unique<Lane>(id, shard, undefined_));
  return *(queues_[id] = std::make_unique<Queue>(id, shard, undefined_));
}

void QueueTable::hide(Lane& lane) {
  if (std::exchange(lane.hidden, true)) return;
  tracer_.on_lane_left(lane);
  lane.last_values.reset();
  lane.attach_totals(hidden_, 0);
  dead_.remove(lane);
  head_timers_.remove(lane);
  sweep_timers_.remove(lane);
  delays_.remove(lane);
  backoff_timers_.remove(lane);
  if (Queue* queue = lane.as_queue()) {
    ready_.remove(*queue);
    over_length_.remove(*queue);
    ++hidden_queues_;
  }
}

void QueueTable::unhide(Lane& lane) {
  SEGUE_CHECK(lane.hidden);
  lane.hidden = false;
  lane.attach_totals(undefined_, 0);
  if (lane.as_queue() != nullptr) --hidden_queues_;
}

void QueueTable::erase(Lane& lane) {
  hide(lane);
  in_memory_.remove(lane);
  if (lane.messages.in_backoff() > 0) discarded_backoffs_.push_back(lane.messages.take_backoffs());
  if (Queue* queue = lane.as_queue()) {
    --hidden_queues_;
    hidden_.position_bytes -= queue->positions->memory_bytes;
    dedupes_.remove(*queue);
    for (Lane* child : queue->lanes) child->parent = nullptr;
    if (queue->delay_lane != nullptr) queue->delay_lane->parent = nullptr;
    queues_.erase(lane.messages.id());
    return;
  }
  if (lane.parent != nullptr) {
    std::erase(lane.parent->lanes, &lane);
    if (lane.parent->delay_lane == &lane) lane.parent->delay_lane = nullptr;
  }
  lanes_.erase(lane.messages.id());
}

void QueueTable::attach(Queue& queue, Lane& lane) {
  if (lane.parent == &queue) return;
  SEGUE_CHECK(lane.parent == nullptr && queue_of_lane(lane.messages.id()) == queue.messages.id());
  lane.parent = &queue;
  if (lane.schedule) {
    queue.delay_lane = &lane;
    return;
  }
  const auto lower = [&](const Lane* other) { return other->messages.id() < lane.messages.id(); };
  queue.lanes.insert(std::find_if(queue.lanes.begin(), queue.lanes.end(), lower), &lane);
}

void QueueTable::make_index(Queue& queue, const MemoryShares& shares) {
  queue.last_values = std::make_unique<LastValueIndex>(queue.messages.totals(), key_bytes_, shares);
  note_index_work(queue);
}

std::uint32_t QueueTable::count_out_of_keys(const MemoryShares& shares) const {
  return static_cast<std::uint32_t>(std::ranges::count_if(vhosts_, [&](const auto& vhost) {
    const QueueTotals& totals = vhost.second;
    return totals.key_bytes > 0 && LastValueIndex::is_full(totals, key_bytes_, shares);
  }));
}

QueueTotals QueueTable::totals() const {
  QueueTotals sum = undefined_;
  sum.position_bytes += hidden_.position_bytes;
  for (const auto& [vhost, totals] : vhosts_) {
    sum.queues += totals.queues;
    sum.ready += totals.ready;
    sum.unacked += totals.unacked;
    sum.position_bytes += totals.position_bytes;
  }
  return sum;
}

std::vector<Queue*> QueueTable::scan(std::size_t& cursor, std::size_t count) const {
  std::vector<Queue*> found;
  for (std::size_t i = 0; i < std::min(queues_.bucket_count(), 4 * count) && found.size() < count;
       ++i) {
    cursor = (cursor + 1) % queues_.bucket_count();
    for (auto at = queues_.begin(cursor); at != queues_.end(cursor); ++at) {
      if (!at->second->hidden) found.push_back(at->second.get());
    }
  }
  return found;
}

QueueTotals& QueueTable::totals_of(const std::string& vhost) {
  const auto found = vhosts_.find(vhost);
  if (found != vhosts_.end()) return found->second;
  // Drop virtual hosts without queues here, so that the map stays small.
  std::erase_if(vhosts_, [](const auto& known) { return known.second.queues == 0; });
  auto& [name, totals] = *vhosts_.try_emplace(vhost).first;
  totals.vhost = name;
  return totals;
}

QueueTotals* QueueTable::find_totals(std::string_view vhost) {
  const auto found = vhosts_.find(vhost);
  return found == vhosts_.end() ? nullptr : &found->second;
}

std::size_t QueueTable::measure_overhead(const storage::MessageStore& disk) {
  constexpr std::size_t kBlocksPerVisit = 8;
  for (auto& [vhost, totals] : vhosts_) {
    totals.overhead_bytes = totals.key_bytes;
    totals.file_bytes = 0;
  }
  std::size_t visits = 0;
  for (Lane* lane : all_lanes()) {
    const MessageWindow& window = lane->messages.window();
    ++visits;
    lane->files_counted = false;
    // One batch can fill thousands of further lanes, so they count before their files exist.
    const bool is_further = lane->as_queue() == nullptr;
    if (is_further && lane->defined && lane->awaits_commit()) lane->count_files();
    if (!lane->defined || window.applied_through() == Sequence{0}) continue;
    visits += window.messages().block_count() / kBlocksPerVisit;
    std::uint64_t& bytes = lane->messages.totals().overhead_bytes;
    const std::uint64_t unstored = window.unstored_overhead();
    bytes += unstored;
    if (is_further && unstored > 0) lane->count_files();
    if (!window.has_ever_stored()) continue;
    const storage::StoredQueue stored = disk.stored(lane->messages.id());
    if (stored.messages == 0) continue;
    bytes += stored.overhead_bytes;
    lane->count_files();
    // A queue's own thresholds can turn garbage collection off, so its garbage counts too. So does
    // that of fair lanes and priorities, which multiply the garbage that the thresholds tolerate.
    if (!lane->queue_settings().gc->empty() || (is_further && !lane->schedule)) {
      bytes += stored.disk_bytes -
               std::min(stored.disk_bytes, stored.body_bytes + stored.overhead_bytes);
    }
  }
  for (const Queue* queue : dedupes_) {
    if (!queue->defined) continue;
    queue->messages.totals().overhead_bytes += queue->dedupe->entries() * DedupeWindow::kEntryBytes;
  }
  return visits;
}

Status QueueTable::check_totals(const storage::MessageStore& disk) const {
  std::map<const QueueTotals*, QueueTotals> sums{{&undefined_, {}}, {&hidden_, {}}};
  for (const auto& [vhost, totals] : vhosts_) sums[&totals] = {};
  for (const Lane* lane : all_lanes()) {
    const LaneMessages& messages = lane->messages;
    QueueTotals& sum = sums.at(&messages.totals());
    ++sum.queues;
    if (!lane->schedule) sum.ready += messages.ready();
    sum.unacked += messages.unacked();
    if (lane->defined)
      sum.body_bytes += messages.window().unstored_bytes() + disk.stored(messages.id()).body_bytes;
  }
  for (const auto& [cached, sum] : sums) {
    const bool counts_bytes = cached != &undefined_ && cached != &hidden_;
    if (cached->queues == sum.queues && cached->ready == sum.ready &&
        cached->unacked == sum.unacked && (!counts_bytes || cached->body_bytes == sum.body_bytes))
      continue;
    const auto describe = [](const QueueTotals& totals) {
      return fmt::format("{} lanes, {} ready, {} unacknowledged, {} bytes", totals.queues,
                         totals.ready, totals.unacked, totals.body_bytes);
    };
    return Status(Code::kInternalError,
                  fmt::format("totals of virtual host '{}': {}; recounted {}", cached->vhost,
                              describe(*cached), describe(sum)));
  }
  return {};
}

std::vector<Lane*> QueueTable::all_lanes() const {
  std::vector<Lane*> all;
  for (const auto& [id, queue] : queues_) all.push_back(queue.get());
  for (const auto& [id, lane] : lanes_) all.push_back(lane.get());
  return all;
}

void QueueTable::note_expiring(Lane& lane, std::int64_t due_ms) {
  if (lane.hidden || !lane.messages.expiry().may_expire()) return;
  head_timers_.fire_by(lane, due_ms);
  sweep_timers_.fire_by(lane, due_ms);
}

void QueueTable::note_new_head(Lane& lane) {
  const LaneMessages& messages = lane.messages;
  if (!messages.expiry().has_message_ttl() || messages.ready() == 0) return;
  const auto run =
      messages.window().messages().first_run(messages.cursor(), messages.window().end());
  if (run) head_timers_.fire_by(lane, messages.expiry().due_ms(*run));
}

void QueueTable::note_length(Lane& lane) {
  if (lane.hidden) return;
  if (lane.parent != nullptr && lane.parent->is_over_length()) over_length_.add(*lane.parent);
}

void QueueTable::note_index_work(Lane& lane) {
  if (lane.last_values && !std::exchange(lane.last_values->is_scheduled, true))
    index_work_.push_back(lane.messages.id());
}

void QueueTable::note_ready(Lane& lane, std::int64_t due_ms) {
  note_expiring(lane, due_ms);
  note_length(lane);
  wake(lane);
}

}  // namespace segue::node
