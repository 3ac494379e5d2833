#include "node/queues/messages/message_window.h"

#include <algorithm>
#include <utility>

#include "common/base/check.h"

namespace segue::node {

MessageWindow::Appended MessageWindow::append(Sequence first, const MessageBatchPtr& batch,
                                              std::span<const std::uint32_t> positions,
                                              std::int64_t arrived_ms) {
  MessageBlocks& messages = messages_.edit();
  const auto count =
      positions.empty() ? batch->count() : static_cast<std::uint32_t>(positions.size());
  std::uint64_t bytes = 0;
  const std::uint64_t known =
      end_ > first ? std::min<std::uint64_t>(count, end_.value - first.value) : 0;
  if (known > 0) arrivals_.edit().add(first, arrived_ms);
  std::uint32_t at = static_cast<std::uint32_t>(known);
  while (at < count) {
    const std::uint32_t position = positions.empty() ? at : positions[at];
    std::uint32_t length = positions.empty() ? count - at : 1;
    while (at + length < count && positions[at + length] == position + length) ++length;
    MessageRun run{first.next(at), batch, position, length, arrived_ms};
    bytes += run.body_bytes();
    messages.append(std::move(run));
    at += length;
  }
  unstored_bytes_ += bytes;
  end_ = std::max(end_, first.next(count));
  return {count - known, bytes};
}

std::uint64_t MessageWindow::settle(QueueId lane, NumberRange range, storage::MessageStore& disk) {
  std::uint64_t bytes = 0;
  if (has_memory()) bytes = messages_.edit().settle(range, stored_through_).body_bytes;
  unstored_bytes_ -= bytes;
  if (range.first > stored_through_.value) return bytes;
  return bytes +
         disk.settle(lane, Sequence{range.first}, std::min(Sequence{range.last}, stored_through_));
}

void MessageWindow::release_uncommitted() {
  end_ = std::min(end_, std::exchange(uncommitted_from_, kNoSequence));
  if (has_memory()) messages_.edit().truncate(applied_through());
}

void MessageWindow::clear(Sequence end) {
  messages_ = {};
  forget_arrivals();
  end_ = end;
  gap_begin_ = gap_end_ = stored_through_ = written_through_ = Sequence{0};
  unstored_bytes_ = read_ahead_bytes_ = 0;
}

void MessageWindow::restore_stored(Sequence last) {
  stored_through_ = written_through_ = last;
  restore_end(last.next());
}

std::optional<MessageRun> MessageWindow::find_in_memory(NumberRange range) const {
  auto run = messages_->first_run(Sequence{range.first}, Sequence{range.last});
  if (!run || run->first.value != range.first) return std::nullopt;
  return run;
}

std::optional<NumberRange> MessageWindow::first_range(QueueId lane, Sequence from,
                                                      const storage::MessageStore& disk) const {
  const auto in_memory = [&](Sequence limit) -> std::optional<NumberRange> {
    if (from >= limit) return std::nullopt;
    const auto run = messages_->first_run(from, Sequence{limit.value - 1});
    if (!run) return std::nullopt;
    return NumberRange{run->first.value, run->last().value};
  };
  if (has_gap() && from < gap_end_) {
    if (auto range = in_memory(gap_begin_)) return range;
    from = std::max(from, gap_begin_);
    if (auto range = disk.valid_run(lane, from, Sequence{gap_end_.value - 1})) return range;
    from = gap_end_;
  }
  return in_memory(end_);
}

Sequence MessageWindow::collect(Sequence after, std::uint64_t max_bytes,
                                std::vector<MessageRun>& runs) const {
  const Sequence through = messages_->collect(after, applied_through(), max_bytes, runs);
  return runs.empty() ? applied_through() : through;
}

std::uint64_t MessageWindow::body_bytes(QueueId lane, NumberRange range,
                                        const storage::MessageStore& disk) const {
  std::uint64_t bytes = 0;
  // Messages up to `stored_through_` have been handed to `disk`. It knows their sizes even if their
  // writes are still in progress.
  if (range.first <= stored_through_.value) {
    bytes += disk.body_bytes(lane, Sequence{range.first},
                             Sequence{std::min(range.last, stored_through_.value)});
  }
  if (range.last > stored_through_.value) {
    const Sequence after{std::max(range.first - 1, stored_through_.value)};
    bytes += messages_->body_bytes(after, Sequence{range.last});
  }
  return bytes;
}

std::optional<std::int64_t> MessageWindow::arrival_ms(Sequence sequence) const {
  const auto run = find_in_memory({sequence.value, sequence.value});
  return run && run->arrived_ms != 0 ? run->arrived_ms : arrivals_->find(sequence);
}

void MessageWindow::save_arrivals(v1::QueueState& state) const {
  ArrivalTimes all = *arrivals_;
  std::vector<MessageRun> unstored;
  messages_->collect(stored_through_, committed_through(), UINT64_MAX, unstored);
  for (const MessageRun& run : unstored) all.add(run.first, run.arrived_ms);
  all.save(state);
}

void MessageWindow::open_gap(Sequence first) {
  evict_before(end_);
  reset_read_ahead();
  gap_end_ = written_through_.next();
  shrink_gap(first);
}

void MessageWindow::shrink_gap(Sequence begin) {
  gap_begin_ = begin;
  if (!has_gap()) gap_begin_ = gap_end_ = Sequence{0};
}

void MessageWindow::fill_gap(const storage::LoadedMessages& loaded) {
  SEGUE_CHECK(has_gap() && gap_end_ <= end_);
  for (const MessageRun& run : loaded.runs) {
    messages_.edit().insert(run);
    read_ahead_bytes_ += run.body_bytes();
  }
  shrink_gap(std::max(loaded.scanned_through, gap_begin_).next());
  if (!has_gap()) reset_read_ahead();
}

std::vector<MessageRun> MessageWindow::begin_store(std::uint64_t max_bytes,
                                                   const ExpiryState& expiry) {
  SEGUE_CHECK(!storing_ && written_through_ == stored_through_ && stored_through_ < end_);
  std::vector<MessageRun> runs;
  stored_through_ = messages_->collect(stored_through_, committed_through(), max_bytes, runs);
  SEGUE_CHECK(stored_through_ <= committed_through());
  for (MessageRun& run : runs) {
    unstored_bytes_ -= run.body_bytes();
    run.delayed = expiry.in_delay_lane();
    if (!run.delayed && run.arrived_ms != 0) arrivals_.edit().add(run.first, run.arrived_ms);
    // Messages that cannot expire are stored without an arrival time.
    if (!run.delayed && expiry.knows_ttl() && !expiry.applies_to(run)) run.arrived_ms = 0;
  }
  storing_ = !runs.empty();
  if (runs.empty()) written_through_ = stored_through_;
  return runs;
}

void MessageWindow::finish_store(bool written) {
  storing_ = false;
  if (written) {
    written_through_ = stored_through_;
    return;
  }
  stored_through_ = written_through_;
  unstored_bytes_ = count_unstored_bytes();
}

bool MessageWindow::is_written(Sequence through) const {
  if (written_through_ >= through) return true;
  return !storing_ && !messages_->first_run(stored_through_.next(), through);
}

std::uint64_t MessageWindow::evict_after(Sequence cursor, std::uint64_t keep) {
  if (!has_memory() || loading_) return 0;
  MessageBlocks& messages = messages_.edit();
  std::uint64_t freed = 0;
  if (has_gap() && written_through_ >= gap_end_) {
    freed += messages.evict({gap_end_.value, written_through_.value});
    gap_end_ = written_through_.next();
  }
  // A partly delivered block keeps its entire batch in memory for as long as its consumers stall.
  const Sequence first = keep == 0 ? messages.block_start(cursor) : cursor;
  const Sequence begin = first < cursor ? cursor : messages.block_after(cursor, keep);
  const Sequence end = has_gap() ? gap_begin_ : written_through_.next();
  if (begin < end) {
    const std::uint64_t evicted =
        messages.evict({(first < cursor ? first : begin).value, end.value - 1});
    if (evicted > 0) {
      freed += evicted;
      gap_begin_ = begin;
      if (gap_end_ < end) gap_end_ = end;
      read_ahead_bytes_ = keep;
    }
  }
  return freed;
}

std::uint64_t MessageWindow::evict_before(Sequence cursor) {
  if (!has_memory() || cursor.value <= 1) return 0;
  const std::uint64_t last = std::min(cursor.value - 1, written_through_.value);
  return messages_.edit().evict({1, last});
}

}  // namespace segue::node
