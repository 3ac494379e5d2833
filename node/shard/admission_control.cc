#include "node/shard/admission_control.h"

#include <chrono>

namespace segue::node {

namespace {

// Passes by itself within moments.
constexpr char kLogIsShort[] = "disk: the next file of the write-ahead log is being made";

/// A collection that gives nothing back for so long has no garbage that it can collect. A copy of a
/// segment takes less, also on a slow disk.
constexpr Duration kGarbagePatience = std::chrono::seconds(10);

std::string size_text(std::uint64_t bytes) {
  return bytes < (1u << 20) ? std::to_string(bytes >> 10) + " KiB"
                            : std::to_string(bytes >> 20) + " MiB";
}

}  // namespace

void AdmissionControl::check_memory() {
  if (memory_reason_.empty()) {
    if (memory_.above_block_mark()) {
      memory_reason_ = "memory: messages take more than 70 % of memory_limit (" +
                       size_text(memory_.limit()) + "); consume, or wait until they are on disk";
    }
  } else if (memory_.below_unblock_mark()) {
    memory_reason_.clear();
  }
}

void AdmissionControl::check_disk(const storage::DiskStats& stats, TimePoint now) {
  // Margins keep the gate from swinging at the limits.
  const bool was_open = disk_reason_.empty();
  const std::uint64_t enough = free_disk_limit_ + (was_open ? 0 : free_disk_limit_ / 8);
  const std::uint64_t wal_enough = wal_limit_ - (was_open ? 0 : wal_limit_ / 16);
  if (stats.free_bytes < enough) {
    out_of_space_ = true;
    disk_reason_ = "disk: less than free_disk_limit (" + size_text(free_disk_limit_) +
                   ") is free; make room, or consume";
  } else if (stats.wal_out_of_space) {
    out_of_space_ = true;
    disk_reason_ = "disk: the write-ahead log cannot grow; make room, or consume";
  } else if (now < no_space_until_) {
    return;
  } else if (stats.wal_space_low) {
    out_of_space_ = false;
    disk_reason_ = kLogIsShort;
  } else if (stats.wal_bytes_since_checkpoint > wal_enough) {
    out_of_space_ = false;
    disk_reason_ = "disk: the write-ahead log is more than " + size_text(wal_enough) +
                   " ahead of the last checkpoint; wait until the checkpoint has caught up";
  } else if (waits_for_garbage(stats, now)) {
    out_of_space_ = false;
    disk_reason_ = "disk: less than twice free_disk_limit (" + size_text(free_disk_limit_) +
                   ") is free, and garbage is being collected; wait until it has made room";
  } else {
    out_of_space_ = false;
    disk_reason_.clear();
  }
}

bool AdmissionControl::waits_for_garbage(const storage::DiskStats& stats, TimePoint now) {
  const storage::GcStats& gc = stats.gc;
  const std::uint64_t given_back = gc.reclaimed_bytes + gc.dropped_bytes;
  const std::uint64_t garbage = gc.paused ? 0 : gc.debt_bytes - gc.paused_debt_bytes;
  // A little is always there where messages are consumed, and makes no room.
  const std::uint64_t much = free_disk_limit_ / (waiting_for_garbage_ ? 32 : 16);
  const std::uint64_t enough = 2 * free_disk_limit_ + (waiting_for_garbage_ ? much : 0);
  const bool wanted = stats.free_bytes < enough && garbage > much;
  // Its time begins when there is something to collect.
  if (!wanted || given_back != given_back_ || gave_back_at_ == TimePoint()) gave_back_at_ = now;
  given_back_ = given_back;
  waiting_for_garbage_ = wanted && now < gave_back_at_ + kGarbagePatience;
  return waiting_for_garbage_;
}

void AdmissionControl::no_space(const std::string& what, TimePoint now) {
  out_of_space_ = true;
  disk_reason_ = "disk: no space left to write " + what + "; make room, or consume";
  no_space_until_ = now + std::chrono::seconds(1);
}

void AdmissionControl::log_is_short() {
  if (disk_reason_.empty()) disk_reason_ = kLogIsShort;
}

}  // namespace segue::node
