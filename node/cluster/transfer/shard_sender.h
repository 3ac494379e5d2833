#pragma once

#include <chrono>
#include <cstdint>
#include <deque>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "common/base/step.h"
#include "common/catalog/catalog_state.h"
#include "node/cluster/transfer/convergence.h"
#include "node/cluster/transfer/progress_meter.h"
#include "node/cluster/transfer/transfer_context.h"

namespace segue::node {

/// One attempt to send a shard to a ShardLearner, for a move or a rebuild. Offers the shard, and
/// then sends a snapshot and, for a move, every committed log entry after it. Every error is
/// final. Reactor thread only.
class ShardSender final : private NodeLink::Events {
 public:
  struct Options {
    std::string node;
    std::string endpoint;
    /// Limits the first round of the snapshot; 0 means no limit. Later rounds and the log are not
    /// limited, because they must outrun the publishers.
    std::uint64_t bytes_per_second = 0;
    /// Continues with the log after the snapshot. A rebuild leaves that to the shard's leader.
    bool sends_log = false;
  };

  /// `context` must outlive the sender, and the shard must stay open.
  ShardSender(TransferContext& context, ShardId shard, const Options& options);
  ~ShardSender() override;

  /// Connects, and reads the target's answers. Call first in each loop iteration. Returns an error
  /// once the link or the target has failed.
  Status poll();
  /// Offers the shard as soon as the link is up, and returns kDone once the target has accepted.
  /// The target accepts only after its other transfers, so this wait has no time limit. It handles
  /// this message and that of begin() only once its catalog has reached `after`.
  Step offer(CatalogPosition after = {});
  /// Starts the transfer, from which the target creates the copy with the id `copy`.
  void begin(std::uint64_t copy, CatalogPosition after = {});
  /// Sends as much as the window and the rate allow. Requires begin().
  Status step();
  /// Changes Options::bytes_per_second for the rest of the first round.
  void set_rate(std::uint64_t bytes_per_second);
  /// Passes on the unlogged state of the sealed shard, unless it exceeds kMaxHandoverBytes.
  void send_handover(const v1::ShardHandover& handover);
  TimePoint next_timer() const;

  /// Counts this moment as progress. An idle shard causes no answers, which is not a stall.
  void note_caught_up() { caught_up_at_ = polled_at_; }
  /// Returns how long the target had shown no progress at the last poll().
  Duration stalled_for() const;
  /// Returns TIMEOUT once stalled_for() has reached `limit`. The default suits a running copy.
  Status check_progress(std::optional<std::chrono::seconds> limit = std::nullopt) const;

  const std::string& node() const { return link_.node_id(); }
  /// Returns the target's latest answer.
  const v1::TransferStatus& target() const { return target_; }
  Convergence& convergence() { return convergence_; }
  bool has_offered() const { return offered_; }
  bool has_begun() const { return export_ != nullptr; }
  TimePoint began() const { return began_; }
  /// Returns true while the transfer waits for the disk.
  bool is_reading() const { return reading_; }
  std::uint64_t sent_bytes() const { return sent_bytes_; }
  /// Returns the size of the files that the target had from earlier attempts.
  std::uint64_t staged_bytes() const { return staged_bytes_; }
  /// Returns the bytes left in the snapshot's current round.
  std::uint64_t remaining_bytes() const { return remaining_bytes_; }
  /// Returns the recent speed in bytes per second, or 0 if it is not known or nothing is sent.
  std::uint64_t speed() const;

 private:
  void on_up(const v1::PeerHelloOk&) override {}
  void on_down(const Status&) override {}
  void on_frame(v1::NodeFrame& frame, SharedBytes bodies) override;
  /// Sends a message that takes `cost` bytes of the window. The next poll() reports a failure.
  void send(v1::PeerFrame frame, const std::vector<SharedBytes>& bytes = {},
            std::uint64_t cost = 0);
  /// Returns true if the window allows another message, of any size.
  bool has_room() const;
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
  bool first_round_ = true;
  const bool sends_log_;
  const std::unique_ptr<LinkTransport> transport_;
  NodeLink link_;
  v1::TransferStatus target_;
  std::vector<storage::StagedFile> staged_;  // until begin()
  std::uint64_t staged_bytes_ = 0;
  TimePoint answered_at_{};
  std::uint64_t sent_cost_ = 0;
  Convergence convergence_;
  bool offered_ = false;
  TimePoint began_{};
  TimePoint polled_at_{};
  TimePoint caught_up_at_{};
  std::unique_ptr<storage::ShardExport> export_;
  bool reading_ = false;
  Status failure_;
  TimePoint next_chunk_at_{};  // the rate limit allows no chunk before this time
  std::uint64_t sent_bytes_ = 0;
  ProgressMeter meter_;
  std::uint64_t remaining_bytes_ = 0;
  bool final_round_ = false;
  std::optional<LogIndex> sent_;  // the end of the sent log, once the snapshot is sent
  /// The latest committed entries, without gaps. A sealed shard thus need not wait for a WAL read.
  std::deque<storage::ReplayedRecord> tail_;
  std::uint64_t tail_cost_ = 0;
};

}  // namespace segue::node
