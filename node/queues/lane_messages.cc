#include "node/queues/lane_messages.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "common/base/check.h"
#include "common/base/ranges_within.h"

namespace segue::node {

LaneMessages::LaneMessages(QueueId id, ShardId shard, QueueTotals& totals)
    : id_(id), expiry_(is_delay_lane(id)), shard_(shard), totals_(&totals) {
  join_totals();
}

LaneMessages::~LaneMessages() {
  leave_totals();
}

void LaneMessages::join_totals() {
  ++totals_->queues;
  if (!is_delay_lane(id_)) totals_->ready += ready_;
  totals_->unacked += unacked_;
}

void LaneMessages::leave_totals() {
  --totals_->queues;
  if (!is_delay_lane(id_)) totals_->ready -= ready_;
  totals_->unacked -= unacked_;
}

void LaneMessages::attach_totals(QueueTotals& totals, std::uint64_t stored_bytes) {
  leave_totals();
  totals_ = &totals;
  join_totals();
  totals_->body_bytes += window_.unstored_bytes() + stored_bytes;
}

void LaneMessages::set_ready(std::uint64_t ready) {
  if (!is_delay_lane(id_)) totals_->ready += ready - ready_;
  ready_ = ready;
}

void LaneMessages::end_unacked(std::uint64_t count) {
  SEGUE_CHECK(unacked_ >= count);
  unacked_ -= count;
  totals_->unacked -= count;
}

void LaneMessages::track_ready_bytes(const storage::MessageStore* disk) {
  if (std::exchange(sizes_, disk) == disk) return;
  ready_bytes_ = 0;
  if (disk == nullptr) return;
  for (const RangeSet* requeued :
       {&sets_->requeued, &sets_->back.messages(), &deferred().messages()}) {
    for (const auto& [first, last] : requeued->ranges()) {
      ready_bytes_ += window_.body_bytes(id_, {first, last}, *disk);
    }
  }
  if (cursor_ >= window_.end()) return;
  ready_bytes_ += window_.body_bytes(id_, {cursor_.value, window_.end().value - 1}, *disk);
  NumberRange unavailable;
  for (std::uint64_t at = cursor_.value; find_unavailable(at, &unavailable);
       at = unavailable.last + 1) {
    ready_bytes_ -=
        window_.body_bytes(id_, {std::max(unavailable.first, at), unavailable.last}, *disk);
  }
}

std::optional<Sequence> LaneMessages::oldest_ready(const storage::MessageStore& disk) const {
  if (ready_ == 0) return {};
  std::optional<NumberRange> head =
      sets_->requeued.empty() ? undelivered_head(disk) : sets_->requeued.front();
  for (const RangeSet* other : {&sets_->back.messages(), &deferred().messages()}) {
    if (!other->empty() && (!head || other->front().first < head->first)) head = other->front();
  }
  if (!head) return {};
  return Sequence{head->first};
}

void LaneMessages::on_lost(std::uint64_t count) {
  subtract_ready(count);
  if (count > 0) track_ready_bytes(std::exchange(sizes_, nullptr));
}

Status LaneMessages::check_counts(const storage::MessageStore& disk, Phase phase) const {
  std::string errors;
  const auto expect = [&](const char* name, std::uint64_t cached, std::uint64_t counted) {
    if (cached != counted) errors += fmt::format("; {}: {}, recounted {}", name, cached, counted);
  };
  expect("unstored bytes", window_.unstored_bytes(), window_.count_unstored_bytes());
  if (phase != Phase::kFollowing) {
    RangeSet ready;
    for (const NumberRange& range : find_waiting({1, window_.end().value}, disk)) ready.add(range);
    // Of the available messages before the cursor, only those in these three sets are ready. A
    // message that is in two of them, or is no longer available, makes the counts differ.
    RangeSet taken = ready;
    taken.remove({cursor_.value, std::max(cursor_, window_.end()).value});
    for (const RangeSet* passed : {&requeued(), &sets_->back.messages(), &deferred().messages()}) {
      std::uint64_t available = 0;
      for (const auto& [first, last] : passed->ranges()) available += taken.remove({first, last});
      expect("requeued or deferred messages", passed->count(), available);
    }
    for (const auto& [first, last] : taken.ranges()) ready.remove({first, last});
    expect("ready messages", ready_, ready.count());
    std::uint64_t bytes = 0;
    for (const auto& [first, last] : ready.ranges())
      bytes += window_.body_bytes(id_, {first, last}, disk);
    expect("ready bytes", ready_bytes_, sizes_ != nullptr ? bytes : 0);
    // A taken message is either unacknowledged, or waits for its removal to commit.
    for (const auto& [first, last] : replaced().ranges()) taken.add({first, last});
    if (phase == Phase::kSettled || unacked_ > taken.count())
      expect("unacknowledged messages", unacked_, taken.count());
  }
  if (errors.empty()) return {};
  return Status(Code::kInternalError, fmt::format("lane {} of queue {}{}", priority_of_lane(id_),
                                                  queue_of_lane(id_).value, errors));
}

// ---- Applying committed commands

MessageWindow::Appended LaneMessages::append(Sequence first, const MessageBatchPtr& batch,
                                             std::span<const std::uint32_t> positions,
                                             std::int64_t arrived_ms) {
  const MessageWindow::Appended added = window_.append(first, batch, positions, arrived_ms);
  totals_->body_bytes += added.body_bytes;
  expiry_.on_enqueued(*batch);
  proposed_.next_sequence = std::max(proposed_.next_sequence, window_.end());
  return added;
}

void LaneMessages::apply_enqueue(Sequence first, const MessageBatchPtr& batch,
                                 std::span<const std::uint32_t> positions,
                                 std::int64_t arrived_ms) {
  const MessageWindow::Appended added = append(first, batch, positions, arrived_ms);
  set_ready(ready_ + added.count);
  if (sizes_ != nullptr) ready_bytes_ += added.body_bytes;
  stats_.enqueued += added.count;
}

void LaneMessages::apply_enqueue_dead(Sequence first, const MessageBatchPtr& batch,
                                      std::span<const std::uint32_t> positions,
                                      std::int64_t time_ms, std::uint64_t first_number) {
  append(first, batch, positions, time_ms);
  const std::uint64_t count = positions.empty() ? batch->count() : positions.size();
  apply_dead(
      {{first.value, first.value + count - 1}, first_number, v1::DEAD_REASON_MAXLEN, time_ms});
}

void LaneMessages::apply_dead(const DeadLetters::Range& range) {
  sets_.edit().dead.add(range);
  redeliveries_.erase(range.sequences);
  sets_.edit().removing.remove(range.sequences);
  sets_.edit().dying.remove(range.sequences);
  sets_.edit().backoff.erase(range.sequences);
  proposed_.next_dead_number = std::max(proposed_.next_dead_number, range.last_number() + 1);
}

void LaneMessages::apply_settle(NumberRange range, storage::MessageStore& disk) {
  totals_->body_bytes -= window_.settle(id_, range, disk);
  redeliveries_.erase(range);
  if (!sets_.allocated()) return;
  Sets& sets = sets_.edit();
  if (!sets.removing.empty()) sets.removing.remove(range);
  if (!sets.dead.empty()) sets.dead.remove(range);
  if (!sets.reserved.empty()) sets.reserved.remove(range);
  sets.backoff.erase(range);
}

void LaneMessages::apply_watermark(Sequence watermark) {
  redeliveries_.raise_watermark(watermark);
  proposed_.watermark = std::max(proposed_.watermark, watermark);
}

// ---- Checkpoints and recovery

bool LaneMessages::save(v1::QueueState& state) const {
  const Sequence committed = window_.committed_through();
  if (committed == Sequence{0}) return false;
  state.set_queue_id(id_.value);
  state.set_next_sequence(committed.value + 1);
  redeliveries_.save(state, committed);
  expiry_.save(state);
  if (!is_delay_lane(id_)) window_.save_arrivals(state);
  for (auto range = dead().from_number(0); range;
       range = dead().from_number(range->last_number() + 1)) {
    v1::DeadRange& saved = *state.add_dead();
    saved.set_first_sequence(range->sequences.first);
    saved.set_last_sequence(range->sequences.last);
    saved.set_first_number(range->first_number);
    saved.set_reason(range->reason);
    saved.set_time_ms(range->time_ms);
    saved.set_error(range->error);
  }
  state.set_dead_transient_id(dead().transient_id());
  return true;
}

std::uint64_t LaneMessages::save_backoffs(NumberRange range, std::size_t& budget,
                                          SavedBackoffs& saved) const {
  NumberRange found;
  if (!sets_->backoff.find_from(range.first, &found)) return 0;
  const RetrySchedule::Map& spans = sets_->backoff.spans();
  for (auto next = spans.find(found.first); next != spans.end(); ++next, --budget) {
    const auto& [first, span] = *next;
    if (first > range.last) break;
    if (budget == 0) return first;
    v1::RestingRange& added = *saved.Add();
    added.set_first(first);
    added.set_last(std::min(span.last, range.last));
    added.set_until_ms(span.until_ms);
  }
  return 0;
}

void LaneMessages::restore(const v1::QueueState& state) {
  window_.restore_end(Sequence{state.next_sequence()});
  redeliveries_.restore(state);
  expiry_.restore(state);
  if (!state.arrivals().empty()) window_.restore_arrivals(state);
  proposed_.watermark = redeliveries_.watermark();
  for (const v1::DeadRange& saved : state.dead()) {
    apply_dead({{saved.first_sequence(), saved.last_sequence()},
                saved.first_number(),
                saved.reason(),
                saved.time_ms(),
                saved.error()});
  }
  set_dead_transient_id(state.dead_transient_id());
  for (const v1::RestingRange& saved : state.resting()) {
    schedule_retry({saved.first(), saved.last()}, saved.until_ms());
  }
}

Step LaneMessages::prepare_to_serve(const storage::MessageStore& disk,
                                    const v1::LaneHandover* saved, std::int64_t now_ms,
                                    Preparation& progress, std::size_t& budget) {
  if (progress.is_counting) return discount_unavailable(disk, progress.sequence, budget);
  if (saved != nullptr) {
    if (adopt_backoffs(*saved, progress, budget) == Step::kRetryLater) return Step::kRetryLater;
  } else if (sets_.allocated()) {
    sets_.edit().backoff.take_due(now_ms, budget);
    if (budget == 0) return Step::kRetryLater;
  }
  const storage::StoredQueue stored = disk.stored(id_);
  set_ready(stored.messages + window_.count_unstored());
  cursor_ = stored.messages > 0 ? stored.first_valid : Sequence{1};
  if (saved != nullptr) cursor_ = std::max(cursor_, Sequence{saved->cursor()});
  sizes_ = is_delay_lane(id_) ? nullptr : &disk;
  ready_bytes_ = 0;
  if (sizes_ != nullptr && cursor_ < window_.end())
    ready_bytes_ = window_.body_bytes(id_, {cursor_.value, window_.end().value - 1}, disk);
  progress = {.is_counting = true};
  return discount_unavailable(disk, progress.sequence, budget);
}

Step LaneMessages::adopt_backoffs(const v1::LaneHandover& saved, Preparation& progress,
                                  std::size_t& budget) {
  for (; budget > 0; --budget) {
    const bool has_next = progress.listed_backoffs < saved.resting_size();
    const v1::RestingRange* next = has_next ? &saved.resting(progress.listed_backoffs) : nullptr;
    NumberRange ended;
    const bool has_logged = sets_->backoff.find_from(progress.sequence, &ended);
    ended.first = std::max(ended.first, progress.sequence);
    if (has_next) ended.last = std::min(ended.last, next->first() - 1);
    if (has_logged && ended.first <= ended.last) {
      schedule_retry(ended, 0);
    } else if (has_next) {
      schedule_retry({next->first(), next->last()}, next->until_ms());
      progress.sequence = next->last() + 1;
      ++progress.listed_backoffs;
    } else {
      return Step::kDone;
    }
  }
  return Step::kRetryLater;
}

Step LaneMessages::discount_unavailable(const storage::MessageStore& disk, std::uint64_t& at,
                                        std::size_t& budget) {
  for (NumberRange range; find_unavailable(at, &range); at = range.last + 1, --budget) {
    if (budget == 0) return Step::kRetryLater;
    range.first = std::max(range.first, at);
    // Dead letters and backoffs can refer to messages that no longer exist, because a power loss
    // can undo a settle after the message's file was deleted.
    for (NumberRange rest = range; const auto present = first_present(rest, disk);) {
      subtract_ready(present->count());
      rest.first = present->last + 1;
    }
    if (range.last < cursor_.value) continue;
    range.first = std::max(range.first, cursor_.value);
    subtract_ready_bytes(window_.body_bytes(id_, range, disk));
    // Move the cursor past the leading backoffs, so that no later call visits them again.
    const bool is_leading = in_backoff() > 0 && at <= cursor_.value &&
                            !first_present({cursor_.value, range.first - 1}, disk);
    if (is_leading) cursor_ = std::min(Sequence{range.last + 1}, window_.end());
  }
  return Step::kDone;
}

void LaneMessages::finish_replay(const storage::MessageStore& disk) {
  redeliveries_.finish_replay();
  stats_.enqueued = ready_;
  window_.open_gap(disk.stored(id_).messages > 0 ? cursor_ : window_.end());
  proposed_.next_sequence = window_.end();
  // Assume that recovered messages have TTLs until an expiry scan shows otherwise.
  expiry_.set_has_message_ttl(ready_ + in_backoff() > 0);
  expiry_.end_zero_ttl_grace(window_.end());
}

void LaneMessages::hand_over(v1::LaneHandover& saved) {
  saved.set_id(id_.value);
  // The cursor may have passed messages that were settled unlogged, and that no replica knows.
  saved.set_cursor(std::min(cursor_, unlogged_from_).value);
  saved.set_unacked(unacked_);
  restore_positions({1, cursor_.value});
  write_ranges(sets_->requeued.ranges(), saved.mutable_requeued());
  write_ranges(deferred().messages().ranges(), saved.mutable_deferred());
  write_ranges(replaced().ranges(), saved.mutable_replaced());
  end_replaced({1, cursor_.value});
  if (sets_.allocated()) sets_.edit().deferred = {};
  std::size_t unlimited = SIZE_MAX;
  save_backoffs({1, UINT64_MAX}, unlimited, *saved.mutable_resting());
  redeliveries_.hand_over(saved);

  end_unacked(unacked_);
  if (sets_.allocated()) sets_.edit().requeued = sets_.edit().removing = sets_.edit().dying = {};
  track_ready_bytes(nullptr);
  // The result of an expiry scan that is in progress will be ignored.
  expiry_.schedule_rescan({1, window_.applied_through().value});
}

bool LaneMessages::can_resume(const v1::LaneHandover& saved) const {
  const auto all_below = [](const auto& ranges, std::uint64_t end) {
    return std::all_of(ranges.begin(), ranges.end(), [end](const auto& range) {
      return range.first() > 0 && range.first() <= range.last() && range.last() < end;
    });
  };
  return saved.cursor() <= window_.end().value && saved.unacked() < saved.cursor() &&
         all_below(saved.requeued(), saved.cursor()) &&
         all_below(saved.deferred(), saved.cursor()) &&
         all_below(saved.replaced(), saved.cursor()) &&
         all_below(saved.released(), window_.end().value) &&
         all_below(saved.resting(), window_.end().value);
}

void LaneMessages::resume(const v1::LaneHandover& saved) {
  const auto count_bytes = [this](const v1::Range& range) {
    if (sizes_ != nullptr)
      ready_bytes_ += window_.body_bytes(id_, {range.first(), range.last()}, *sizes_);
  };
  for (const v1::Range& range : saved.requeued()) {
    sets_.edit().requeued.add({range.first(), range.last()});
    count_bytes(range);
  }
  for (const v1::Range& range : saved.deferred()) {
    sets_.edit().deferred.add_unchecked({range.first(), range.last()});
    count_bytes(range);
  }
  for (const v1::Range& range : saved.replaced())
    sets_.edit().replaced.add({range.first(), range.last()});
  subtract_ready(saved.unacked() - std::min(saved.unacked(), replaced().count()));
  unacked_ += saved.unacked();
  totals_->unacked += saved.unacked();
  redeliveries_.resume(saved);
}

void LaneMessages::forget_proposed(storage::MessageStore& disk) {
  unlogged_from_ = kNoSequence;
  const Sequence committed = window_.committed_through();
  if (committed.next() < proposed_.next_sequence)
    apply_settle({committed.value + 1, proposed_.next_sequence.value - 1}, disk);
  window_.release_uncommitted();
  redeliveries_.limit_watermark(committed);
  proposed_ = {window_.end(), redeliveries_.watermark(), proposed_.next_dead_number};
  redeliveries_.forget_proposed();
}

void LaneMessages::start_empty() {
  cursor_ = proposed_.next_sequence = std::max(proposed_.next_sequence, window_.end());
  window_.clear(cursor_);
  sets_ = {};
  redeliveries_.clear_counts();
  expiry_.set_has_message_ttl(false);
  set_ready(0);
  ready_bytes_ = 0;
}

// ---- Delivering

LaneMessages::Next LaneMessages::next(std::uint32_t max_count, std::int64_t now_ms) {
  if (!sets_.allocated()) return next_undelivered(max_count, now_ms);
  if (!by_sequence_ && has_requeued())
    return next_requeued(sets_->requeued.front(), max_count, now_ms);
  if (const auto range = deferred().first_unchecked())
    return next_requeued(*range, max_count, now_ms);
  if (by_sequence_ || requeued_count() == 0) return next_undelivered(max_count, now_ms);
  Next next = next_undelivered(max_count, now_ms);
  const std::uint64_t position = sets_->back.position();
  if (next.wait == Wait::kEmpty || cursor_.value >= position) {
    return next_requeued(advance_back(), max_count, now_ms);
  }
  next.run.count =
      static_cast<std::uint32_t>(std::min<std::uint64_t>(next.run.count, position - cursor_.value));
  return next;
}

void LaneMessages::select_by_sequence(bool on) {
  by_sequence_ = on;
  if (on) restore_positions({1, cursor_.value});
  if (!on && sets_.allocated()) sets_.edit().unkeyed = {};
}

void LaneMessages::forget_keys() {
  if (!sets_.allocated()) return;
  Sets& sets = sets_.edit();
  sets.unkeyed = sets.requeued;
  for (const auto& [first, span] : sets.backoff.spans()) sets.unkeyed.add({first, span.last});
}

std::optional<NumberRange> LaneMessages::first_unkeyed() const {
  if (!sets_.allocated()) return std::nullopt;
  const RangeSet& unkeyed = sets_->unkeyed;
  if (unkeyed.empty() || unkeyed.front().first >= cursor_.value) return std::nullopt;
  return NumberRange{unkeyed.front().first, std::min(unkeyed.front().last, cursor_.value - 1)};
}

LaneMessages::Next LaneMessages::next_unkeyed(std::uint32_t max_count) {
  const std::optional<NumberRange> range = first_unkeyed();
  if (!range) return {};
  const std::optional<MessageRun> run = window_.find_in_memory(*range);
  if (run) return {Wait::kNothing, run->part(0, std::min(run->count, max_count))};
  sets_.edit().wanted = Sequence{0};
  return {Wait::kDisk, {}};
}

bool LaneMessages::is_in_backoff(Sequence sequence) const {
  NumberRange range;
  return sets_->backoff.find_from(sequence.value, &range) && range.first <= sequence.value;
}

NumberRange LaneMessages::advance_back() {
  const NumberRange range = sets_.edit().back.pop();
  sets_.edit().requeued.add(range);
  return range;
}

void LaneMessages::restore_positions(NumberRange range) {
  if (sets_->back.empty()) return;
  Sets& sets = sets_.edit();
  while (const auto part = sets.back.extract(range)) sets.requeued.add(*part);
}

void LaneMessages::gather_ready(NumberRange range) {
  restore_positions(range);
  if (deferred().messages().empty()) return;
  Sets& sets = sets_.edit();
  while (const auto part = sets.deferred.extract(range)) sets.requeued.add(*part);
}

void LaneMessages::remove_passed(NumberRange range) {
  sets_.edit().requeued.remove(range);
  sets_.edit().deferred.remove(range);
}

LaneMessages::Next LaneMessages::next_at(Sequence sequence, std::uint32_t max_count,
                                         std::int64_t now_ms) {
  NumberRange range;
  const bool found = sets_->requeued.find_from(sequence.value, &range);
  if (!found || range.first > sequence.value || max_count == 0) return {};
  Next next = next_requeued({sequence.value, range.last}, max_count, now_ms);
  if (next.wait == Wait::kDisk) sets_.edit().wanted = sequence;
  return next;
}

LaneMessages::Next LaneMessages::next_requeued(NumberRange range, std::uint32_t max_count,
                                               std::int64_t now_ms) const {
  auto run = window_.find_in_memory(range);
  if (!run) return {Wait::kDisk, {}};
  run->count = std::min(run->count, max_count);
  return check_deliverable(*std::move(run), now_ms);
}

LaneMessages::Next LaneMessages::next_undelivered(std::uint32_t max_count, std::int64_t now_ms) {
  skip_dead_gap();
  if (window_.has_gap() && cursor_ >= window_.gap_begin()) {
    // The next message is only on disk, so no prefetched messages are left. Reset the prefetch
    // counter, which may still include messages that were removed without being delivered.
    window_.reset_read_ahead();
    return {Wait::kDisk, {}};
  }
  const Sequence through =
      window_.has_gap() ? Sequence{window_.gap_begin().value - 1} : window_.applied_through();
  auto run = first_undelivered(through);
  if (!run) {
    cursor_ = std::max(cursor_, through.next());
    window_.reset_read_ahead();
    if (window_.has_gap()) return {Wait::kDisk, {}};
    on_lost(undelivered());
    return {};
  }
  // Skip settled messages now, even if nothing can be delivered yet. The delivery limit,
  // redeliveries_.watermark(), is raised only a fixed distance past the cursor. If the cursor
  // stayed before a long run of settled messages, the limit would never reach the next ready
  // message.
  cursor_ = run->first;
  run->count = std::min(run->count, max_count);
  return check_deliverable(*std::move(run), now_ms);
}

LaneMessages::Next LaneMessages::check_deliverable(MessageRun run, std::int64_t now_ms) const {
  if (durable() && run.last() > redeliveries_.watermark()) {
    if (run.first > redeliveries_.watermark()) return {Wait::kWatermark, {}};
    run.count = static_cast<std::uint32_t>(redeliveries_.watermark().value - run.first.value + 1);
  }
  const bool expired = expiry_.trim_at_boundary(run, now_ms);
  return {expired ? Wait::kExpired : Wait::kNothing, std::move(run)};
}

std::optional<MessageRun> LaneMessages::first_undelivered(Sequence through) {
  while (true) {
    auto run = window_.messages().first_run(cursor_, through);
    NumberRange unavailable;
    if (!run || !find_unavailable(run->first.value, &unavailable) ||
        unavailable.first > run->last().value)
      return run;
    if (unavailable.first > run->first.value) {
      run->count = static_cast<std::uint32_t>(unavailable.first - run->first.value);
      return run;
    }
    cursor_ = Sequence{unavailable.last + 1};
    if (cursor_ > through) return std::nullopt;
  }
}

void LaneMessages::skip_dead_gap() {
  if (!sets_.allocated() || sets_->dead.empty() || window_.loading()) return;
  NumberRange dead_range;
  while (window_.has_gap() && sets_->dead.find_from(window_.gap_begin().value, &dead_range) &&
         dead_range.first <= window_.gap_begin().value) {
    // Dead letters are never delivered, so there is no need to load them.
    if (cursor_ == window_.gap_begin()) cursor_ = Sequence{dead_range.last + 1};
    window_.shrink_gap(Sequence{dead_range.last + 1});
  }
}

bool LaneMessages::find_unavailable(std::uint64_t sequence, NumberRange* found) const {
  if (!sets_.allocated()) return false;
  bool any = false;
  const auto search = [&](const auto& set) {
    NumberRange range;
    if (set.empty() || !set.find_from(sequence, &range)) return;
    if (!any || range.first < found->first) *found = range;
    any = true;
  };
  search(sets_->removing);
  search(sets_->dead);
  search(sets_->backoff);
  return any;
}

bool LaneMessages::is_unavailable(Sequence sequence) const {
  NumberRange unavailable;
  return find_unavailable(sequence.value, &unavailable) && unavailable.first <= sequence.value;
}

void LaneMessages::take_ready(const MessageRun& run) {
  subtract_ready(run.count);
  subtract_ready_bytes(run.body_bytes());
  if (run.first < cursor_) {
    remove_passed({run.first.value, run.last().value});
  } else {
    advance_cursor(run);
  }
}

void LaneMessages::advance_cursor(const MessageRun& run) {
  SEGUE_CHECK(cursor_ <= run.first && run.last() < window_.end());
  SEGUE_CHECK(!durable() || run.last() <= redeliveries_.watermark());
  if (window_.has_gap()) window_.consume_read_ahead(run.body_bytes());
  cursor_ = run.last().next();
}

void LaneMessages::skip(const MessageRun& run) {
  const NumberRange range{run.first.value, run.last().value};
  if (run.first < cursor_) {
    remove_passed(range);
  } else {
    advance_cursor(run);
  }
  sets_.edit().requeued.add(range);
}

void LaneMessages::defer_awaited(const MessageRun& run) {
  Sets& sets = sets_.edit();
  std::uint32_t count = 0;
  for (; count < run.count; ++count) {
    const auto hash = sets.deferred.awaited()->find(run.batch->header(run.begin + count));
    if (!hash) break;
    sets.deferred.add(run.first.value + count, *hash);
  }
  if (count == 0) return;
  if (run.first < cursor_) {
    sets.requeued.remove({run.first.value, run.first.value + count - 1});
  } else {
    advance_cursor(run.part(0, count));
  }
}

void LaneMessages::take(const MessageRun& run) {
  take_ready(run);
  unacked_ += run.count;
  totals_->unacked += run.count;
}

void LaneMessages::pass_over(Sequence last, bool awaits_keys, const storage::MessageStore& disk) {
  if (last < cursor_) return;
  for (const NumberRange& range : find_waiting({cursor_.value, last.value}, disk)) {
    if (awaits_keys) {
      sets_.edit().deferred.add_unchecked(range);
    } else {
      sets_.edit().requeued.add(range);
      if (by_sequence_) add_unkeyed(range);
    }
  }
  skip_to(last.next());
}

std::vector<NumberRange> LaneMessages::take_anywhere(NumberRange range, bool awaits_keys,
                                                     const storage::MessageStore& disk) {
  const std::vector<NumberRange> found = find_waiting(range, disk);
  if (!found.empty()) pass_over(Sequence{found.back().last}, awaits_keys, disk);
  std::vector<NumberRange> taken = withdraw(found);
  for (const NumberRange& part : taken) {
    end_unkeyed(part);
    unacked_ += part.count();
    totals_->unacked += part.count();
  }
  return taken;
}

bool LaneMessages::take_cancelled(NumberRange range, bool awaits_keys,
                                  const storage::MessageStore& disk) {
  if (first_present(range, disk) || !ranges_within(replaced(), range).empty()) return false;
  pass_over(Sequence{range.last}, awaits_keys, disk);
  add_cancelled(range);
  unacked_ += range.count();
  totals_->unacked += range.count();
  return true;
}

void LaneMessages::make_ready(NumberRange range) {
  sets_.edit().requeued.add(range);
  on_requeued(range);
}

void LaneMessages::make_ready_at_back(NumberRange range) {
  sets_.edit().back.push(range, window_.end().value);
  on_requeued(range);
}

void LaneMessages::on_requeued(NumberRange range) {
  set_ready(ready_ + range.count());
  if (sizes_ != nullptr) ready_bytes_ += window_.body_bytes(id_, range, *sizes_);
  schedule_expiry_rescan(range);
}

void LaneMessages::schedule_expiry_rescan(NumberRange range) {
  if (!expiry_.may_expire()) return;
  if (window_.has_memory()) window_.edit_messages().schedule_expiry_rescan(range);
  expiry_.schedule_rescan(range);
}

void LaneMessages::schedule_retry(NumberRange range, std::int64_t until_ms) {
  if (until_ms > 0) {
    sets_.edit().backoff.add(range, until_ms);
    sets_.edit().reserved.remove(range);
    schedule_expiry_rescan(range);
  } else if (sets_.allocated()) {
    sets_.edit().backoff.erase(range);
  }
}

std::vector<NumberRange> LaneMessages::end_backoff(std::int64_t now_ms, std::size_t& budget) {
  if (!sets_.allocated()) return {};
  std::vector<NumberRange> ended = sets_.edit().backoff.take_due(now_ms, budget);
  for (const NumberRange& range : ended) {
    if (range.first < cursor_.value) {
      make_ready({range.first, std::min(range.last, cursor_.value - 1)});
    }
    if (range.last < cursor_.value) continue;
    // After a restart, the delivery cursor may not have reached these messages yet. They will be
    // delivered when it does, so they only need to be counted as ready.
    const NumberRange ahead{std::max(range.first, cursor_.value), range.last};
    on_requeued(ahead);
    end_unkeyed(ahead);
  }
  return ended;
}

// ---- Taking ready messages without delivering them

LaneMessages::Purged LaneMessages::take_all() {
  Purged taken;
  taken.count = ready_ + in_backoff();
  gather_ready({1, cursor_.value});
  if (sets_.allocated()) {
    taken.ready = std::exchange(sets_.edit().requeued, {});
    taken.backoff = std::exchange(sets_.edit().backoff, {});
    sets_.edit().unkeyed = {};
  }
  if (ready_ > 0 && cursor_ < window_.end()) {
    taken.ready.add({cursor_.value, window_.end().value - 1});
    NumberRange unavailable;
    for (std::uint64_t at = cursor_.value; find_unavailable(at, &unavailable);
         at = unavailable.last + 1) {
      taken.ready.remove({std::max(unavailable.first, at), unavailable.last});
    }
  }
  cursor_ = window_.end();
  window_.shrink_gap(window_.gap_end());
  window_.reset_read_ahead();
  set_ready(0);
  ready_bytes_ = 0;
  return taken;
}

std::optional<NumberRange> LaneMessages::undelivered_head(const storage::MessageStore& disk) const {
  Sequence from = cursor_;
  while (const auto run = window_.first_range(id_, from, disk)) {
    NumberRange unavailable;
    if (!find_unavailable(run->first, &unavailable) || unavailable.first > run->last) return run;
    if (unavailable.first > run->first) return NumberRange{run->first, unavailable.first - 1};
    from = Sequence{unavailable.last + 1};
  }
  return {};
}

void LaneMessages::skip_to(Sequence sequence) {
  cursor_ = sequence;
  // Do not prefetch the skipped messages. If a read of them is already in progress, finish_load()
  // discards its result.
  if (window_.has_gap() && cursor_ > window_.gap_begin()) {
    window_.reset_read_ahead();
    window_.shrink_gap(cursor_);
  }
}

std::optional<NumberRange> LaneMessages::find_head(const storage::MessageStore& disk) {
  const RangeSet& waiting = deferred().messages();
  if (!waiting.empty() && (!has_requeued() || waiting.front().first < requeued().front().first))
    return waiting.front();
  if (has_requeued()) return sets_->requeued.front();
  std::optional<NumberRange> head = undelivered_head(disk);
  if (sets_->back.empty()) return head;
  if (!head || head->first >= sets_->back.position()) return advance_back();
  head->last = std::min(head->last, sets_->back.position() - 1);
  return head;
}

std::optional<NumberRange> LaneMessages::seek_head(const storage::MessageStore& disk) {
  if (ready_ == 0) return {};
  const std::optional<NumberRange> head = find_head(disk);
  if (head && head->first < cursor_.value) return head;
  // If every expiry discarded the read in progress, a consumer would never get a message.
  if (head && !window_.loading()) skip_to(Sequence{head->first});
  return head;
}

std::optional<NumberRange> LaneMessages::take_head(std::uint64_t max_count,
                                                   std::uint64_t enough_bytes,
                                                   const storage::MessageStore& disk) {
  if (ready_ == 0 || max_count == 0) return {};
  std::optional<NumberRange> head = find_head(disk);
  if (!head) return {};
  head->last = std::min(head->last, head->first + std::min(max_count, ready_) - 1);
  std::uint64_t bytes = window_.body_bytes(id_, *head, disk);
  if (bytes >= enough_bytes) {
    // Use binary search to find the fewest messages whose bodies total at least `enough_bytes`.
    std::uint64_t low = head->first;
    while (low < head->last) {
      const std::uint64_t middle = low + (head->last - low) / 2;
      const std::uint64_t prefix_bytes = window_.body_bytes(id_, {head->first, middle}, disk);
      if (prefix_bytes >= enough_bytes) {
        head->last = middle;
        bytes = prefix_bytes;
      } else {
        low = middle + 1;
      }
    }
  }
  if (head->first < cursor_.value) {
    remove_passed(*head);
  } else {
    window_.consume_read_ahead(bytes);
    skip_to(Sequence{head->last + 1});
  }
  subtract_ready_bytes(bytes);
  set_ready(ready_ - head->count());
  return head;
}

std::vector<NumberRange> LaneMessages::withdraw(const std::vector<NumberRange>& found) {
  std::vector<NumberRange> taken;
  if (found.empty()) return taken;
  std::uint64_t count = 0;
  Sets& sets = sets_.edit();
  const auto take = [&](std::uint64_t first, std::uint64_t last) {
    taken.push_back({first, last});
    count += last - first + 1;
  };
  for (const NumberRange& range : found) {
    gather_ready(range);
    // Before the delivery position (`cursor_`), only requeued messages are ready.
    NumberRange ready;
    std::uint64_t at = range.first;
    const std::uint64_t requeued_last = std::min(range.last, cursor_.value - 1);
    while (at <= requeued_last && sets.requeued.find_from(at, &ready) &&
           ready.first <= requeued_last) {
      const NumberRange part{std::max(at, ready.first), std::min(ready.last, requeued_last)};
      sets.requeued.remove(part);
      take(part.first, part.last);
      at = part.last + 1;
    }
    // Take the ready messages at or after `cursor_`. Skip dead letters, messages in retry backoff
    // and messages that are already being removed.
    at = std::max(range.first, cursor_.value);
    while (at <= range.last) {
      NumberRange unavailable{range.last + 1, range.last + 1};
      if (!find_unavailable(at, &unavailable) || unavailable.first > range.last) {
        unavailable = {range.last + 1, range.last + 1};
      }
      if (unavailable.first > at) take(at, unavailable.first - 1);
      at = unavailable.last + 1;
    }
  }
  for (const NumberRange& range : taken) {
    if (sizes_ != nullptr) subtract_ready_bytes(window_.body_bytes(id_, range, *sizes_));
    if (range.last >= cursor_.value)
      sets.removing.add({std::max(range.first, cursor_.value), range.last});
  }
  subtract_ready(count);
  return taken;
}

std::vector<RetrySchedule::Part> LaneMessages::withdraw_any(NumberRange range,
                                                            const storage::MessageStore& disk) {
  const std::vector<NumberRange> ready = withdraw(find_waiting(range, disk));
  std::vector<RetrySchedule::Part> taken = sets_->backoff.within(range);
  for (const RetrySchedule::Part& part : taken) {
    sets_.edit().backoff.erase(part.sequences);
    sets_.edit().removing.add(part.sequences);
  }
  for (const NumberRange& sequences : ready) taken.push_back({sequences, 0});
  for (const RetrySchedule::Part& part : taken) end_unkeyed(part.sequences);
  return taken;
}

std::vector<NumberRange> LaneMessages::withdraw_backoffs(const std::vector<NumberRange>& found,
                                                         std::int64_t reserved_until_ms) {
  std::vector<NumberRange> taken;
  if (in_backoff() == 0) return taken;
  Sets& sets = sets_.edit();
  for (const NumberRange& range : found) {
    for (const auto& [sequences, until_ms] : sets.backoff.within(range)) {
      if (until_ms <= reserved_until_ms && sets.reserved.contains(sequences.first)) continue;
      sets.backoff.erase(sequences);
      sets.removing.add(sequences);
      taken.push_back(sequences);
    }
  }
  return taken;
}

void LaneMessages::postpone_withdrawn(NumberRange range, std::int64_t until_ms) {
  sets_.edit().removing.remove(range);
  schedule_retry(range, until_ms);
  sets_.edit().reserved.add(range);
}

bool LaneMessages::take_replaced(Sequence sequence) {
  const NumberRange one{sequence.value, sequence.value};
  if (!withdraw({one}).empty()) return true;
  const bool is_in_backoff = is_unavailable(sequence);
  Sets& sets = sets_.edit();
  sets.backoff.erase(one);
  RangeSet& leaving = is_in_backoff ? sets.removing : sets.replaced;
  leaving.add(one);
  return is_in_backoff;
}

void LaneMessages::add_cancelled(NumberRange range) {
  sets_.edit().replaced.add(range);
  sets_.edit().cancelled.add(range);
}

void LaneMessages::end_replaced(NumberRange range) {
  if (replaced().empty()) return;
  sets_.edit().replaced.remove(range);
  sets_.edit().cancelled.remove(range);
}

void LaneMessages::take_delayed(const std::vector<NumberRange>& ranges) {
  std::uint64_t count = 0;
  for (const NumberRange& range : ranges) {
    sets_.edit().removing.add(range);
    count += range.count();
  }
  subtract_ready(count);
}

std::optional<NumberRange> LaneMessages::first_present(NumberRange range,
                                                       const storage::MessageStore& disk) const {
  if (range.first > range.last) return std::nullopt;
  const auto on_disk = disk.valid_run(id_, Sequence{range.first}, Sequence{range.last});
  const auto in_memory = window_.messages().first_run(Sequence{range.first}, Sequence{range.last});
  if (!in_memory || (on_disk && on_disk->first <= in_memory->first.value)) return on_disk;
  return NumberRange{in_memory->first.value, in_memory->last().value};
}

bool LaneMessages::is_delivered(Sequence sequence) const {
  return sequence < cursor_ && !sets_->requeued.contains(sequence.value) &&
         !sets_->back.messages().contains(sequence.value) &&
         !deferred().messages().contains(sequence.value) && !is_in_backoff(sequence);
}

std::optional<NumberRange> LaneMessages::first_unsettled(NumberRange range,
                                                         const storage::MessageStore& disk) const {
  while (range.first <= range.last) {
    // Measuring a run on disk takes longer, because it can span many batches.
    const auto run = window_.find_in_memory(range);
    const auto present = run ? std::optional(NumberRange{range.first, run->last().value})
                             : first_present(range, disk);
    NumberRange letters;
    if (!present || !dead().find_from(present->first, &letters)) return present;
    if (letters.first > present->first)
      return NumberRange{present->first, std::min(present->last, letters.first - 1)};
    range.first = letters.last + 1;
  }
  return std::nullopt;
}

std::vector<NumberRange> LaneMessages::find_waiting(NumberRange range,
                                                    const storage::MessageStore& disk) const {
  std::vector<NumberRange> waiting;
  const std::uint64_t end = std::min(range.last, window_.applied_through().value);
  std::uint64_t at = std::max<std::uint64_t>(range.first, 1);
  while (at <= end) {
    const auto next = first_present({at, end}, disk);
    if (!next) break;
    NumberRange unavailable;
    if (find_unavailable(next->first, &unavailable) && unavailable.first <= next->last) {
      if (unavailable.first > next->first) waiting.push_back({next->first, unavailable.first - 1});
      at = unavailable.last + 1;
    } else {
      waiting.push_back(*next);
      at = next->last + 1;
    }
  }
  return waiting;
}

// ---- Loading ready messages from disk

std::optional<LaneMessages::LoadPlan> LaneMessages::plan_load(std::uint64_t window) const {
  if (window_.loading()) return std::nullopt;
  if (const auto first = first_unkeyed(); first && !window_.find_in_memory(*first)) {
    // A full lookahead leaves the unkeyed messages alone, so they must not displace `wanted`.
    const std::uint64_t wanted = sets_->wanted.value;
    if (!sets_->requeued.contains(wanted) || window_.find_in_memory({wanted, wanted}))
      return plan_requeued_load(sets_->unkeyed, *first);
  }
  if (!sets_->requeued.empty()) {
    NumberRange first = sets_->requeued.front();
    if (by_sequence_) {
      // A queue with message groups delivers out of order. Start the disk read at `wanted`, the
      // message it is waiting to deliver, if that message is still ready.
      if (!sets_->requeued.find_from(sets_->wanted.value, &first) ||
          first.first > sets_->wanted.value) {
        return plan_gap_load(window);
      }
      first.first = sets_->wanted.value;
    }
    if (!window_.find_in_memory(first)) return plan_requeued_load(sets_->requeued, first);
  }
  return plan_gap_load(window);
}

std::optional<LaneMessages::LoadPlan> LaneMessages::plan_gap_load(std::uint64_t window) const {
  // Messages whose keys were released are delivered before those in the gap.
  if (const auto first = deferred().first_unchecked(); first && !window_.find_in_memory(*first))
    return plan_requeued_load(deferred().messages(), *first);
  if (!window_.has_gap() || window_.read_ahead_bytes() >= window) return std::nullopt;
  return LoadPlan{window_.gap_begin(), Sequence{window_.gap_end().value - 1}, false};
}

LaneMessages::LoadPlan LaneMessages::plan_requeued_load(const RangeSet& wanted,
                                                        NumberRange first) const {
  // One load covers several requeued ranges if the messages between them have at most these bytes.
  constexpr std::uint64_t kMaxHoleBytes = 16 << 10;
  constexpr std::uint64_t kRecordBytes = 256;  // a typical message without its body
  const std::uint64_t max_hole = kMaxHoleBytes / (kRecordBytes + mean_ready_bytes());
  std::uint64_t through = first.last;
  const RangeSet::Map& ranges = wanted.ranges();
  for (auto next = ranges.upper_bound(first.first); next != ranges.end(); ++next) {
    if (next->first - through - 1 > max_hole) break;
    through = next->second;
  }
  return {Sequence{first.first}, Sequence{through}, true};
}

std::vector<NumberRange> LaneMessages::finish_load(const LoadPlan& plan,
                                                   const storage::LoadedMessages& loaded) {
  window_.set_loading(false);
  std::vector<NumberRange> lost;
  if (plan.requeued) {
    finish_requeued_load(requeued(), plan, loaded, lost);
    finish_requeued_load(deferred().messages(), plan, loaded, lost);
    for (const NumberRange& range : lost) {
      remove_passed(range);
      on_lost(range.count());
    }
    // A message that is missing here is either settled, or found to be lost after its backoff.
    std::vector<NumberRange> missing;
    finish_requeued_load(sets_->unkeyed, plan, loaded, missing);
    for (const NumberRange& range : missing) end_unkeyed(range);
  } else if (window_.has_gap() && plan.from == window_.gap_begin()) {
    lost = finish_gap_load(plan, loaded);
  }
  return lost;
}

void LaneMessages::finish_requeued_load(const RangeSet& ready, const LoadPlan& plan,
                                        const storage::LoadedMessages& loaded,
                                        std::vector<NumberRange>& lost) {
  for (const MessageRun& run : loaded.runs) {
    // Keep only messages that are still ready. Unacknowledged ones can stay on disk.
    NumberRange wanted;
    std::uint64_t at = run.first.value;
    while (at <= run.last().value && ready.find_from(at, &wanted) &&
           wanted.first <= run.last().value) {
      const std::uint64_t low = std::max(wanted.first, at);
      const std::uint64_t high = std::min(wanted.last, run.last().value);
      window_.edit_messages().insert(run.part(static_cast<std::uint32_t>(low - run.first.value),
                                              static_cast<std::uint32_t>(high - low + 1)));
      at = high + 1;
    }
  }
  const Sequence scanned = std::clamp(loaded.scanned_through, plan.from, plan.through);
  std::uint64_t at = plan.from.value;
  NumberRange wanted;
  while (at <= scanned.value && ready.find_from(at, &wanted) && wanted.first <= scanned.value) {
    const Sequence low{std::max(wanted.first, at)};
    const Sequence high{std::min(wanted.last, scanned.value)};
    const auto run = window_.messages().first_run(low, high);
    const std::uint64_t missing_end = run ? run->first.value : high.value + 1;
    if (missing_end > low.value) lost.push_back({low.value, missing_end - 1});
    at = run ? run->last().value + 1 : high.value + 1;
  }
}

std::vector<NumberRange> LaneMessages::finish_gap_load(const LoadPlan& plan,
                                                       const storage::LoadedMessages& loaded) {
  std::vector<NumberRange> lost;
  for (const Sequence sequence : loaded.corrupt) {
    if (sequence >= plan.from && sequence < window_.gap_end() && !is_unavailable(sequence)) {
      lost.push_back({sequence.value, sequence.value});
      // Otherwise the message's body would count as ready again when on_lost() recounts the bytes.
      sets_.edit().removing.add(lost.back());
    }
  }
  window_.fill_gap(loaded);
  on_lost(lost.size());
  return lost;
}

void LaneMessages::release_if_idle() {
  window_.release_if_idle();
  redeliveries_.release_if_idle();
  sets_.release_if_empty();
  if (ready_ == 0 && unacked_ == 0 && !sets_.allocated()) window_.forget_arrivals();
}

}  // namespace segue::node
