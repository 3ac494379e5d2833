#include "node/shards/paging/spiller.h"

#include <algorithm>
#include <chrono>

namespace segue::node {

namespace {

constexpr Duration kSpillInterval = std::chrono::milliseconds(5);
constexpr Duration kSpillIntervalPerQueue = std::chrono::microseconds(1);
constexpr std::size_t kMinSpillCandidates = 64;
constexpr std::size_t kIdleQueuesPerTick = 2000;

}  // namespace

void Spiller::end_iteration() {
  const bool needed = memory_.should_spill();
  postponed_ = needed && clock_.now < next_try_;
  if (!needed || postponed_) return;
  // spill() visits every queue in memory, so call it less often when there are many.
  next_try_ = clock_.now + kSpillInterval + kSpillIntervalPerQueue * queues_.in_memory().size();
  spill();
}

Step Spiller::spill_replayed() {
  if (!spills_replayed_) {
    if (memory_.used() <= memory_.shares().replay_spill_watermark(unspillable_)) return Step::kDone;
    for (Lane* lane : queues_.in_memory()) {
      const MessageWindow& window = lane->messages.window();
      if (window.has_unstored()) flusher_.request_flush(*lane, window.applied_through());
    }
  }
  // No shard is served yet, so the flusher evicts whatever it has written. If the disk is full, it
  // pauses, and the replay continues in memory.
  flusher_.step();
  spills_replayed_ = flusher_.bytes_in_flight() > 0;
  unspillable_ = memory_.used();
  return spills_replayed_ ? Step::kRetryLater : Step::kDone;
}

std::vector<Lane*> Spiller::largest() const {
  auto& list = queues_.in_memory();
  std::vector<Lane*> queues;
  queues.reserve(list.size());
  for (std::size_t i = 0; i < list.size(); ++i) queues.push_back(&list[i]);
  const auto larger = [](const Lane* one, const Lane* other) {
    return one->messages.window().messages().memory_bytes() >
           other->messages.window().messages().memory_bytes();
  };
  const std::size_t wanted =
      std::min(std::max(kMinSpillCandidates, queues.size() / 8), queues.size());
  std::partial_sort(queues.begin(), queues.begin() + static_cast<std::ptrdiff_t>(wanted),
                    queues.end(), larger);
  queues.resize(wanted);
  return queues;
}

void Spiller::spill() {
  const std::uint64_t surplus = memory_.surplus();
  const std::uint64_t window = read_ahead_.window();
  std::uint64_t freed = 0;
  // Count the messages being written to disk, because their memory can be freed soon.
  std::uint64_t flushing = flusher_.bytes_in_flight();
  const std::vector<Lane*> queues = largest();
  for (Lane* lane : queues) {
    if (freed + flushing >= surplus) return;
    freed += lane->messages.window().evict_after(lane->messages.cursor(), window);
    if (lane->messages.window().has_unstored()) {
      flushing += lane->messages.window().unstored_bytes();
      flusher_.request_flush(*lane, lane->messages.window().committed_through());
    }
  }
  for (Lane* lane : queues) {
    if (freed + flushing >= surplus) return;
    freed += lane->messages.window().evict_before(lane->messages.cursor());
  }
  for (Lane* lane : queues) {
    if (freed + flushing >= surplus) return;
    freed += lane->messages.window().evict_after(lane->messages.cursor(), 0);
  }
}

void Spiller::on_tick() {
  auto& list = queues_.in_memory();
  for (std::size_t left = std::min(list.size(), kIdleQueuesPerTick); left > 0; --left) {
    if (swept_ >= list.size()) swept_ = 0;
    Lane& lane = list[swept_];
    lane.messages.release_if_idle();
    if (lane.messages.has_memory()) {
      ++swept_;
    } else {
      // remove() fills this slot with the list's last queue. Leave `swept_` as is to visit that
      // queue next.
      list.remove(lane);
    }
  }
}

}  // namespace segue::node
