#pragma once

#include <cstdint>
#include <deque>
#include <memory>
#include <optional>
#include <vector>

#include "node/transfer/convergence.h"
#include "node/transfer/transfer_context.h"
#include "node/transfer/transfer_link.h"

namespace segue::node {

/// Streams a serving shard to a ShardLearner: first a snapshot, then every committed log entry.
/// Recent entries come from memory and older ones from the WAL. Reactor thread only.
class ShardSender {
 public:
  /// `bytes_per_second` limits the first round of the snapshot; 0 means no limit. Later rounds and
  /// the log must outrun the publishers. The references must outlive the sender.
  ShardSender(TransferContext& context, ShardId shard, std::uint64_t bytes_per_second,
              TransferLink& link, Convergence& convergence);
  ~ShardSender();
  ShardSender(const ShardSender&) = delete;
  ShardSender& operator=(const ShardSender&) = delete;

  /// Sends as much as the window and the rate allow. An error is final.
  Status step();
  /// Returns the time before which the rate limit allows no further chunk. May be in the past.
  TimePoint next_chunk_at() const { return next_chunk_at_; }

  /// Returns true while the stream waits for the disk.
  bool is_reading() const { return reading_; }
  std::uint64_t sent_bytes() const { return sent_bytes_; }
  /// Returns the bytes left in the snapshot's current round.
  std::uint64_t remaining_bytes() const { return remaining_bytes_; }

 private:
  void on_committed(storage::ReplayedRecord entry);
  void send_more();
  void read_chunk();
  void send_chunk(const storage::SnapshotChunk& chunk);
  void send_tail();
  void read_log();
  void send_entries(const std::vector<storage::ReplayedRecord>& entries);
  storage::ReplayedRecord pop_tail();
  std::uint64_t frame_bytes() const;

  TransferContext& context_;
  const ShardId shard_;
  std::uint64_t bytes_per_second_;  // 0 after the first round
  TransferLink& link_;
  Convergence& convergence_;
  std::unique_ptr<storage::ShardExport> export_;
  bool reading_ = false;
  Status failure_;
  TimePoint next_chunk_at_;
  std::uint64_t sent_bytes_ = 0;
  std::uint64_t remaining_bytes_;
  bool final_round_ = false;
  std::optional<LogIndex> sent_;              // the end of the sent log, once the snapshot is sent
  std::deque<storage::ReplayedRecord> tail_;  // the latest committed entries, without gaps
  std::uint64_t tail_cost_ = 0;
};

}  // namespace segue::node
