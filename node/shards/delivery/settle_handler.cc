#include "node/shards/delivery/settle_handler.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>
#include <vector>

#include "common/messages/expiry.h"
#include "common/messages/failure_reason.h"
#include "node/base/status_error.h"

namespace segue::node {

namespace {

std::string range_text(std::uint64_t first, std::uint64_t last) {
  return first == last ? std::to_string(first) : fmt::format("{}..{}", first, last);
}

/// The maximum number of delivery tag ranges that are settled as soon as a request arrives. Any
/// further ranges are settled later in small steps, so that a large request cannot stall the
/// reactor.
constexpr std::size_t kImmediateSettleRanges = 64;
/// Above this many unfinished ranges, a consumer may queue only two per unsettled delivery: one to
/// extend it and one to settle it. Repeating requests could otherwise fill the memory.
constexpr std::size_t kMaxSettleBacklog = 64 << 10;
/// A requeue pins a named reader's position until the reader has processed a message this far past
/// those that it had been sent. A reader that is stopping does not process that many more.
constexpr std::uint64_t kRequeuePinOffsets = 1000;

/// Updates the pins on a stream reader's position for the settled deliveries `runs`.
void update_pins(StreamCursor& cursor, const std::vector<Unacked::Run>& runs, v1::Outcome outcome) {
  if (runs.empty()) return;
  if (outcome == v1::OUTCOME_ACK || outcome == v1::OUTCOME_REJECT) {
    cursor.pins.on_processed(Sequence{runs.back().sequences().last});
  } else {
    cursor.pins.add({runs.front().first, cursor.next.next(kRequeuePinOffsets)});
  }
}

}  // namespace

SettleHandler::Work::Work(PeerId peer_id, const v1::PeerSettle& settle)
    : peer(peer_id), consumer(settle.consumer()), confirm_id(settle.confirm_id()) {
  if (settle.has_crash()) crash = std::make_unique<v1::Crash>(settle.crash());
  tags.reserve(static_cast<std::size_t>(settle.settled_size()));
  for (const v1::SettledTags& part : settle.settled()) {
    const bool is_retry = part.outcome() == v1::OUTCOME_RETRY;
    Tags& added = tags.emplace_back();
    added.numbers = {part.tags().first(), part.tags().last()};
    added.outcome = is_retry ? v1::OUTCOME_REQUEUE : part.outcome();
    added.delay_ms = part.delay_ms();
    added.unseen = part.unseen();
    added.is_nack = part.is_nack();
    added.was_revoked = part.was_revoked();
    added.is_retry = is_retry;
    if (!part.reason().empty()) added.reason = failure_reason(part.reason());
  }
}

void SettleHandler::on_settle(PeerId peer, const v1::PeerSettle& settle) {
  Work work(peer, settle);
  Consumer* consumer = subscriptions_.find(peer, settle.consumer());
  if (consumer == nullptr) {
    if (!work.tags.empty() && std::ranges::all_of(work.tags, &Tags::was_revoked))
      return reply(work);
    work.error = fmt::format(
        "settle: consumer {} is unknown, or was cancelled and has no unsettled deliveries",
        settle.consumer());
    return reply(work);
  }
  if (backlog_ > kMaxSettleBacklog) {
    const auto found = waiting_.find(consumer);
    const std::size_t waiting = found == waiting_.end() ? 0 : found->second;
    if (waiting + work.tags.size() > 2 * consumer->unacked().count() + kImmediateSettleRanges) {
      work.error =
          "settle: too many repeated requests are waiting; wait for a confirmation and retry";
      return reply(work);
    }
  }
  work.delivered = consumer->next_number() - 1;
  std::size_t initial_budget = kImmediateSettleRanges;
  if (consumer->tasks().empty() && advance(*consumer, work, initial_budget) == Step::kDone) {
    if (work.evicts) return subscriptions_.evict(*consumer, work.error);
    return subscriptions_.after_change(*consumer);
  }
  const std::size_t ranges = std::max<std::size_t>(work.tags.size(), 1);
  backlog_ += ranges;
  waiting_[consumer] += ranges;
  const auto remainder = std::make_shared<Work>(std::move(work));
  subscriptions_.add_task(
      *consumer, [this, consumer, remainder, ranges, begun = false](std::size_t& budget) mutable {
        if (!std::exchange(begun, true) && (waiting_[consumer] -= ranges) == 0)
          waiting_.erase(consumer);
        if (advance(*consumer, *remainder, budget) == Step::kRetryLater) return Step::kRetryLater;
        backlog_ -= ranges;
        if (remainder->evicts) subscriptions_.evict(*consumer, remainder->error);
        return Step::kDone;
      });
}

Step SettleHandler::advance(Consumer& consumer, Work& work, std::size_t& budget) {
  for (; work.next < work.tags.size() && !work.evicts; ++work.next) {
    if (budget > 0 && settle_next(consumer, work, budget) == Step::kDone) continue;
    if (work.confirm_id != 0 && work.sync) work.shard->settler.sync_removals();
    return Step::kRetryLater;
  }
  subscriptions_.end_requeue(work.paused);
  if (consumer.stream() != nullptr) store_position(consumer, work);
  reply(work);
  return Step::kDone;
}

void SettleHandler::store_position(const Consumer& consumer, Work& work) {
  StreamCursor& cursor = *consumer.stream();
  Queue* const stream = queues_.find_queue(consumer.queue_id());
  if (stream == nullptr || cursor.terms.reader().empty() || cursor.has_skipped || cursor.search_end)
    return;
  // The late settlements of a cancelled consumer must not undo a reset or a deletion.
  const auto current = stream->positions->find(cursor.terms.reader());
  const Sequence stored = current == stream->positions->end() ? Sequence{} : current->second;
  if (consumer.stopped() && stored != cursor.stored) return;
  const auto& unacked = consumer.unacked().by_number();
  cursor.stored = unacked.empty() ? cursor.next : unacked.begin()->second.first;
  if (const auto pin = cursor.pins.combined()) cursor.stored = std::min(cursor.stored, pin->at);
  work.shard = &shards_.of(*stream);
  work.shard->leader.store_position(*stream, cursor.terms.reader(), cursor.stored);
}

Step SettleHandler::settle_next(Consumer& consumer, Work& work, std::size_t& budget) {
  const Tags& tags = work.tags[work.next];
  const NumberRange numbers = tags.numbers;
  const auto refuse = [&](const std::string& reason) {
    if (!work.error.empty()) return Step::kDone;
    work.error = fmt::format("cannot settle delivery {} of consumer {}: {}",
                             range_text(numbers.first, numbers.last), consumer.number(), reason);
    return Step::kDone;
  };
  if (tags.outcome < v1::OUTCOME_ACK || tags.outcome > v1::OUTCOME_EXTEND) {
    return refuse(fmt::format("unknown outcome {}", static_cast<int>(tags.outcome)));
  }
  if (tags.delay_ms > kMaxExpirationMs) {
    return refuse(fmt::format("the delay exceeds {} milliseconds", kMaxExpirationMs));
  }
  if (numbers.first == 0 || numbers.first > numbers.last) return refuse("invalid tag range");
  if (consumer.queue_gone())
    return numbers.last <= work.delivered ? Step::kDone : refuse("unknown tag");
  if (numbers.first > work.delivered) return refuse("unknown or already settled");
  const NumberRange known{numbers.first, std::min(numbers.last, work.delivered)};
  if (tags.outcome == v1::OUTCOME_RELEASE && tags.unseen)
    subscriptions_.on_returned_unsent(consumer, known);
  subscriptions_.on_received(consumer, known.last);
  const bool extends = tags.outcome == v1::OUTCOME_EXTEND;
  if (!consumer.cancelled().empty()) {
    // It is no error to settle a cancelled job, even after its timeout.
    if (work.settled == 0) work.settled = consumer.count_cancelled_and_gone(known);
    if (!extends) consumer.cancelled().remove(known);
  }
  if (extends) {
    if (extend(consumer, known, work, budget) == Step::kRetryLater) return Step::kRetryLater;
  } else {
    take(consumer, known, work, budget);
    if (budget == 0) return Step::kRetryLater;
  }
  const std::uint64_t settled = std::exchange(work.settled, 0);
  if (settled > 0 && tags.delay_ms > 0 && consumer.stream() != nullptr) {
    return refuse(
        "a stream does not redeliver, so the retry delay has no effect; publish the message to a "
        "queue to retry it");
  }
  if (settled == numbers.count() || tags.was_revoked) return Step::kDone;
  return refuse(settled == 0
                    ? "unknown or already settled"
                    : fmt::format("{} only {} of them; the others are unknown or already settled",
                                  extends ? "extended" : "settled", settled));
}

void SettleHandler::take(Consumer& consumer, NumberRange numbers, Work& work, std::size_t& budget) {
  const Tags& tags = work.tags[work.next];
  if (consumer.stream() != nullptr && (tags.outcome == v1::OUTCOME_RELEASE || tags.unseen)) {
    store_position(consumer, work);
    consumer.stream()->has_skipped = true;
  }
  if (work.crash && !work.verdict && !consumer.unacked().empty())
    work.verdict = std::make_unique<CrashVerdict>(queues_, consumer.unacked(), *work.crash);
  std::vector<Unacked::Run> runs;
  const std::size_t ranges_before = consumer.unacked().ranges();
  work.settled += subscriptions_.take(consumer, numbers, budget, runs);
  if (consumer.stream() != nullptr) update_pins(*consumer.stream(), runs, tags.outcome);
  if (tags.reason.empty()) {
    settle_runs(consumer, runs, work);
  } else {
    // Settle each run at once, so that its reason cannot be forgotten before it is dead-lettered.
    for (const Unacked::Run& run : runs) {
      if (const Lane* const lane = queues_.find(run.queue))
        shards_.of(*lane).settler.failure_reasons().set(run.queue, run.sequences(), tags.reason);
      settle_runs(consumer, {run}, work);
    }
  }
  consumer.trim_ack_deadlines();

  // Deliveries stop at max_ranges(), but a consumer without a prefetch limit may already hold
  // millions of messages. Only such a consumer can double that number of ranges.
  const bool split = consumer.unacked().ranges() > ranges_before;
  const v1::Outcome outcome = tags.outcome;
  if (runs.empty() || (!split && outcome == v1::OUTCOME_ACK)) return;
  const Lane* lane = queues_.find(runs.front().queue);
  if (lane == nullptr) return;
  const std::uint64_t ranges =
      std::max<std::uint64_t>(split ? consumer.unacked().ranges() : 0,
                              outcome == v1::OUTCOME_ACK ? 0 : lane->parent->waiting_ranges());
  if (ranges <= 2 * subscriptions_.max_ranges()) return;
  work.evicts = true;
  work.error = fmt::format(
      "queue {} has no memory to track more scattered messages, so the consumer's unacknowledged "
      "messages were requeued; set a prefetch limit, and check that the dead-letter target accepts "
      "messages",
      lane->display_name());
}

Step SettleHandler::extend(Consumer& consumer, NumberRange numbers, Work& work,
                           std::size_t& budget) {
  const NumberRange remainder{std::max(numbers.first, work.extended + 1), numbers.last};
  const std::vector<Unacked::Numbered> parts = consumer.unacked().find(remainder, budget);
  for (const Unacked::Numbered& part : parts) {
    work.settled += part.numbers.count();
    work.extended = part.numbers.last;
    const Lane* lane = queues_.find(part.queue);
    if (lane != nullptr) subscriptions_.lease(consumer, *lane, part.numbers);
  }
  const bool all = parts.size() < budget || work.extended == numbers.last;
  budget -= std::max<std::size_t>(parts.size(), 1);
  if (all) work.extended = 0;
  return all ? Step::kDone : Step::kRetryLater;
}

void SettleHandler::settle_runs(const Consumer& consumer, const std::vector<Unacked::Run>& runs,
                                Work& work) {
  const Tags& tags = work.tags[work.next];
  for (std::size_t i = 0; tags.is_retry && i < runs.size(); ++i) {
    if (Lane* lane = queues_.find(runs[i].queue))
      lane->messages.redeliveries().on_retried(runs[i].sequences());
  }
  if (tags.outcome == v1::OUTCOME_REQUEUE) {
    const RequeueCause requested = consumer.is_worker_pool() ? RequeueCause::kWorkerFailed
                                   : tags.is_nack            ? RequeueCause::kNacked
                                                             : RequeueCause::kRequested;
    subscriptions_.requeue(runs, static_cast<std::int64_t>(tags.delay_ms),
                           tags.unseen ? RequeueCause::kAbandoned : requested, work.paused,
                           tags.unseen ? work.verdict.get() : nullptr);
  }
  // A release requeues messages without raising their delivery counts. It needs no log record,
  // because a restart requeues unsettled messages anyway.
  if (tags.outcome == v1::OUTCOME_RELEASE) {
    for (std::size_t i = 0; tags.delay_ms > 0 && i < runs.size(); ++i) {
      if (const Lane* lane = queues_.find(runs[i].queue))
        subscriptions_.timeouts().on_postponed(*lane, runs[i].first, subscriptions_.now());
    }
    return subscriptions_.release(runs, work.paused, tags.unseen,
                                  static_cast<std::int64_t>(tags.delay_ms));
  }
  for (const Unacked::Run& run : runs) {
    Lane* lane = queues_.find(run.queue);
    if (lane == nullptr) continue;
    Shard& shard = shards_.of(*lane);
    if (tags.outcome != v1::OUTCOME_REQUEUE) {
      lane->messages.end_unacked(run.count);
      lane->messages.stats().settled += run.count;
      shard.settler.remove(
          *lane, run.sequences(),
          tags.outcome == v1::OUTCOME_ACK ? RemovalReason::kAcked : RemovalReason::kRejected);
    }
    if (!lane->messages.durable()) continue;
    work.shard = &shard;
    work.sync = work.sync || lane->messages.durability() == QueueDurability::kSync;
  }
}

void SettleHandler::reply(const Work& work) {
  if (work.confirm_id == 0 && work.error.empty()) return;
  DeferredEvent answer{work.peer, {}};
  answer.event.set_consumer(work.consumer);
  v1::SettleOk& ok = *answer.event.mutable_settle_ok();
  ok.set_confirm_id(work.confirm_id);
  if (!work.error.empty()) {
    *ok.mutable_error() = status_error(Code::kPreconditionFailed, "", work.error);
  }
  if (work.shard == nullptr || work.confirm_id == 0) {
    return output_.consumer_event(work.peer, std::move(answer.event));
  }
  work.shard->settler.reply_after_removals(std::move(answer), work.sync);
}

}  // namespace segue::node
