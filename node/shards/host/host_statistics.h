#pragma once

#include <algorithm>
#include <cstdint>

#include "node/queues/node_activity.h"
#include "storage/api/disk_maintenance.h"

namespace segue::node {

/// The state of one queue, summed over its lanes.
struct QueueStatistics {
  std::uint64_t ready = 0;
  std::uint64_t unacked = 0;
  std::uint64_t delayed = 0;
  std::uint64_t dead_lettering = 0;
  std::uint64_t consumers = 0;
  std::uint64_t paused = 0;   // 1 if deliveries are paused
  std::uint64_t max_lag = 0;  // see v1::StreamDescription
  std::uint64_t body_bytes = 0;
  std::uint64_t disk_bytes = 0;
  std::uint64_t wal_bytes = 0;  // see v1::QueueDescription
  std::uint64_t head_age_ms = 0;
  /// Like `head_age_ms`, but a stream counts only the messages that a consumer has yet to read.
  std::uint64_t backlog_age_ms = 0;
  std::uint64_t published = 0;
  std::uint64_t delivered = 0;
  std::uint64_t acked = 0;
  DiscardCounts discards{};

  std::uint64_t messages() const { return ready + unacked + delayed + dead_lettering; }
  /// Adds another partition of the same queue.
  QueueStatistics& operator+=(const QueueStatistics& other) {
    using Self = QueueStatistics;
    for (const auto count :
         {&Self::ready, &Self::unacked, &Self::delayed, &Self::dead_lettering, &Self::consumers,
          &Self::paused, &Self::max_lag, &Self::body_bytes, &Self::disk_bytes, &Self::wal_bytes,
          &Self::published, &Self::delivered, &Self::acked}) {
      this->*count += other.*count;
    }
    head_age_ms = std::max(head_age_ms, other.head_age_ms);
    backlog_age_ms = std::max(backlog_age_ms, other.backlog_age_ms);
    discards += other.discards;
    return *this;
  }
};

/// The state of a node that can be read without visiting its queues.
struct HostStatistics {
  NodeActivity activity;
  storage::DiskStats disk;
  std::uint64_t message_memory_bytes = 0;
  bool memory_alarm = false;    // publishes are blocked for lack of memory
  bool disk_alarm = false;      // publishes are blocked until the disk catches up or has space
  bool disk_full = false;       // publishes are rejected
  bool metadata_alarm = false;  // new queues, exchanges, bindings and consumers are refused
};

}  // namespace segue::node
