#include "node/shards/admission_control.h"

#include <fmt/format.h>

#include <algorithm>
#include <chrono>

#include "common/text/number_format.h"

namespace segue::node {

namespace {

// The reason reported while publishes are blocked briefly, although the disk is not full.
constexpr char kWalNotReady[] = "disk: waiting for the next write-ahead log file to be created";

/// Garbage collection counts as stalled if it reclaims nothing for this long. Compacting one
/// segment file takes less time, even on a slow disk.
constexpr Duration kGcStallTimeout = std::chrono::seconds(10);

}  // namespace

void AdmissionControl::check_memory() {
  if (!memory_.metadata_full()) {
    metadata_reason_.clear();
  } else if (metadata_reason_.empty()) {
    metadata_reason_ = fmt::format(
        "memory: queues, consumers, producers and indexes fill memory_limit ({}); consume "
        "messages, delete queues or raise the limit",
        human_bytes(memory_.limit()));
  }
  if (memory_reason_.empty()) {
    if (memory_.above_block_watermark()) {
      memory_reason_ = fmt::format(
          "memory: messages fill their share of memory_limit ({}); consume messages or wait "
          "until they are written to disk",
          human_bytes(memory_.limit()));
    }
  } else if (memory_.below_unblock_watermark()) {
    memory_reason_.clear();
  }
}

void AdmissionControl::check_disk(const storage::DiskStats& stats, TimePoint now) {
  unchecked_bytes_ = 0;
  check_after_bytes_ = (stats.free_bytes - std::min(stats.free_bytes, free_disk_limit_)) / 32;
  // The margins add hysteresis, so that the state does not flap at a limit. A brief pause for
  // another reason must not raise the limit on free space, or it would turn into a full disk.
  const bool was_open = disk_reason_.empty();
  const std::uint64_t min_free = free_disk_limit_ + (out_of_space_ ? free_disk_limit_ / 8 : 0);
  const std::uint64_t max_wal_bytes = wal_limit_ - (was_open ? 0 : wal_limit_ / 16);
  disk_shortage_ =
      free_disk_limit_ + free_disk_limit_ / 8 - std::min(stats.free_bytes, free_disk_limit_);
  if (stats.free_bytes < min_free) {
    out_of_space_ = true;
    disk_reason_ = fmt::format("disk: less than free_disk_limit ({}) is free; {}",
                               human_bytes(free_disk_limit_), disk_advice_);
  } else if (stats.wal_out_of_space) {
    out_of_space_ = true;
    disk_reason_ = fmt::format("disk: the write-ahead log cannot grow ({}); {}", stats.wal_problem,
                               disk_advice_);
  } else if (now < no_space_until_) {
    return;
  } else if (stats.wal_space_low) {
    out_of_space_ = false;
    disk_reason_ = kWalNotReady;
  } else if (stats.wal_bytes_since_checkpoint > max_wal_bytes) {
    out_of_space_ = false;
    disk_reason_ = fmt::format(
        "disk: the write-ahead log is more than {} ahead of the last checkpoint; wait until the "
        "checkpoint has caught up",
        human_bytes(max_wal_bytes));
  } else if (should_wait_for_gc(stats, now)) {
    out_of_space_ = false;
    disk_reason_ = fmt::format(
        "disk: less than twice free_disk_limit ({}) is free, and garbage is being collected; wait "
        "until space is reclaimed",
        human_bytes(free_disk_limit_));
  } else {
    out_of_space_ = false;
    disk_reason_.clear();
  }
}

void AdmissionControl::choose_disk_advice(MessageBytes messages, std::uint64_t garbage_bytes,
                                          bool replaces_copies) {
  const std::uint64_t stored = messages.queues + messages.streams;
  if (replaces_copies) {
    disk_advice_ = "wait while the node replaces its outdated replicas with smaller copies";
  } else if (garbage_bytes > std::max(stored, disk_shortage_)) {
    disk_advice_ = "most of the data is garbage; see `segue gc status`, and resume it if paused";
  } else if (stored <= disk_shortage_) {
    disk_advice_ =
        "removing messages would not free enough; enlarge the volume or remove other files";
  } else if (messages.streams > messages.queues) {
    disk_advice_ =
        "streams hold most of the data, and reading them frees nothing; lower their retention, "
        "delete a stream or enlarge the volume";
  } else {
    disk_advice_ = "consume messages, purge queues or enlarge the volume";
  }
}

bool AdmissionControl::should_wait_for_gc(const storage::DiskStats& stats, TimePoint now) {
  const storage::GcStats& gc = stats.gc;
  const std::uint64_t reclaimed = gc.reclaimed_bytes + gc.dropped_bytes;
  const std::uint64_t garbage = gc.paused ? 0 : gc.debt_bytes - gc.paused_debt_bytes;
  // Do not block publishes to collect a small amount of garbage. Consuming always leaves some.
  const std::uint64_t min_garbage = free_disk_limit_ / (waiting_for_gc_ ? 32 : 16);
  const std::uint64_t min_free = 2 * free_disk_limit_ + (waiting_for_gc_ ? min_garbage : 0);
  const bool wanted = stats.free_bytes < min_free && garbage > min_garbage;
  // Restart the stall timer whenever garbage collection frees space or is not needed.
  if (!wanted || reclaimed != reclaimed_ || last_progress_ == TimePoint()) last_progress_ = now;
  reclaimed_ = reclaimed;
  waiting_for_gc_ = wanted && now < last_progress_ + kGcStallTimeout;
  return waiting_for_gc_;
}

void AdmissionControl::no_space(const std::string& target, TimePoint now) {
  out_of_space_ = true;
  disk_reason_ = fmt::format("disk: no space left to write {}; {}", target, disk_advice_);
  no_space_until_ = now + std::chrono::seconds(1);
}

void AdmissionControl::on_wal_full() {
  if (disk_reason_.empty()) disk_reason_ = kWalNotReady;
}

}  // namespace segue::node
