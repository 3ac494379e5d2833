#include "node/shards/failure_reasons.h"

#include <algorithm>

namespace segue::node {

namespace {

// The memory that the containers take for each of these, besides the characters of a text.
constexpr std::uint64_t kLaneReasonsBytes = 256;
constexpr std::uint64_t kReasonSpanBytes = 96;
constexpr std::uint64_t kReasonTextBytes = 96;

}  // namespace

void FailureReasons::LaneReasons::insert(Spans::iterator before, Span span) {
  if (span.text->second++ == 0) bytes += kReasonTextBytes + span.text->first.size();
  bytes += kReasonSpanBytes;
  by_last[span.sequences.last] = spans.insert(before, span);
}

void FailureReasons::LaneReasons::erase(NumberRange sequences) {
  while (true) {
    const auto found = by_last.lower_bound(sequences.first);
    if (found == by_last.end() || found->second->sequences.first > sequences.last) return;
    const auto span = found->second;
    const auto [own, text] = *span;
    by_last.erase(found);
    if (own.first < sequences.first) insert(span, {{own.first, sequences.first - 1}, text});
    if (own.last > sequences.last) insert(span, {{sequences.last + 1, own.last}, text});
    spans.erase(span);
    bytes -= kReasonSpanBytes;
    if (--text->second > 0) continue;
    bytes -= kReasonTextBytes + text->first.size();
    texts.erase(text);
  }
}

void FailureReasons::set(QueueId lane, NumberRange sequences, std::string_view reason) {
  const auto [found, is_new] = lanes_.try_emplace(lane);
  LaneReasons& own = found->second;
  const std::uint64_t old_bytes = own.bytes;
  if (is_new) own.bytes = kLaneReasonsBytes;
  own.erase(sequences);
  own.insert(own.spans.end(), {sequences, own.texts.emplace(reason, 0).first});
  on_changed(found, old_bytes);
  shrink_to(kMaxBytes);
}

void FailureReasons::erase_spans(QueueId lane, NumberRange sequences) {
  const auto found = lanes_.find(lane);
  if (found == lanes_.end()) return;
  const std::uint64_t old_bytes = found->second.bytes;
  found->second.erase(sequences);
  if (found->second.bytes != old_bytes) on_changed(found, old_bytes);
}

void FailureReasons::on_changed(Lanes::iterator lane, std::uint64_t old_bytes) {
  by_bytes_.erase({old_bytes, lane->first});
  bytes_ -= old_bytes;
  if (lane->second.spans.empty()) {
    lanes_.erase(lane);
    return;
  }
  by_bytes_.emplace(lane->second.bytes, lane->first);
  bytes_ += lane->second.bytes;
}

void FailureReasons::shrink_to(std::uint64_t max_bytes) {
  while (bytes_ > max_bytes) {
    const QueueId largest = by_bytes_.rbegin()->second;
    erase_spans(largest, lanes_.at(largest).spans.front().sequences);
  }
}

FailureReasons::Entry FailureReasons::first_of(QueueId lane, NumberRange sequences) const {
  const auto own = lanes_.find(lane);
  if (own == lanes_.end()) return {lane, sequences, {}};
  const auto found = own->second.by_last.lower_bound(sequences.first);
  if (found == own->second.by_last.end()) return {lane, sequences, {}};
  const auto& [next, text] = *found->second;
  if (next.first > sequences.first)
    return {lane, {sequences.first, std::min(sequences.last, next.first - 1)}, {}};
  return {lane, {sequences.first, std::min(sequences.last, next.last)}, text->first};
}

void FailureReasons::forget_deleted(const std::function<bool(QueueId)>& exists) {
  constexpr int kLanesPerCall = 64;
  for (int checked = 0; checked < kLanesPerCall; ++checked) {
    const auto next = lanes_.upper_bound(last_checked_);
    if (next == lanes_.end()) {
      last_checked_ = {};
      return;
    }
    last_checked_ = next->first;
    if (exists(next->first)) continue;
    next->second.spans.clear();
    on_changed(next, next->second.bytes);
  }
}

void FailureReasons::share_memory(std::vector<FailureReasons*> shards, std::uint64_t max_bytes) {
  std::ranges::stable_sort(shards, {}, &FailureReasons::bytes);
  std::size_t remaining = shards.size();
  for (FailureReasons* const shard : shards) {
    shard->shrink_to(max_bytes / remaining--);
    max_bytes -= shard->bytes();
  }
}

}  // namespace segue::node
