#include "node/dead_letter/dead_letter_stream.h"

#include <algorithm>
#include <utility>

namespace segue::node {

namespace {

/// Dead letters at most this many sequence numbers apart can share one disk read.
constexpr std::uint64_t kMaxLoadGap = 64;
constexpr std::uint64_t kMaxDeadLettersPerLoad = 16'384;

}  // namespace

// ---- Send window

std::optional<DeadLetters::Range> DeadLetterStream::next(const DeadLetters& dead) {
  while (true) {
    auto range = dead.from_number(next_);
    if (!range) return std::nullopt;
    next_ = range->first_number;
    if (!in_flight_.empty() && next_ - in_flight_.begin()->first >= window_) return std::nullopt;
    NumberRange done;
    if (!done_.find_from(next_, &done) || done.first > range->last_number()) return range;
    if (done.first > next_) {
      range->sequences.last = range->sequences.first + (done.first - next_) - 1;
      return range;
    }
    next_ = done.last + 1;
  }
}

void DeadLetterStream::sent(std::uint64_t number, Sequence sequence, std::uint32_t parts) {
  in_flight_[number] = {sequence, parts};
  next_ = number + 1;
}

void DeadLetterStream::skip(std::uint64_t number) {
  done_.add({number, number});
  next_ = std::max(next_, number + 1);
}

bool DeadLetterStream::stored(std::uint64_t number, Sequence* sequence) {
  const auto letter = in_flight_.find(number);
  if (letter == in_flight_.end() || --letter->second.parts > 0) return false;
  *sequence = letter->second.sequence;
  in_flight_.erase(letter);
  skip(number);
  return true;
}

void DeadLetterStream::grow_window() {
  window_ = std::min(kMaxSendWindow, window_ * 2);
}

void DeadLetterStream::forget_below(std::uint64_t number) {
  done_.remove_below(number);
}

void DeadLetterStream::rewind() {
  ++generation_;
  window_ = 1;
  if (!in_flight_.empty()) next_ = std::min(next_, in_flight_.begin()->first);
  in_flight_.clear();
  forget_loaded();
}

void DeadLetterStream::restart() {
  rewind();
  next_ = 0;
  done_ = {};
}

void DeadLetterStream::batch_sent(std::uint64_t bytes) {
  ++batches_;
  bytes_ += bytes;
}

void DeadLetterStream::on_batch_result(std::uint64_t bytes) {
  --batches_;
  bytes_ -= bytes;
}

// ---- Reading

DeadLetterStream::Found DeadLetterStream::find(const Queue& queue, NumberRange range,
                                               MessageRun* run) const {
  if (auto here = queue.window().find_in_memory(range)) {
    *run = *std::move(here);
    return Found::kHere;
  }
  for (const MessageRun& loaded : loaded_) {
    if (loaded.first.value > range.first || loaded.last().value < range.first) continue;
    const auto skipped = static_cast<std::uint32_t>(range.first - loaded.first.value);
    const std::uint64_t rest = std::min(loaded.last().value, range.last) - range.first + 1;
    *run = loaded.part(skipped, static_cast<std::uint32_t>(rest));
    return Found::kHere;
  }
  const bool scanned =
      loaded_range_ && loaded_range_->first <= range.first && range.first <= loaded_range_->last;
  const bool written = range.first <= queue.window().written_through().value;
  return written && !scanned ? Found::kLoading : Found::kMissing;
}

NumberRange DeadLetterStream::plan_load(const Queue& queue, const DeadLetters::Range& range) {
  const std::uint64_t written = queue.window().written_through().value;
  NumberRange plan = range.sequences;
  auto last = std::optional<DeadLetters::Range>(range);
  // Include later dead letters in the same disk read if they are stored nearby.
  while (plan.count() < kMaxDeadLettersPerLoad &&
         (last = queue.dead().from_number(last->last_number() + 1))) {
    if (last->sequences.first <= plan.last || last->sequences.first > plan.last + kMaxLoadGap)
      break;
    plan.last = last->sequences.last;
  }
  plan.last = std::min(plan.last, written);
  return plan;
}

void DeadLetterStream::begin_load(NumberRange range) {
  loading_ = true;
  load_range_ = range;
  forget_loaded();
}

void DeadLetterStream::finish_load(const storage::LoadedMessages& loaded) {
  loading_ = false;
  loaded_ = loaded.runs;
  must_stay_ = loaded.not_quarantined;
  const std::uint64_t through =
      std::clamp(loaded.scanned_through.value, load_range_.first, load_range_.last);
  loaded_range_ = NumberRange{load_range_.first, through};
}

void DeadLetterStream::fail_load(TimePoint again) {
  loading_ = false;
  load_retry_at_ = again;
}

bool DeadLetterStream::must_stay(Sequence sequence) const {
  return std::find(must_stay_.begin(), must_stay_.end(), sequence) != must_stay_.end();
}

void DeadLetterStream::forget_loaded() {
  loaded_.clear();
  loaded_range_.reset();
  must_stay_.clear();
}

}  // namespace segue::node
