#pragma once

#include <algorithm>
#include <cstdint>

namespace segue::node {

/// Divides a node's memory limit. Messages and metadata split what the program itself leaves.
/// Metadata is all other memory that clients can grow: the catalog, queues, consumers, producers
/// and indexes. The other shares overlap with these two, and many have a fixed maximum as well.
struct MemoryShares {
  std::uint64_t limit = 0;
  std::uint64_t metadata = 0;  // as last measured by MemoryBudget

  /// Memory set aside for the program itself and for its WAL, segment and socket buffers.
  static constexpr std::uint64_t kFixedBytes = 40 << 20;
  /// The memory for messages and metadata. Even under a very small limit, it is 24 MiB or half the
  /// limit, whichever is less.
  std::uint64_t capacity() const {
    const std::uint64_t minimum = std::min<std::uint64_t>(limit / 2, 24 << 20);
    return std::max(minimum, limit - std::min(limit, kFixedBytes));
  }
  /// The metadata above which declares and consumers are refused, and above which publishes are.
  std::uint64_t high_metadata_bytes() const { return capacity() / 8 * 5; }
  std::uint64_t max_metadata_bytes() const { return capacity() / 4 * 3; }
  /// The ranges in which one queue may track its dead letters and retry backoffs, and one consumer
  /// its unacknowledged messages. Each takes about 256 bytes. The limit is a quarter of the unused
  /// metadata, so it shrinks as others use theirs (Choudhury and Hahne's dynamic threshold, 1998).
  /// It has a fixed maximum, because a handover or a snapshot carries all ranges in one message.
  std::uint64_t max_ranges() const {
    const std::uint64_t unused = high_metadata_bytes() - std::min(metadata, high_metadata_bytes());
    return std::min<std::uint64_t>(1024 + unused / 4 / 256, 250'000);
  }
  /// The stored positions of streams. A checkpoint needs up to twice as much again while it runs.
  std::uint64_t position_bytes() const { return capacity() / 8; }
  /// The epochs of MQTT connections.
  std::uint64_t fence_bytes() const { return capacity() / 64; }
  /// The keys of all last-value queues.
  std::uint64_t key_bytes() const { return capacity() / 4; }

  // ---- shares of the memory for messages

  /// Messages always keep a share, so that queues can be drained.
  std::uint64_t messages() const { return capacity() - std::min(metadata, max_metadata_bytes()); }
  /// Spilling to disk starts above the first watermark, and aims for the second.
  std::uint64_t spill_watermark() const { return messages() / 100 * 40; }
  std::uint64_t spill_target() const { return messages() / 100 * 35; }
  /// Publishers are blocked above the first watermark, until the use falls below the second.
  std::uint64_t block_watermark() const { return messages() / 100 * 70; }
  std::uint64_t unblock_watermark() const { return messages() / 100 * 66; }
  /// All deduplication windows. Each kind of producer state has an allowance of the same size.
  std::uint64_t id_bytes() const { return messages() / 4; }
  /// The tracking of messages that wait for their message groups, beyond a minimum for each queue.
  std::uint64_t group_bytes() const { return messages() / 5; }
  /// The committed log entries that are kept for lagging replicas.
  std::uint64_t retained_log_bytes() const { return messages() / 8; }

  // ---- shares of the part of the limit that metadata leaves

  std::uint64_t available() const { return limit - std::min(metadata, max_metadata_bytes()); }
  /// The messages that are being written to segments.
  std::uint64_t flush_bytes() const { return available() / 8; }
  /// The messages that all queues together read ahead from disk.
  std::uint64_t read_ahead_bytes() const { return available() / 10; }
  /// The runs of messages written since the last checkpoint, which a replay would load.
  std::uint64_t written_run_bytes() const { return available() / 16; }
  /// The dead letters that are sent but not yet confirmed.
  std::uint64_t dead_letter_bytes() const { return available() / 16; }
  /// The use above which dead letters are read from disk in small portions.
  std::uint64_t dead_letter_read_watermark() const { return available() / 8; }

  // ---- shares of the whole limit

  /// The WAL written since the last checkpoint, which recovery replays into memory.
  std::uint64_t replayed_wal_bytes() const { return limit / 4; }
  /// The use above which a replay spills. The rest is left to the catalog, which is loaded later.
  /// `unspillable` is the memory that the previous spill could not free.
  std::uint64_t replay_spill_watermark(std::uint64_t unspillable) const {
    return std::max(limit / 3, unspillable + limit / 16);
  }
  /// The unconfirmed publishes of one router.
  std::uint64_t publish_window_bytes() const { return limit / 8; }
  /// The rings of the consistent-hash exchanges that route dead letters.
  std::uint64_t hash_ring_bytes() const { return limit / 16; }
  /// The history of queues.
  std::uint64_t history_bytes() const { return limit / 64; }
  /// The reasons that consumers have given for failed deliveries.
  std::uint64_t failure_reason_bytes() const { return limit / 32; }
  /// The idle read buffers that are kept for reuse.
  std::uint64_t kept_read_bytes() const { return limit / 32; }
  /// Each of the three buffers of shard transfers.
  std::uint64_t transfer_window_bytes() const { return limit / 64; }
  /// The number of consumers that are allowed even during a shortage. They take about 3 %.
  std::uint64_t guaranteed_consumers() const { return limit / (64 << 10); }
  /// Once a node has this many consumers, it refuses further consumers of a partition that already
  /// has one. A consumer takes 1280 bytes.
  std::uint64_t partition_consumers() const { return high_metadata_bytes() / 4 * 3 / 1280; }
  /// The number of browses by key that may wait. Each takes about 512 bytes.
  std::uint64_t waiting_browses() const { return limit / (8 << 10); }
  /// The number of consumers of deleted queues that are remembered for each router.
  std::uint64_t orphaned_consumers() const { return limit / (32 << 10); }
};

}  // namespace segue::node
