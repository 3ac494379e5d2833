#include "node/shards/delivery/reclaim.h"

#include <algorithm>
#include <utility>

#include "common/base/ranges_within.h"
#include "common/messages/claim_ticket.h"

namespace segue::node {

namespace {

/// Appends the deliveries `numbers`, whose messages start at `first`, with one run for each key.
void add_runs(const Lane& lane, NumberRange numbers, Sequence first, v1::HeldRun::State state,
              google::protobuf::RepeatedPtrField<v1::HeldRun>& runs) {
  const bool has_keys = lane.groups && state != v1::HeldRun::STATE_ACKED;
  const auto step = static_cast<std::uint32_t>(has_keys ? 1 : numbers.count());
  v1::HeldRun* held = nullptr;
  for (std::uint64_t i = 0; i < numbers.count(); i += step) {
    const MessageGroups::Key key = has_keys ? lane.groups->key_at(first.next(i)) : 0;
    if (held == nullptr || held->key() != key) {
      held = runs.Add();
      held->set_first_number(numbers.first + i);
      held->set_lane(lane.messages.id().value);
      held->set_first_sequence(first.value + i);
      held->set_key(key);
      held->set_state(state);
    }
    held->set_count(held->count() + step);
  }
}

}  // namespace

v1::Reclaim describe_held(QueueTable& queues, Consumer& consumer, std::uint64_t generation) {
  v1::Reclaim reclaim;
  reclaim.set_generation(generation);
  const auto add = [&](const std::vector<NumberRange>& ranges, v1::HeldRun::State state) {
    for (const NumberRange& numbers : ranges) {
      for (const Unacked::Numbered& part : consumer.unacked().find(numbers)) {
        if (const Lane* const lane = queues.find(part.queue))
          add_runs(*lane, part.numbers, part.first, state, *reclaim.mutable_runs());
      }
    }
  };
  const NumberRange all{1, consumer.next_number()};
  add(ranges_outside(consumer.cancelled(), all), v1::HeldRun::STATE_UNSETTLED);
  add(ranges_within(consumer.cancelled(), all), v1::HeldRun::STATE_CANCELLED);
  std::ranges::sort(*reclaim.mutable_runs(), {}, &v1::HeldRun::first_number);
  return reclaim;
}

v1::Reclaimed Reclaim::run(Consumer* former) {
  answer_.set_generation(shard_.leader.generation());
  if (former != nullptr && former->holder()->attempt() != terms_.holder().attempt()) {
    claim(*former);
    return std::move(answer_);
  }
  std::uint64_t previous = 0;
  for (const v1::HeldRun& held : terms_.reclaim().runs()) {
    const NumberRange numbers{held.first_number(), held.first_number() + held.count() - 1};
    if (numbers.first <= previous || numbers.last < numbers.first ||
        numbers.last >= consumer_.next_number())
      continue;
    previous = numbers.last;
    if (former == nullptr) {
      take_recovered(held);
    } else {
      take_over(*former, numbers, numbers.first, held.state() == v1::HeldRun::STATE_ACKED);
    }
  }
  return std::move(answer_);
}

void Reclaim::claim(Consumer& former) {
  std::uint64_t number = 0;
  for (const std::uint64_t ticket : former.holder()->tickets()) claimed_.emplace(ticket, ++number);
  number = 0;
  for (const std::uint64_t ticket : terms_.holder().tickets()) {
    if (++number >= consumer_.next_number()) break;
    for (const NumberRange& numbers : numbers_of(former, {ticket, ticket}))
      take_over(former, numbers, number, /*is_acked=*/false);
  }
  for (const v1::Range& tickets : terms_.reclaim().acked_tickets()) {
    for (const NumberRange& numbers : numbers_of(former, {tickets.first(), tickets.last()}))
      take_over(former, numbers, /*first_number=*/0, /*is_acked=*/true);
  }
}

std::vector<NumberRange> Reclaim::numbers_of(const Consumer& former, NumberRange tickets) const {
  std::vector<NumberRange> numbers;
  for (auto at = claimed_.lower_bound(tickets.first);
       at != claimed_.end() && at->first <= tickets.last; ++at)
    numbers.push_back({at->second, at->second});
  const std::uint64_t base = ticket_base(former.holder()->attempt());
  const std::uint64_t first = std::max(tickets.first, base + former.holder()->tickets_size() + 1);
  const std::uint64_t last = std::min(tickets.last, base + former.next_number() - 1);
  if (first <= last) numbers.push_back({first - base, last - base});
  return numbers;
}

void Reclaim::take_over(Consumer& former, NumberRange numbers, std::uint64_t first_number,
                        bool is_acked) {
  for (const Unacked::Numbered& part : former.unacked().find(numbers)) {
    Lane* const lane = queues_.find(part.queue);
    if (lane == nullptr) continue;
    std::vector<Unacked::Run> taken;
    former.unacked().take(part.numbers, taken);
    const auto renumber = [&](std::uint64_t number) {
      return first_number + (number - numbers.first);
    };
    if (!is_acked) {
      for (const NumberRange& cancelled : ranges_within(former.cancelled(), part.numbers))
        consumer_.cancelled().add({renumber(cancelled.first), renumber(cancelled.last)});
      if (lane->groups) lane->groups->pass_to(consumer_, taken.front().sequences());
    }
    accept(*lane, taken.front(), first_number == 0 ? 0 : renumber(part.numbers.first), is_acked);
  }
}

void Reclaim::take_recovered(const v1::HeldRun& held) {
  Lane* const lane = queues_.find(QueueId{held.lane()});
  const std::uint64_t generation = terms_.reclaim().generation();
  if (lane == nullptr || lane->schedule || generation == 0 ||
      generation != shard_.recovered_generation ||
      queue_of_lane(lane->messages.id()) != consumer_.queue_id())
    return;
  LaneMessages& messages = lane->messages;
  // Later sequence numbers were not in the log, and may belong to new messages by now.
  const NumberRange sequences{held.first_sequence(),
                              std::min(held.first_sequence() + held.count() - 1,
                                       messages.redeliveries().recovered_watermark().value)};
  const bool is_acked = held.state() == v1::HeldRun::STATE_ACKED;
  if (sequences.first == 0 || sequences.first > sequences.last ||
      (!is_acked && lane->groups && !lane->groups->may_own(consumer_, held.key())))
    return;
  const auto number_of = [&](std::uint64_t sequence) {
    return held.first_number() + (sequence - sequences.first);
  };
  const bool awaits_keys = lane->queue_settings().awaits_parents;
  std::vector<NumberRange> taken;
  if (held.state() == v1::HeldRun::STATE_CANCELLED &&
      messages.take_cancelled(sequences, awaits_keys, disk_)) {
    taken = {sequences};
    consumer_.cancelled().add({number_of(sequences.first), number_of(sequences.last)});
  } else if (lane->awaits_holders) {
    taken = messages.take_anywhere(sequences, awaits_keys, disk_);
  }
  for (const NumberRange& range : taken) {
    if (!is_acked && lane->groups) lane->groups->adopt(consumer_, held.key(), range);
    accept(*lane,
           {messages.id(), Sequence{range.first}, static_cast<std::uint32_t>(range.count()),
            messages.window().body_bytes(messages.id(), range, disk_), Unacked::second_of(now_)},
           number_of(range.first), is_acked);
  }
}

void Reclaim::accept(Lane& lane, const Unacked::Run& run, std::uint64_t first_number,
                     bool is_acked) {
  if (is_acked) {
    lane.messages.end_unacked(run.count);
    lane.messages.stats().settled += run.count;
    shard_.settler.remove(lane, run.sequences(), RemovalReason::kAcked);
  } else {
    consumer_.unacked().add(first_number, run, /*exact=*/true);
  }
  shard_.leader.log_generation(lane);
  // A claim gives no numbers to the deliveries that it acknowledges.
  if (first_number == 0) return;
  add_runs(lane, {first_number, first_number + run.count - 1}, run.first,
           is_acked ? v1::HeldRun::STATE_ACKED : v1::HeldRun::STATE_UNSETTLED,
           *answer_.mutable_runs());
}

}  // namespace segue::node
