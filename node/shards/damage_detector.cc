#include "node/shards/damage_detector.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

namespace segue::node {
namespace {

constexpr std::size_t kMaxKnownDamage = 1024;
constexpr std::size_t kVerifiedBytesPerRead = 1 << 20;

}  // namespace

std::uint64_t DamageDetector::copy_id(ShardId shard) const {
  return disk_.copies().copy(shard).value_or(storage::ShardCopy()).id;
}

void DamageDetector::load(QueueId queue, Sequence from, Sequence through, std::size_t max_bytes,
                          Loaded done) {
  auto check = [this, queue, from, report = std::move(done)](Result<storage::LoadedMessages> read) {
    const Lane* lane = read && read->corrupt.empty() ? nullptr : queues_.find_any(queue);
    if (lane == nullptr) return report(std::move(read));
    storage::SegmentDamage damage{lane->messages.shard(), queue, from, from,
                                  read.status().message()};
    if (read) {
      damage.first = read->corrupt.front();
      damage.last = read->corrupt.back();
      damage.reason =
          fmt::format("message {} of queue id {} is corrupt", damage.first.value, queue.value);
    }
    if (!on_damage(damage)) return report(std::move(read));
    report(Status(Code::kShardUnavailable,
                  damage.reason + "; another replica will take over the shard, so try again"));
  };
  disk_.load(queue, from, through, max_bytes, std::move(check));
}

bool DamageDetector::on_damage(const storage::SegmentDamage& damage) {
  Shard* shard = shards_.find(damage.shard);
  if (shard == nullptr || !shard->log().is_replaceable()) return false;
  const std::uint64_t copy = copy_id(damage.shard);
  const auto known = std::ranges::find_if(known_, [&](const Known& earlier) {
    return earlier.queue == damage.queue && earlier.first <= damage.last &&
           damage.first <= earlier.last;
  });
  if (known == known_.end()) {
    if (known_.size() == kMaxKnownDamage) known_.pop_front();
    known_.push_back({damage.queue, damage.first, damage.last, copy});
  } else if (known->copy != copy) {
    // The damage has survived a rebuild, whose source sends it only if it has no better replica.
    // Another rebuild would not help, so let the readers give up the messages.
    return false;
  }
  shard->replica.note_defect({damage.reason, damage.hidden});
  return true;
}

std::shared_ptr<const bool> DamageDetector::verify(ShardId shard) {
  const auto verification = std::make_shared<Verification>();
  verification->shard = shard;
  for (const Lane* lane : shards_.at(shard).state.lanes()) {
    verification->queues.push_back(lane->messages.id());
  }
  verify_from(verification, Sequence{1});
  return {verification, &verification->finished};
}

void DamageDetector::verify_from(const std::shared_ptr<Verification>& verification, Sequence from) {
  const Shard* shard = shards_.find(verification->shard);
  std::vector<QueueId>& queues = verification->queues;
  for (; !queues.empty() && shard != nullptr && !shard->replica.defect(); queues.pop_back()) {
    const storage::StoredQueue stored = disk_.stored(queues.back());
    if (stored.messages > 0 && from <= stored.last_stored) {
      auto next = [this, weak = std::weak_ptr(verification), from,
                   last = stored.last_stored](const Result<storage::LoadedMessages>& read) {
        const auto running = weak.lock();
        if (running == nullptr) return;
        // A read stops before messages that are still being written. Memory has intact copies of
        // them.
        if (read && from <= read->scanned_through && read->scanned_through < last) {
          return verify_from(running, read->scanned_through.next());
        }
        running->queues.pop_back();
        verify_from(running, Sequence{1});
      };
      return load(queues.back(), from, stored.last_stored, kVerifiedBytesPerRead, std::move(next));
    }
    from = Sequence{1};
  }
  verification->finished = true;
}

}  // namespace segue::node
