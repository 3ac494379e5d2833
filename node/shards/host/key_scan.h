#pragma once

#include <cstddef>
#include <cstdint>
#include <deque>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "common/base/loop_time.h"
#include "common/messages/key_source.h"
#include "node/queues/queue_table.h"
#include "node/shards/damage_detector.h"
#include "node/shards/delivery/subscriptions.h"
#include "node/shards/shard_table.h"
#include "segue/v1/shared.pb.h"

namespace segue::node {

/// Finds the keys of which a sealed partition still has ready, backoff or unacknowledged messages
/// (docs/decisions/0072).
///
/// A scan reads the partition's messages, and remembers the newest one of each key. A key cannot
/// finish while that message exists, so the scan is repeated only after one of them has left.
/// Reactor thread only.
class KeyScan {
 public:
  /// The references must outlive this object and its pending disk reads.
  KeyScan(const storage::MessageStore& disk, DamageDetector& damage, QueueTable& queues,
          ShardTable& shards, const Subscriptions& subscriptions, const LoopTime& clock)
      : disk_(disk),
        damage_(damage),
        queues_(queues),
        shards_(shards),
        subscriptions_(subscriptions),
        clock_(clock) {}

  /// Returns the partition's keys, as ascending results of KeySource::short_hash(). All messages of
  /// other keys are durably settled. Returns null until a scan has found at most kMaxRemainingKeys.
  /// Call at every tick, or the partition is forgotten. The result is valid until the next tick.
  const std::vector<std::uint32_t>* keys_of(const Queue& partition, const KeySource& source);
  void forget(QueueId partition) { scans_.erase(partition); }
  /// Adds the key and the consumer of the oldest message, if the queue is a draining partition.
  void describe(const Queue& queue, v1::QueueDescription& description) const;

  void on_tick();
  /// Advances one scan by a bounded step.
  void end_iteration();
  bool has_pending_work() const;

 private:
  struct Key {
    std::string name;  // truncated
    QueueId lane;
    NumberRange sequences;  // of the key's oldest and newest message in `lane`
  };
  struct Scan {
    QueueId partition;
    KeySource source;
    bool is_wanted = true;
    std::vector<QueueId> lanes;  // that the scan has yet to finish, beginning with the last
    Sequence position;           // of the next message to scan
    TimePoint began{};
    TimePoint next_check{};
    std::map<std::uint32_t, Key> found;
    /// Set while `found` is complete, but the settlements that it reflects may not be synced. Is 0
    /// until the sync has been proposed.
    std::optional<LogIndex> sync;
    bool is_valid = false;  // true if a scan has ended without an error
    std::optional<std::vector<std::uint32_t>> result;
  };
  using ScanPtr = std::shared_ptr<Scan>;

  bool is_outdated(const Scan& scan) const;
  void begin_scan(const ScanPtr& scan, const Queue& partition);
  void step(const ScanPtr& scan);
  void read(const ScanPtr& scan, const Lane& lane);
  static void add_keys(Scan& scan, const Lane& lane, const std::vector<MessageRun>& runs);
  void end_scan(Scan& scan, bool succeeded);
  void await_sync(Scan& scan, const Queue& partition);

  const storage::MessageStore& disk_;
  DamageDetector& damage_;
  QueueTable& queues_;
  ShardTable& shards_;
  const Subscriptions& subscriptions_;
  const LoopTime& clock_;
  std::map<QueueId, ScanPtr> scans_;
  std::deque<std::weak_ptr<Scan>> runnable_;  // the scans that are not waiting for the disk
  std::size_t reads_ = 0;
};

}  // namespace segue::node
