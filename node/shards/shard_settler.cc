#include "node/shards/shard_settler.h"

#include <algorithm>
#include <chrono>
#include <functional>
#include <utility>

#include "common/base/ranges_within.h"
#include "common/proto_helpers/message_state.h"

namespace segue::node {

namespace {

/// The maximum number of message ranges in one log command, so that it fits in one log record.
constexpr std::size_t kMaxRangesPerCommand = 50'000;

/// Retry times are rounded up to a multiple of this value. Adjacent messages then often get the
/// same retry time and can be stored as one range.
constexpr std::int64_t kBackoffStepMs = 5;
/// The maximum number of expired message ranges that one search for a deliverable message removes.
constexpr int kMaxExpiredPerDelivery = 1000;
/// One search for a deliverable message checks this many runs for awaited keys, each of at most
/// this many messages.
constexpr int kMaxDeferredRunsPerDelivery = 64;
constexpr std::uint32_t kDeferredRunMessages = 256;

/// While a lane has more ranges of dead letters than this, new ones are stored without a consumer's
/// reason. That bounds the memory while a dead-letter target is down.
constexpr std::size_t kMaxDeadRangesWithErrors = 20'000;

constexpr RetryBackoff kWorkerBackoff{.min_ms = 1000, .max_ms = 60'000, .factor = 2};

/// Most of the messages that a crashed worker held are healthy, and many have not even started. A
/// backoff of hours would block all their keys.
constexpr std::int64_t kMaxSharedCrashBackoffMs = 60'000;

/// This many acks are worth a write of their own.
constexpr std::uint64_t kMaxWaitingAcks = 256;

std::int64_t round_up(std::int64_t until_ms) {
  return (until_ms + kBackoffStepMs - 1) / kBackoffStepMs * kBackoffStepMs;
}

/// The names of a reason for which a queue may dead-letter a message.
struct DeathCause {
  v1::DeadReason logged;
  DiscardReason counted;
};

/// Returns nullopt if messages that are removed for `reason` are never dead-lettered.
std::optional<DeathCause> death_cause_of(RemovalReason reason) {
  switch (reason) {
    case RemovalReason::kRejected:
      return DeathCause{v1::DEAD_REASON_REJECTED, DiscardReason::kRejected};
    case RemovalReason::kExpired:
      return DeathCause{v1::DEAD_REASON_EXPIRED, DiscardReason::kExpired};
    case RemovalReason::kMaxlen:
      return DeathCause{v1::DEAD_REASON_MAXLEN, DiscardReason::kMaxlen};
    case RemovalReason::kDeliveryLimit:
      return DeathCause{v1::DEAD_REASON_DELIVERY_LIMIT, DiscardReason::kDeliveryLimit};
    default:
      return std::nullopt;
  }
}

RequeueKind kind_of(RequeueCause cause, const QueueSettings& settings) {
  if (cause == RequeueCause::kSharedCrash || cause == RequeueCause::kSpared)
    return RequeueKind::kSharedCrash;
  if (cause == RequeueCause::kNacked && settings.exempts_nacks) return RequeueKind::kExempt;
  return RequeueKind::kFailure;
}

/// Returns true if this requeue takes the message beyond the delivery limit. Crashes that it has
/// shared with other messages count only towards the verdict on another crash.
bool exceeds_limit(const Lane& lane, Sequence sequence, RequeueCause cause) {
  const auto& limit = lane.queue_settings().delivery_limit;
  const RequeueKind kind = kind_of(cause, lane.queue_settings());
  if (!limit || cause == RequeueCause::kSpared || kind == RequeueKind::kExempt) return false;
  std::uint32_t failed = lane.failed_deliveries(sequence);
  if (kind == RequeueKind::kFailure)
    failed -= lane.messages.redeliveries().shared_crash_count(sequence);
  return failed >= *limit;
}

/// Returns the deliveries that ShardSettler::cancel_unacked() has counted. A shard move carries
/// only replaced(), all of which were cancelled unless the queue is a last-value queue.
const RangeSet& cancelled_in(const Lane& lane) {
  return lane.last_values ? lane.messages.cancelled() : lane.messages.replaced();
}

/// Passes the parts of `sequences` that are in `set` to `inside`, and the others to `outside`.
/// Returns false and does nothing if no part is in `set`.
template <typename Inside, typename Outside>
bool split(NumberRange sequences, const RangeSet& set, const Inside& inside,
           const Outside& outside) {
  std::uint64_t at = sequences.first;
  for (const NumberRange& part : ranges_within(set, sequences)) {
    if (part.first > at) outside(NumberRange{at, part.first - 1});
    inside(part);
    at = part.last + 1;
  }
  if (at == sequences.first) return false;
  if (at <= sequences.last) outside(NumberRange{at, sequences.last});
  return true;
}

}  // namespace

bool ShardSettler::has_unflushed() const {
  return !removals_.empty() || !requeues_.empty() || !dead_.empty();
}

template <typename Handle>
bool ShardSettler::split_at_replaced(Lane& lane, NumberRange sequences, const Handle& handle) {
  const auto discard = [&](NumberRange part) {
    lane.messages.stats().settled += part.count();
    remove(lane, part, RemovalReason::kReplaced);
  };
  return split(sequences, lane.messages.replaced(), discard, handle);
}

void ShardSettler::remove(Lane& lane, NumberRange sequences, RemovalReason reason) {
  if (!lane.messages.replaced().empty()) {
    const auto remove_as = [&](RemovalReason other) {
      return [this, &lane, other](NumberRange part) { remove(lane, part, other); };
    };
    if (reason != RemovalReason::kCancelled &&
        split(sequences, cancelled_in(lane), remove_as(RemovalReason::kCancelled),
              remove_as(reason)))
      return;
    if (reason == RemovalReason::kRejected &&
        split(sequences, lane.messages.replaced(), remove_as(RemovalReason::kReplaced),
              remove_as(reason)))
      return;
    lane.messages.end_replaced(sequences);
  }
  if (lane.last_values && lane.last_values->erase(sequences)) context_.queues.note_index_work(lane);
  // A message group stays with one consumer while it has unacknowledged messages. If this removal
  // frees a group, schedule delivery so that another consumer can take it.
  if (lane.groups) {
    const bool was_unkeyed = lane.messages.end_unkeyed(sequences);
    if (lane.groups->on_removed(sequences) || was_unkeyed) context_.queues.wake(lane);
  }
  NodeActivity& activity = context_.queues.activity();
  Tracer& tracer = context_.queues.tracer();
  const LoopTime& clock = context_.clock;
  if (reason == RemovalReason::kAcked) {
    activity.count(lane, Flow::kAcked, sequences.count(), clock.now);
    tracer.on_event(lane, sequences, v1::TraceEvent::KIND_ACK, "", clock.wall_ms);
  } else if (reason == RemovalReason::kPurged) {
    tracer.on_discarded(lane, sequences, DiscardReason::kPurged, clock.wall_ms);
  } else if (reason == RemovalReason::kForwarded) {
    tracer.on_event(lane, sequences, v1::TraceEvent::KIND_UNSPECIFIED, "", clock.wall_ms);
  } else if (reason != RemovalReason::kCancelled) {
    const auto cause = death_cause_of(reason);
    if (cause && lane.queue_settings().dead_letters != nullptr) {
      activity.count_dead_lettered(lane, cause->counted, sequences.count(), clock.now);
      tracer.on_event(lane, sequences, v1::TraceEvent::KIND_DEAD_LETTER, name_of(cause->counted),
                      clock.wall_ms);
      return dead_letter(lane, sequences, cause->logged);
    }
    const DiscardReason counted = cause                                ? cause->counted
                                  : reason == RemovalReason::kReplaced ? DiscardReason::kReplaced
                                                                       : DiscardReason::kDamaged;
    count_dropped(lane, counted, sequences.count());
    tracer.on_discarded(lane, sequences, counted, clock.wall_ms);
  }
  failure_reasons_.erase(lane.messages.id(), sequences);
  // After a crash, a replaced message is replaced again, so its removal can wait like an ack. But
  // until then it counts against max_bytes, which would refuse the next value.
  const bool is_free_replacement =
      reason == RemovalReason::kReplaced && !lane.messages.totals().max_bytes;
  log_removal(lane, sequences, reason == RemovalReason::kAcked || is_free_replacement);
}

void ShardSettler::log_removal(Lane& lane, NumberRange sequences, bool may_wait) {
  if (!lane.logged()) return lane.messages.apply_settle(sequences, context_.disk);
  if (const std::uint64_t from = lane.messages.unlogged_from().value; from <= sequences.last) {
    lane.messages.apply_settle({std::max(from, sequences.first), sequences.last}, context_.disk);
    if (from <= sequences.first) return;
    sequences.last = from - 1;
  }
  removals_.add(lane.messages.id(), sequences);
  waiting_acks_ += sequences.count();
  if (!may_wait || waiting_acks_ >= kMaxWaitingAcks) return schedule_flush();
  // An acked message counts against max_bytes until the ack commits. With the longer delay, a
  // virtual host whose consumers keep up could look full.
  const bool waits_longer = leader_.is_replicated() && !lane.messages.totals().max_bytes;
  schedule_flush(waits_longer ? context_.replicated_ack_delay : context_.ack_delay);
}

void ShardSettler::index_value(Lane& lane, Sequence sequence, BatchKeys& keys,
                               std::uint32_t position) {
  LastValueIndex& index = *lane.last_values;
  const MessageBatch& batch = keys.batch();
  const auto key = LastValueIndex::key_of(*lane.queue_settings().key_source, keys, position);
  const LastValueIndex::Value* const older = index.find(key);
  const Sequence replaced = older != nullptr ? older->sequence : Sequence{0};
  const bool is_removal = LastValueIndex::is_removal(batch, position);
  if (!key.empty() && (older != nullptr || !is_removal)) {
    index.put(key, {sequence, batch.body_size(position),
                    static_cast<std::uint32_t>(batch.header(position).size())});
  }
  if (older != nullptr) {
    replace(lane, replaced);
    // A removal can delete a file. Without a sync, a power loss could then keep only the older
    // message, or neither.
    if (lane.logged()) sync_removals();
  }
  if (is_removal) replace(lane, sequence);
}

void ShardSettler::replace(Lane& lane, Sequence sequence) {
  const NumberRange one{sequence.value, sequence.value};
  if (lane.messages.take_replaced(sequence)) {
    ++lane.messages.stats().settled;
    remove(lane, one, RemovalReason::kReplaced);
  } else {
    // Do not wait for the consumer. The newer message may leave first, and a crash would then bring
    // this one back.
    log_removal(lane, one, /*may_wait=*/false);
  }
  context_.queues.note_memory(lane);
}

void ShardSettler::cancel_unacked(Lane& lane, NumberRange sequences) {
  lane.messages.add_cancelled(sequences);
  if (lane.last_values && lane.last_values->erase(sequences)) context_.queues.note_index_work(lane);
  count_dropped(lane, DiscardReason::kPurged, sequences.count());
  context_.queues.tracer().on_discarded(lane, sequences, DiscardReason::kPurged,
                                        context_.clock.wall_ms);
  // A shard move can carry a delivery only if the log knows its sequence number. If the log is
  // full, such a move forgets the deliveries instead.
  if (lane.messages.unlogged_from().value <= sequences.last) static_cast<void>(unlogged_.log_all());
  log_removal(lane, sequences, /*may_wait=*/false);
  context_.queues.note_memory(lane);
}

void ShardSettler::count_dropped(const Lane& lane, DiscardReason reason, std::uint64_t messages) {
  if (reason == DiscardReason::kQueueDeleted)
    lane.parent->each_lane([&](const Lane& one) { messages -= cancelled_in(one).count(); });
  if (messages == 0) return;
  context_.queues.activity().count_dropped(lane, reason, messages, context_.clock.now);
  switch (reason) {
    case DiscardReason::kExpired:
    case DiscardReason::kMaxlen:
    case DiscardReason::kQueueDeleted:
      return drops_.add(lane, reason, messages, /*unexpected=*/false);
    case DiscardReason::kDeliveryLimit:
      return drops_.add(lane, reason, messages, lane.queue_settings().implicit_delivery_limit);
    case DiscardReason::kUnroutableDeadLetter:
    case DiscardReason::kDeadLetterCycle:
    case DiscardReason::kUnsentDeadLetter:
      return drops_.add(lane, reason, messages, /*unexpected=*/true);
    default:
      return;  // a client was involved, or the damage has been logged as an error
  }
}

void ShardSettler::dead_letter(Lane& lane, NumberRange sequences, v1::DeadReason reason) {
  LaneMessages& messages = lane.messages;
  for (NumberRange rest = sequences; rest.first <= rest.last;) {
    FailureReasons::Entry part = failure_reasons_.first_of(messages.id(), rest);
    rest.first = part.sequences.last + 1;
    if (messages.dead().ranges() > kMaxDeadRangesWithErrors) part.reason.clear();
    if (!lane.logged()) {
      messages.apply_dead({part.sequences, messages.proposed().next_dead_number, reason,
                           context_.clock.wall_ms, std::move(part.reason)});
      context_.queues.note_dead(lane);
      continue;
    }
    messages.add_dying(part.sequences);
    // Only the newest batch for this reason may grow, or the dead letters would change their order.
    auto dead = std::find_if(dead_.rbegin(), dead_.rend(),
                             [&](const DeadBatch& batch) { return batch.reason == reason; });
    if (dead == dead_.rend() || dead->error != part.reason) {
      dead_.push_back({reason, std::move(part.reason), {}});
      dead = dead_.rbegin();
    }
    dead->messages.add(messages.id(), part.sequences);
    schedule_flush();
  }
  failure_reasons_.erase(messages.id(), sequences);
}

LaneMessages::Next ShardSettler::next(Lane& lane, std::uint32_t max_count) {
  const AwaitedKeys* const awaited = lane.messages.deferred().awaited().get();
  if (awaited == nullptr) return next_unexpired(lane, max_count);
  ScanBudget& scans = context_.queues.scans();
  const auto is_awaited = [&](std::string_view header) {
    return awaited->find(header).has_value();
  };
  for (int runs = 0; runs < kMaxDeferredRunsPerDelivery; ++runs) {
    if (scans.exhausted()) return {LaneMessages::Wait::kBusy, {}};
    LaneMessages::Next next = next_unexpired(lane, kDeferredRunMessages);
    if (next.wait != LaneMessages::Wait::kNothing) return next;
    MessageRun& run = next.run;
    const std::uint32_t limit = std::min(run.count, max_count);
    const std::uint32_t count = scans.count_while(run.part(0, limit), std::not_fn(is_awaited));
    if (count > 0) {
      run.count = count;
      return next;
    }
    const std::size_t ranges = lane.messages.deferred().messages().ranges().size();
    if (ranges > context_.memory.shares().max_ranges()) return {};
    lane.messages.defer_awaited(run.part(0, scans.count_while(run, is_awaited)));
  }
  wake(lane);
  return {LaneMessages::Wait::kBusy, {}};
}

LaneMessages::Next ShardSettler::next_unexpired(Lane& lane, std::uint32_t max_count) {
  const std::int64_t now_ms = context_.clock.wall_ms;
  LaneMessages::Next next = lane.messages.next(max_count, now_ms);
  for (int removed = 0; next.wait == LaneMessages::Wait::kExpired; ++removed) {
    if (removed == kMaxExpiredPerDelivery) {
      wake(lane);
      break;
    }
    lane.messages.take_expired(next.run);
    remove(lane, {next.run.first.value, next.run.last().value}, RemovalReason::kExpired);
    next = lane.messages.next(max_count, now_ms);
  }
  return next;
}

LaneMessages::Next ShardSettler::next_at(Lane& lane, Sequence sequence, std::uint32_t max_count) {
  LaneMessages::Next next = lane.messages.next_at(sequence, max_count, context_.clock.wall_ms);
  if (next.wait != LaneMessages::Wait::kExpired) return next;
  lane.messages.take_expired(next.run);
  remove(lane, {next.run.first.value, next.run.last().value}, RemovalReason::kExpired);
  return {};
}

void ShardSettler::expire(Lane& lane, const std::vector<NumberRange>& found) {
  if (found.empty() || lane.defers_expiry()) return;
  // Delivery may have stopped at the limit on deferred ranges.
  if (lane.messages.deferred().awaited()) wake(lane);
  // A reserved message is being copied to another queue, so it must not become a dead letter too.
  const std::int64_t reserved_until_ms =
      context_.clock.wall_ms + std::chrono::milliseconds(kReservationTime).count();
  std::vector<NumberRange> expired = lane.messages.withdraw(found);
  expired.append_range(lane.messages.withdraw_backoffs(found, reserved_until_ms));
  std::ranges::sort(expired, {}, &NumberRange::first);
  for (const NumberRange& range : expired) remove(lane, range, RemovalReason::kExpired);
  // Move the lane's cursor past the expired messages. Otherwise, a reader could still get them from
  // the stream cache.
  if (lane.queue_settings().kind.is_stream()) (void)lane.messages.seek_head(context_.disk);
  context_.queues.note_memory(lane);
}

void ShardSettler::requeue(Lane& lane, NumberRange sequences, std::int64_t backoff_ms,
                           RequeueCause cause) {
  const auto requeue_part = [&](NumberRange part) { requeue(lane, part, backoff_ms, cause); };
  if (split_at_replaced(lane, sequences, requeue_part)) return;
  const RetryBackoff& own = *lane.queue_settings().retry;
  const RetryBackoff& retry =
      cause == RequeueCause::kWorkerFailed && !own.any() ? kWorkerBackoff : own;
  const bool backs_off = (backoff_ms == 0 || cause == RequeueCause::kSpared) && retry.any();
  // Messages at the back let newer ones pass, so nothing else would limit their ranges.
  const bool at_back = (cause == RequeueCause::kRequested || cause == RequeueCause::kNacked) &&
                       lane.queue_settings().requeues_at_back &&
                       lane.messages.ranges_at_back() < context_.memory.shares().max_ranges();
  const RequeueKind kind = kind_of(cause, lane.queue_settings());
  if (!lane.queue_settings().delivery_limit && !backs_off)
    return requeue_range(lane, sequences, backoff_ms, at_back, kind);
  const auto outcome_at = [&](std::uint64_t sequence) {
    return std::pair(exceeds_limit(lane, Sequence{sequence}, cause),
                     lane.messages.redeliveries().own_attempts(Sequence{sequence}));
  };
  for (std::uint64_t at = sequences.first; at <= sequences.last;) {
    const auto [is_last, attempts] = outcome_at(at);
    std::uint64_t end = at + 1;
    while (end <= sequences.last && outcome_at(end) == std::pair(is_last, attempts)) ++end;
    if (is_last) {
      lane.messages.stats().settled += end - at;
      remove(lane, {at, end - 1}, RemovalReason::kDeliveryLimit);
    } else {
      std::int64_t retry_ms = backs_off ? retry.backoff_ms(attempts) : 0;
      if (kind == RequeueKind::kSharedCrash)
        retry_ms = std::min(retry_ms, kMaxSharedCrashBackoffMs);
      requeue_range(lane, {at, end - 1}, backoff_ms + retry_ms, at_back, kind);
    }
    at = end;
  }
}

void ShardSettler::requeue_range(Lane& lane, NumberRange sequences, std::int64_t backoff_ms,
                                 bool at_back, RequeueKind kind) {
  context_.queues.tracer().on_event(lane, sequences, v1::TraceEvent::KIND_REQUEUE,
                                    backoff_ms > 0 ? "with a backoff" : "", context_.clock.wall_ms);
  // If the log is too full for the unlogged messages, only their delivery count is at risk.
  const bool logged = lane.logged() &&
                      (sequences.last < lane.messages.unlogged_from().value || unlogged_.log_all());
  std::int64_t until_ms = 0;
  if (logged) {
    lane.messages.redeliveries().propose_requeue(sequences, kind);
  } else {
    lane.messages.redeliveries().apply_requeue(sequences, kind);
  }
  if (backoff_ms > 0) {
    until_ms = begin_backoff(lane, sequences, backoff_ms);
  } else {
    if (at_back) {
      lane.messages.make_ready_at_back(sequences);
    } else {
      lane.messages.make_ready(sequences);
    }
    on_requeued(lane, {&sequences, 1});
  }
  if (!logged) return;
  requeues_.add(lane.messages.id(), sequences, until_ms, kind);
  schedule_flush();
}

void ShardSettler::release(Lane& lane, NumberRange sequences, std::int64_t delay_ms) {
  const auto release_part = [&](NumberRange part) { release(lane, part, delay_ms); };
  if (split_at_replaced(lane, sequences, release_part)) return;
  context_.queues.tracer().on_event(lane, sequences, v1::TraceEvent::KIND_REQUEUE, "released",
                                    context_.clock.wall_ms);
  if (delay_ms > 0) {
    begin_backoff(lane, sequences, delay_ms);
    return;
  }
  lane.messages.make_ready(sequences);
  on_requeued(lane, {&sequences, 1});
}

std::int64_t ShardSettler::begin_backoff(Lane& lane, NumberRange sequences,
                                         std::int64_t backoff_ms) {
  const std::int64_t until_ms = round_up(context_.clock.wall_ms + backoff_ms);
  lane.messages.schedule_retry(sequences, until_ms);
  note_backoffs(lane);
  if (lane.groups) lane.groups->on_backoff(sequences);
  return until_ms;
}

void ShardSettler::end_backoff(Lane& lane, std::size_t& budget) {
  const std::vector<NumberRange> ended = lane.messages.end_backoff(context_.clock.wall_ms, budget);
  if (!ended.empty()) on_requeued(lane, ended);
  note_backoffs(lane);
}

void ShardSettler::log_early_retry(Lane& lane, NumberRange sequences) {
  // The log has no backoff for a message that it does not know.
  sequences.last = std::min(sequences.last, lane.messages.unlogged_from().value - 1);
  if (!lane.logged() || sequences.first > sequences.last) return;
  requeues_.add(lane.messages.id(), sequences, 0, RequeueKind::kEarlyRetry);
  schedule_flush();
}

void ShardSettler::note_backoffs(Lane& lane) {
  if (lane.messages.in_backoff() == 0) return;
  context_.queues.note_backoff(lane);
  context_.queues.note_expiring(lane, context_.clock.wall_ms);
}

void ShardSettler::on_requeued(Lane& lane, std::span<const NumberRange> ranges) {
  if (lane.groups) {
    for (const NumberRange& range : ranges) lane.groups->on_requeued(range);
  }
  context_.queues.note_ready(lane, context_.clock.wall_ms);
}

void ShardSettler::propose_dead(DeadBatch& dead) {
  for (auto& chunk : dead.messages.take(kMaxRangesPerCommand)) {
    DeadLetterCommand command;
    command.reason = dead.reason;
    command.error = dead.error;
    for (QueueRanges& part : chunk) {
      Lane* lane = context_.queues.find(part.queue);
      if (lane == nullptr) continue;  // the queue has been deleted
      const std::uint64_t first = lane->messages.proposed().next_dead_number;
      std::uint64_t next = first;
      for (const NumberRange& range : part.sequences) next += range.count();
      lane->messages.proposed().next_dead_number = next;
      command.queues.push_back({part.queue, first, std::move(part.sequences)});
    }
    if (command.queues.empty()) continue;
    ShardCommand proposed(std::move(command));
    // Always fsync dead letters. Target queues deduplicate them by number, so a number reused after
    // a crash would make them discard a new dead letter.
    if (leader_.propose(proposed, true)) continue;
    // The log is out of disk space, including its reserve. Restore each queue's dead-letter
    // counter, and keep the messages for a retry on the next tick.
    for (DeadRanges& part : std::get<DeadLetterCommand>(proposed).queues) {
      context_.queues.find(part.queue)->messages.proposed().next_dead_number = part.first_number;
      for (const NumberRange& range : part.sequences) dead.messages.add(part.queue, range);
    }
  }
}

std::uint64_t ShardSettler::cancel_delayed(Lane& lane, NumberRange sequences) {
  const std::vector<NumberRange> waiting = lane.messages.find_waiting(sequences, context_.disk);
  std::uint64_t count = 0;
  lane.messages.take_delayed(waiting);
  for (const NumberRange& range : waiting) {
    remove(lane, range, RemovalReason::kPurged);
    count += range.count();
  }
  count_dropped(lane, DiscardReason::kPurged, count);
  if (count > 0) context_.queues.note_delay(lane);
  return count;
}

template <typename Command>
void ShardSettler::propose_batch(SettlementBatch& batch, bool sync) {
  for (auto& chunk : batch.take(kMaxRangesPerCommand)) {
    ShardCommand command(Command{std::move(chunk)});
    if (leader_.propose(command, sync)) continue;
    // Even the log's reserved disk space is full. Retry on the next tick.
    batch.put_back(std::get<Command>(command).queues);
  }
}

Duration ShardSettler::flush_due_in() const {
  if (leader_.has_unwritten() || !flush_scheduled_) return Duration::zero();
  return std::max(flush_due_ - context_.clock.now, Duration::zero());
}

void ShardSettler::flush_if_due() {
  if (flush_due_in() > Duration::zero()) return context_.unflushed.push_back(this);
  flush();
}

void ShardSettler::flush() {
  flush_scheduled_ = false;
  waiting_acks_ = 0;
  // A policy can add dead-lettering to a queue that has unlogged messages.
  if (!dead_.empty() && !unlogged_.log_all()) return;
  // Log requeues before removals, because a message can be requeued, redelivered and removed in one
  // loop iteration.
  propose_batch<RequeueCommand>(requeues_, false);
  if (!requeues_.empty()) return;
  if (!removals_.empty()) {
    if (context_.holds_removals) return;
    propose_batch<SettleCommand>(removals_, sync_removals_);
    // A message must not leave a last-value queue before the one that it has replaced.
    if (!removals_.empty()) return;
    sync_removals_ = false;
  }
  for (DeadBatch& dead : dead_) propose_dead(dead);
  std::erase_if(dead_, [](const DeadBatch& dead) { return dead.messages.empty(); });
  if (has_unflushed()) return;
  sync_removals_ = false;
  for (DeferredReply& reply : replies_) leader_.reply_after_commit(std::move(reply));
  replies_.clear();
}

std::vector<DeferredReply> ShardSettler::abandon() {
  removals_ = requeues_ = {};
  dead_.clear();
  return std::exchange(replies_, {});
}

void ShardSettler::reply_after_removals(DeferredReply reply, bool sync) {
  if (!has_unflushed() && !leader_.has_pending()) return leader_.send(std::move(reply));
  replies_.push_back(std::move(reply));
  sync_removals_ = sync_removals_ || sync;
  schedule_flush();
}

void ShardSettler::schedule_flush(Duration delay) {
  const TimePoint due = context_.clock.now + delay;
  flush_due_ = flush_scheduled_ ? std::min(flush_due_, due) : due;
  if (std::exchange(flush_scheduled_, true)) return;
  context_.unflushed.push_back(this);
}

void ShardSettler::on_tick() {
  drops_.on_tick(context_.clock.now);
  if (!flush_scheduled_ && (has_unflushed() || !replies_.empty())) schedule_flush();
}

}  // namespace segue::node
