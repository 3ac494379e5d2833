#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "common/base/clock.h"
#include "node/base/memory_budget.h"
#include "segue/v1/shared.pb.h"
#include "storage/api/disk_maintenance.h"

namespace segue::node {

/// The approximate disk space that unsettled messages take.
struct MessageBytes {
  std::uint64_t queues = 0;  // excludes streams
  std::uint64_t streams = 0;

  MessageBytes& operator+=(const MessageBytes& other) {
    queues += other.queues;
    streams += other.streams;
    return *this;
  }
};

/// Blocks publishes while memory or disk space is low. Deliveries and acks continue, so consumers
/// can free space. Refused publishes can be resent afterwards. Reactor thread only.
class AdmissionControl {
 public:
  /// Publishes are blocked if the WAL grows by more than `wal_limit` bytes without a checkpoint.
  AdmissionControl(const MemoryBudget& memory, std::uint64_t free_disk_limit,
                   std::uint64_t wal_limit)
      : memory_(memory), free_disk_limit_(free_disk_limit), wal_limit_(wal_limit) {}

  std::uint64_t free_disk_limit() const { return free_disk_limit_; }
  void set_free_disk_limit(std::uint64_t bytes) { free_disk_limit_ = bytes; }

  /// Returns why publishes are blocked, or an empty string if they are accepted.
  const std::string& reason() const {
    if (!memory_reason_.empty()) return memory_reason_;
    return disk_reason_.empty() ? metadata_reason_ : disk_reason_;
  }
  /// Returns the resource that reason() is about.
  v1::AlarmKind alarm() const {
    if (!closed()) return v1::ALARM_NONE;
    return memory_reason_.empty() && closed_for_disk() ? v1::ALARM_DISK : v1::ALARM_MEMORY;
  }
  bool closed() const { return !reason().empty(); }
  bool closed_for_memory() const { return !memory_reason_.empty() || !metadata_reason_.empty(); }
  bool closed_for_disk() const { return !disk_reason_.empty(); }
  /// Returns true if dead letters and due delayed messages may be enqueued. Metadata does not block
  /// them, because their own metadata is freed only when they move on.
  bool admits_transfers() const { return memory_reason_.empty() && disk_reason_.empty(); }
  /// Returns true if the disk is full. That can last indefinitely, so publishes should fail rather
  /// than wait. Returns false while garbage collection is expected to free space.
  bool out_of_space() const { return out_of_space_; }
  /// Returns how many bytes a full disk must free before publishes are accepted again.
  std::uint64_t disk_shortage() const { return disk_shortage_; }
  /// Chooses the remedy that reason() gives for a full disk, from the next check_disk() on.
  /// `replaces_copies` means that the node is freeing space by itself.
  void choose_disk_advice(MessageBytes messages, std::uint64_t garbage_bytes, bool replaces_copies);

  /// Blocks or unblocks publishes based on memory use. Cheap enough to call before every publish.
  void check_memory();
  /// Blocks or unblocks publishes based on the state of the disk. Call on every tick, and after
  /// each loop iteration in which needs_disk_check() is true.
  void check_disk(const storage::DiskStats& stats, TimePoint now);
  /// Counts `bytes` that will be written to the WAL, for needs_disk_check(). Call it for each
  /// accepted publish, and for each log entry that this node receives as a follower.
  void on_admitted(std::uint64_t bytes) { unchecked_bytes_ += bytes; }
  /// Returns true if publishes are blocked, or if those accepted since the last check have taken a
  /// noticeable part of the free space. A burst could otherwise fill a small disk between two
  /// ticks.
  bool needs_disk_check() const { return closed() || unchecked_bytes_ > check_after_bytes_; }
  /// Blocks publishes for at least a second, because writing `target` failed on a full disk.
  void no_space(const std::string& target, TimePoint now);
  /// Blocks publishes until the next check_disk(), because the WAL refused a record.
  void on_wal_full();

 private:
  /// Returns true if space is low and publishers should wait for garbage collection. They stop
  /// waiting if the collector makes no progress.
  bool should_wait_for_gc(const storage::DiskStats& stats, TimePoint now);

  const MemoryBudget& memory_;
  std::uint64_t free_disk_limit_;
  const std::uint64_t wal_limit_;
  std::string memory_reason_;
  std::string metadata_reason_;
  std::string disk_reason_;
  std::string_view disk_advice_ = "free disk space";
  std::uint64_t disk_shortage_ = 0;
  /// The bytes passed to on_admitted() since the last check_disk().
  std::uint64_t unchecked_bytes_ = 0;
  /// The disk is checked before the next tick if `unchecked_bytes_` exceeds this threshold.
  /// check_disk() sets it to a small fraction of the free space above `free_disk_limit_`.
  std::uint64_t check_after_bytes_ = 0;
  bool out_of_space_ = false;
  TimePoint no_space_until_{};
  bool waiting_for_gc_ = false;
  /// Total bytes freed by garbage collection as of the last disk check. Used to detect that
  /// collection has stalled.
  std::uint64_t reclaimed_ = 0;
  TimePoint last_progress_{};
};

}  // namespace segue::node
