#pragma once

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <vector>

#include "common/messages/expiry.h"
#include "node/queues/queue.h"

namespace segue::node {

/// At most one timer for each lane, ordered by due time in Unix milliseconds. This is a binary heap
/// in which each lane stores its own index in the member `kSlot`. Reactor thread only.
template <std::uint32_t Lane::* kSlot>
class LaneTimers {
 public:
  /// These return kNever if there is no such timer.
  std::int64_t next_ms() const { return heap_.empty() ? kNever : heap_.front().due_ms; }
  std::int64_t due_ms(const Lane& lane) const {
    return lane.*kSlot == kNoSlot ? kNever : heap_[lane.*kSlot].due_ms;
  }
  /// Makes the lane's timer fire at `time_ms` at the latest. If it already does, this costs one
  /// comparison.
  void fire_by(Lane& lane, std::int64_t time_ms) {
    if (time_ms >= due_ms(lane)) return;
    if (lane.*kSlot == kNoSlot) heap_.emplace_back();
    place({time_ms, &lane}, std::min<std::size_t>(lane.*kSlot, heap_.size() - 1));
  }
  void remove(Lane& lane) {
    const std::size_t at = lane.*kSlot;
    if (at == kNoSlot) return;
    lane.*kSlot = kNoSlot;
    const Timer last = heap_.back();
    heap_.pop_back();
    if (at < heap_.size()) place(last, at);
  }
  /// Removes the earliest timer and returns its lane. Returns null if no timer is due at `now_ms`.
  Lane* take_due(std::int64_t now_ms) {
    if (heap_.empty() || next_ms() > now_ms) return nullptr;
    Lane* const lane = heap_.front().lane;
    remove(*lane);
    return lane;
  }

 private:
  struct Timer {
    std::int64_t due_ms = 0;
    Lane* lane = nullptr;
  };

  /// Stores `timer`, starting the search for its position at the unused index `at`.
  void place(Timer timer, std::size_t at) {
    for (; at > 0 && timer.due_ms < heap_[(at - 1) / 2].due_ms; at = (at - 1) / 2) {
      store(heap_[(at - 1) / 2], at);
    }
    for (std::size_t child = 2 * at + 1; child < heap_.size(); at = child, child = 2 * at + 1) {
      if (child + 1 < heap_.size() && heap_[child + 1].due_ms < heap_[child].due_ms) ++child;
      if (heap_[child].due_ms > timer.due_ms) break;
      store(heap_[child], at);
    }
    store(timer, at);
  }
  void store(Timer timer, std::size_t at) {
    heap_[at] = timer;
    timer.lane->*kSlot = static_cast<std::uint32_t>(at);
  }

  std::vector<Timer> heap_;
};

}  // namespace segue::node
