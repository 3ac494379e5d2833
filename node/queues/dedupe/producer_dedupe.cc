#include "node/queues/dedupe/producer_dedupe.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "common/names/fence_key.h"
#include "node/base/status_error.h"

namespace segue::node {

const ProducerDedupe::Entry* ProducerDedupe::find(std::string_view producer) const {
  const auto at = by_producer_.find(producer);
  return at == by_producer_.end() ? nullptr : &*at->second;
}

Status ProducerDedupe::check_epoch(std::string_view producer, std::uint64_t epoch) const {
  if (is_fenced(producer)) {
    for (const std::string_view name : fence_names(producer)) {
      const Entry* const fence = find(name);
      if (fence != nullptr && epoch < fence->epoch) return connection_outdated();
    }
  }
  const Entry* entry = find(producer);
  if (entry == nullptr || epoch >= entry->epoch) return {};
  return Status(Code::kStaleEpoch,
                fmt::format("publish from producer epoch {} refused: newer epoch {} has "
                            "replaced it and resends its unconfirmed messages",
                            epoch, entry->epoch));
}

bool ProducerDedupe::all_fresh(std::string_view producer, std::uint64_t settled_below,
                               NumberRange seqs) const {
  if (seqs.first < settled_below) return false;
  const Entry* entry = find(producer);
  if (entry == nullptr) return true;
  if (seqs.first < entry->settled_below) return false;
  NumberRange near;
  for (const RangeSet* set : {&entry->enqueued, &entry->in_flight}) {
    if (set->empty() || set->highest() < seqs.first) continue;
    if (set->find_from(seqs.first, &near) && near.first <= seqs.last) return false;
  }
  return true;
}

void ProducerDedupe::find_fresh(std::string_view producer, std::uint64_t settled_below,
                                const std::vector<std::uint64_t>& seqs,
                                std::vector<std::uint32_t>& fresh) const {
  const Entry* entry = find(producer);
  for (std::size_t i = 0; i < seqs.size(); ++i) {
    const std::uint64_t seq = seqs[i];
    const bool known =
        seq < settled_below ||
        (entry != nullptr && (seq < entry->settled_below || entry->enqueued.contains(seq) ||
                              entry->in_flight.contains(seq)));
    if (!known) fresh.push_back(static_cast<std::uint32_t>(i));
  }
}

ProducerDedupe::Entry& ProducerDedupe::touch(std::string_view producer) {
  const auto at = by_producer_.find(producer);
  Entries& entries = table_of(producer_kind(producer)).entries;
  if (at != by_producer_.end()) {
    entries.splice(entries.end(), entries, at->second);
    return entries.back();
  }
  entries.emplace_back();
  entries.back().producer = std::string(producer);
  by_producer_.emplace(entries.back().producer, std::prev(entries.end()));
  return entries.back();
}

void ProducerDedupe::propose(std::string_view producer, std::uint64_t epoch,
                             const std::vector<NumberRange>& seqs) {
  const auto at = by_producer_.find(producer);
  Entry& entry = at != by_producer_.end() ? *at->second : touch(producer);
  entry.epoch = std::max(entry.epoch, epoch);
  for (const NumberRange& range : seqs) entry.in_flight.add(range);
  if (is_fenced(producer)) propose(raised_fence_name(producer), epoch, {});
}

void ProducerDedupe::forget_proposed() {
  for (Table& table : tables_) {
    for (Entry& entry : table.entries) {
      if (entry.in_flight.empty()) continue;
      std::erase_if(entry.refusals,
                    [&](const auto& refusal) { return entry.in_flight.contains(refusal.first); });
      entry.in_flight = {};
    }
  }
}

void ProducerDedupe::apply(std::string_view producer, std::uint64_t epoch,
                           std::uint64_t settled_below, const std::vector<NumberRange>& seqs,
                           std::int64_t time_ms) {
  Entry& entry = touch(producer);
  entry.epoch = std::max(entry.epoch, epoch);
  entry.applied_epoch = std::max(entry.applied_epoch, epoch);
  entry.settled_below = std::max(entry.settled_below, settled_below);
  entry.last_time_ms = time_ms;
  for (const NumberRange& range : seqs) {
    if (!entry.in_flight.empty()) entry.in_flight.remove(range);
    if (range.last >= entry.settled_below) {
      entry.enqueued.add({std::max(range.first, entry.settled_below), range.last});
    }
  }
  entry.enqueued.remove_below(entry.settled_below);
  entry.refusals.erase(entry.refusals.begin(),
                       entry.refusals.lower_bound({entry.settled_below, QueueId{0}}));
  recount(entry);
  last_applied_ms_ = time_ms;
  if (!is_fenced(producer)) return;
  apply(raised_fence_name(producer), epoch, 0, {}, time_ms);
  newest_fence_epoch_ = std::max(newest_fence_epoch_, epoch);
}

void ProducerDedupe::note_resend(std::string_view producer, std::int64_t time_ms) {
  const Entry* const entry = find(producer);
  if (entry != nullptr && entry->last_time_ms != 0) touch(producer).last_time_ms = time_ms;
}

void ProducerDedupe::add_refusal(std::string_view producer, std::uint64_t seq, QueueId queue) {
  touch(producer).refusals.emplace(seq, queue);
}

std::vector<QueueId> ProducerDedupe::refusals(std::string_view producer, std::uint64_t seq) const {
  std::vector<QueueId> queues;
  if (const Entry* entry = find(producer)) {
    for (auto at = entry->refusals.lower_bound({seq, QueueId{0}});
         at != entry->refusals.end() && at->first == seq; ++at)
      queues.push_back(at->second);
  }
  return queues;
}

void ProducerDedupe::recount(Entry& entry) {
  // The heap memory of one container element. Two more cover the entry's list and index nodes.
  constexpr std::uint64_t kElementBytes = 64;
  const std::uint64_t elements = 2 + entry.enqueued.ranges().size() + entry.refusals.size();
  Table& table = table_of(producer_kind(entry.producer));
  table.bytes -= entry.bytes;
  entry.bytes = sizeof(Entry) + entry.producer.size() + elements * kElementBytes;
  table.bytes += entry.bytes;
}

void ProducerDedupe::forget_idle(ProducerKind kind, std::int64_t now_ms, std::int64_t idle_ms,
                                 std::size_t& budget) {
  for (Table& table = table_of(kind); budget > 0 && !table.entries.empty(); --budget) {
    const Entry& oldest = table.entries.front();
    // If the clock was set back, a timestamp in the future must not keep the table full.
    const bool recent =
        oldest.last_time_ms > now_ms - idle_ms && oldest.last_time_ms < now_ms + idle_ms;
    if (recent || !oldest.in_flight.empty()) return;
    table.bytes -= oldest.bytes;
    by_producer_.erase(oldest.producer);
    table.entries.pop_front();
  }
}

void ProducerDedupe::save(v1::ShardState& state) const {
  for (const Table& table : tables_) save(table.entries, state);
}

void ProducerDedupe::save(const Entries& entries, v1::ShardState& state) {
  for (const Entry& entry : entries) {
    if (entry.last_time_ms == 0) continue;  // no publish by this producer has committed
    v1::ProducerState& producer = *state.add_producers();
    producer.set_producer_id(entry.producer);
    producer.set_epoch(entry.applied_epoch);
    producer.set_settled_below(entry.settled_below);
    producer.set_last_time_ms(entry.last_time_ms);
    write_ranges(entry.enqueued.ranges(), producer.mutable_enqueued());
    for (const auto& [seq, queue] : entry.refusals) {
      if (!entry.enqueued.contains(seq)) continue;  // the publish has not committed
      v1::PartialRefusal& refusal = *producer.add_refusals();
      refusal.set_seq(seq);
      refusal.set_queue_id(queue.value);
    }
  }
}

void ProducerDedupe::restore(const v1::ShardState& state) {
  for (const v1::ProducerState& producer : state.producers()) {
    Entry& entry = touch(producer.producer_id());
    entry.epoch = entry.applied_epoch = producer.epoch();
    if (entry.producer.starts_with(kFencePrefix))
      newest_fence_epoch_ = std::max(newest_fence_epoch_, entry.epoch);
    entry.settled_below = producer.settled_below();
    entry.last_time_ms = producer.last_time_ms();
    for (const v1::Range& range : producer.enqueued()) {
      entry.enqueued.add({range.first(), range.last()});
    }
    for (const v1::PartialRefusal& refusal : producer.refusals()) {
      entry.refusals.emplace(refusal.seq(), QueueId{refusal.queue_id()});
    }
    recount(entry);
  }
}

}  // namespace segue::node
