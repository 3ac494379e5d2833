#pragma once

#include <string>

#include "common/base/clock.h"
#include "node/base/memory_budget.h"
#include "storage/api/disk_data_center.h"

namespace segue::node {

/// Decides whether publishes are taken: not while memory or disk is short. What was refused can be
/// sent again when the reason is gone; consuming and settling never stop, so it goes away.
/// Reactor's thread.
class AdmissionControl {
 public:
  /// `wal_limit`: bytes of log that the checkpoints may be behind.
  AdmissionControl(const MemoryBudget& memory, std::uint64_t free_disk_limit,
                   std::uint64_t wal_limit)
      : memory_(memory), free_disk_limit_(free_disk_limit), wal_limit_(wal_limit) {}

  /// Why publishes are refused; empty while they are taken.
  const std::string& reason() const {
    return memory_reason_.empty() ? disk_reason_ : memory_reason_;
  }
  bool closed() const { return !reason().empty(); }
  /// Space is missing on the disk, which can last: publishes should not wait for it. Not so while
  /// garbage is being collected that makes room before any is missing.
  bool out_of_space() const { return out_of_space_; }

  /// Cheap: before each publish.
  void check_memory();
  /// With each tick, and in every turn while closed.
  void check_disk(const storage::DiskStats& stats, TimePoint now);
  /// A write found no space. Tried again after a second.
  void no_space(const std::string& what, TimePoint now);
  /// The log took no record for now: until the next tick looks again.
  void log_is_short();

 private:
  /// Whether publishers are to wait for the collection of garbage, since little space is left. Not
  /// for one that gives nothing back: then they go on, until too little is free.
  bool waits_for_garbage(const storage::DiskStats& stats, TimePoint now);

  const MemoryBudget& memory_;
  const std::uint64_t free_disk_limit_;
  const std::uint64_t wal_limit_;
  std::string memory_reason_;
  std::string disk_reason_;
  bool out_of_space_ = false;
  TimePoint no_space_until_{};
  bool waiting_for_garbage_ = false;
  std::uint64_t given_back_ = 0;  // by the collection, when it was looked at last
  TimePoint gave_back_at_{};
};

}  // namespace segue::node
