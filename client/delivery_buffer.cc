#include "client/delivery_buffer.h"

#include <algorithm>
#include <utility>

namespace segue::client {

std::vector<NumberRange> DeliveryBuffer::within(NumberRange ids) const {
  std::vector<NumberRange> parts;
  auto at = std::ranges::partition_point(
      entries_, [&](const Entry& entry) { return entry.ids().last < ids.first; });
  for (; at != entries_.end() && at->ids().first <= ids.last; ++at)
    parts.push_back({std::max(ids.first, at->ids().first), std::min(ids.last, at->ids().last)});
  return parts;
}

void DeliveryBuffer::push(DeliveredFramePtr frame) {
  const std::uint32_t count = frame->count();
  const std::uint64_t bytes = frame->body_bytes();
  messages_ += count;
  bytes_ += bytes;
  entries_.push_back({std::move(frame), 0, count, bytes});
}

void DeliveryBuffer::push_gap() {
  if (entries_.empty() || entries_.back().frame != nullptr) entries_.emplace_back();
}

void DeliveryBuffer::pop(std::uint32_t count) {
  Entry& oldest = entries_.front();
  oldest.next += count;
  messages_ -= count;
  if (oldest.next < oldest.end) return;
  bytes_ -= oldest.bytes;
  entries_.pop_front();
}

NumberRange DeliveryBuffer::pop_newest(std::size_t max) {
  Entry& newest = entries_.back();
  const auto count =
      static_cast<std::uint32_t>(std::min<std::size_t>(max, newest.end - newest.next));
  const NumberRange ids{newest.frame->id(newest.end - count), newest.ids().last};
  newest.end -= count;
  messages_ -= count;
  if (newest.next == newest.end) {
    bytes_ -= newest.bytes;
    entries_.pop_back();
  }
  return ids;
}

void DeliveryBuffer::remove_if(
    const std::function<bool(const DeliveredFrame&, std::uint32_t)>& is_removed) {
  for (const Entry& entry : std::exchange(entries_, {})) {
    const std::size_t earlier = entries_.size();
    for (std::uint32_t i = entry.next; i < entry.end; ++i) {
      if (is_removed(*entry.frame, i)) {
        --messages_;
      } else if (entries_.size() > earlier && entries_.back().end == i) {
        ++entries_.back().end;
      } else {
        entries_.push_back({entry.frame, i, i + 1, 0});
      }
    }
    if (entries_.size() > earlier) {
      entries_.back().bytes = entry.bytes;
    } else {
      bytes_ -= entry.bytes;
    }
  }
}

void DeliveryBuffer::clear() {
  entries_.clear();
  messages_ = 0;
  bytes_ = 0;
}

}  // namespace segue::client
