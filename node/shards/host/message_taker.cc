#include "node/shards/host/message_taker.h"

#include <algorithm>
#include <chrono>
#include <utility>

#include "common/base/ranges_within.h"
#include "common/proto_helpers/message_state.h"

namespace segue::node {

namespace {

/// A backoff with this end is the first to elapse. 0 would remove it without making its messages
/// ready.
constexpr std::int64_t kElapsedBackoffMs = 1;

}  // namespace

void MessageTaker::on_request(PeerId peer, std::uint64_t request_id, Queue& queue,
                              const v1::TakeMessages& wanted) {
  DeferredQueueReply answer{peer, {}};
  answer.reply.set_request_id(request_id);
  v1::TakeMessagesOk& result = *answer.reply.mutable_take_messages();
  Shard& shard = shards_.of(queue);
  Lane* const lane = queues_.find(QueueId{wanted.lane()});
  result.set_is_outdated(wanted.generation() != shard.transient_id);
  if (result.is_outdated() || lane == nullptr || lane->parent != &queue)
    return shard.leader.send(std::move(answer));

  std::erase_if(reservations_, [&](const auto& entry) {
    return entry.second.until_ms <= clock_.wall_ms ||
           (entry.first.first == lane->messages.id() &&
            entry.second.generation != shard.transient_id);
  });
  release(*lane, wanted.reservation());
  RangeSet sequences;
  for (const v1::Range& positions : wanted.positions())
    sequences.add(
        {positions.first() & kBrowseSequenceMask, positions.last() & kBrowseSequenceMask});
  const bool retries = wanted.action() == v1::TakeMessages::ACTION_RETRY;
  const RangeSet taken = retries          ? retry(*lane, sequences, result)
                         : lane->schedule ? take_delayed(*lane, sequences, wanted)
                                          : take(*lane, sequences, wanted, result);
  write_ranges(taken.ranges(), result.mutable_taken());
  if (!lane->schedule) {
    // Make the released messages ready before the reply, and set the timer for the reserved ones.
    std::size_t budget = 2 * kMaxTakenMessages;
    shard.settler.end_backoff(*lane, budget);
    queues_.note_new_head(*lane);
    queues_.note_memory(*lane);
  }
  if (wanted.action() == v1::TakeMessages::ACTION_RESERVE)
    return shard.leader.send(std::move(answer));
  shard.settler.reply_after_removals(std::move(answer),
                                     queue.messages.durability() == QueueDurability::kSync);
}

RangeSet MessageTaker::take(Lane& lane, RangeSet sequences, const v1::TakeMessages& wanted,
                            v1::TakeMessagesOk& result) {
  Reservation found{wanted.generation(),
                    clock_.wall_ms + std::chrono::milliseconds(kReservationTime).count(),
                    {}};
  RangeSet taken;
  const RangeSet available = unreserved(lane, sequences);
  for (const auto& [first, last] : available.ranges()) {
    for (const RetrySchedule::Part& part : lane.messages.withdraw_any({first, last}, disk_)) {
      found.messages.push_back(part);
      taken.add(part.sequences);
      sequences.remove(part.sequences);
      if (part.until_ms > clock_.wall_ms)
        result.set_in_backoff(result.in_backoff() + part.sequences.count());
    }
  }
  ShardSettler& settler = shards_.of(lane).settler;
  const bool purges = wanted.action() == v1::TakeMessages::ACTION_PURGE;
  if (wanted.action() == v1::TakeMessages::ACTION_RESERVE) {
    for (const RetrySchedule::Part& part : found.messages)
      reserve(lane, part.sequences, std::max(part.until_ms, found.until_ms));
    if (!taken.empty())
      reservations_[{lane.messages.id(), wanted.reservation()}] = std::move(found);
  } else {
    lane.messages.stats().settled += taken.count();
    for (const auto& [first, last] : taken.ranges())
      settler.remove(lane, {first, last}, purges ? RemovalReason::kPurged : RemovalReason::kAcked);
    if (purges) settler.count_dropped(lane, DiscardReason::kPurged, taken.count());
  }
  if (purges && wanted.includes_running() && !sequences.empty()) {
    const RangeSet cancelled = subscriptions_.cancel_deliveries(lane, sequences);
    result.set_running(cancelled.count());
    for (const auto& [first, last] : cancelled.ranges()) {
      taken.add({first, last});
      sequences.remove({first, last});
    }
  }
  result.set_held(count_present(lane, std::move(sequences)));
  return taken;
}

RangeSet MessageTaker::retry(Lane& lane, const RangeSet& sequences, v1::TakeMessagesOk& result) {
  const RangeSet available = unreserved(lane, sequences);
  RangeSet taken;
  for (const auto& [first, last] : available.ranges()) {
    for (const RetrySchedule::Part& part : lane.messages.backoffs().within({first, last})) {
      if (part.until_ms <= clock_.wall_ms) continue;
      lane.messages.schedule_retry(part.sequences, kElapsedBackoffMs);
      shards_.of(lane).settler.log_early_retry(lane, part.sequences);
      taken.add(part.sequences);
    }
  }
  result.set_in_backoff(taken.count());
  result.set_held(sequences.count() - available.count());
  return taken;
}

RangeSet MessageTaker::take_delayed(Lane& lane, const RangeSet& sequences,
                                    const v1::TakeMessages& wanted) {
  RangeSet taken;
  for (const auto& [first, last] : sequences.ranges()) {
    for (const NumberRange& waiting : lane.messages.find_waiting({first, last}, disk_))
      taken.add(waiting);
    if (wanted.action() != v1::TakeMessages::ACTION_RESERVE)
      shards_.of(lane).settler.cancel_delayed(lane, {first, last});
  }
  return taken;
}

void MessageTaker::reserve(Lane& lane, NumberRange sequences, std::int64_t until_ms) {
  lane.messages.postpone_withdrawn(sequences, until_ms);
  if (!lane.groups) return;
  lane.groups->on_backoff(sequences);
  // Delivery must read the key of an untracked message before it passes it, so that its group
  // waits.
  for (std::uint64_t at = sequences.first; at <= sequences.last; ++at) {
    if (lane.groups->key_at(Sequence{at}) == MessageGroups::kNoGroup)
      lane.messages.add_unkeyed({at, at});
  }
}

void MessageTaker::release(Lane& lane, std::uint64_t id) {
  const auto entry = reservations_.extract({lane.messages.id(), id});
  if (entry.empty()) return;
  const Reservation& reservation = entry.mapped();
  for (const RetrySchedule::Part& before : reservation.messages) {
    // A purge or a newer value may have removed some of the messages.
    for (const RetrySchedule::Part& now : lane.messages.backoffs().within(before.sequences)) {
      if (now.until_ms == reservation.until_ms)
        lane.messages.schedule_retry(now.sequences, std::max(before.until_ms, kElapsedBackoffMs));
    }
  }
}

RetrySchedule MessageTaker::reserved_in(const Lane& lane) const {
  const QueueId id = lane.messages.id();
  RetrySchedule reserved;
  for (auto at = reservations_.lower_bound({id, 0});
       at != reservations_.end() && at->first.first == id; ++at) {
    const auto& [generation, until_ms, messages] = at->second;
    if (until_ms <= clock_.wall_ms || generation != shards_.of(lane).transient_id) continue;
    for (const RetrySchedule::Part& part : messages)
      reserved.add(part.sequences, part.until_ms > clock_.wall_ms ? part.until_ms : 0);
  }
  return reserved;
}

RangeSet MessageTaker::unreserved(const Lane& lane, RangeSet sequences) const {
  const QueueId id = lane.messages.id();
  for (auto at = reservations_.lower_bound({id, 0});
       at != reservations_.end() && at->first.first == id; ++at) {
    for (const RetrySchedule::Part& part : at->second.messages) sequences.remove(part.sequences);
  }
  return sequences;
}

std::uint64_t MessageTaker::count_present(const Lane& lane, RangeSet sequences) const {
  if (sequences.empty()) return 0;
  const NumberRange bounds{sequences.front().first, sequences.highest()};
  for (const NumberRange& gone : ranges_within(lane.messages.replaced(), bounds))
    sequences.remove(gone);
  std::uint64_t count = 0;
  for (const auto& [first, last] : sequences.ranges()) {
    for (NumberRange rest{first, last};
         const auto present = lane.messages.first_unsettled(rest, disk_);) {
      count += present->count();
      rest.first = present->last + 1;
    }
  }
  return count;
}

}  // namespace segue::node
