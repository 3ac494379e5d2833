#pragma once

#include <cstdint>
#include <deque>
#include <memory>
#include <optional>
#include <vector>

#include "node/cluster/transfer/transfer_context.h"
#include "node/cluster/transfer/transfer_owner.h"

namespace segue::node {

/// Builds a copy of a shard from the output of a ShardSender: reports the files of earlier
/// attempts, installs the snapshot, opens the shard as a follower and appends the log entries. A
/// stale copy is dropped only when the snapshot is complete, or needs its space.
///
/// Every error is final. An installed copy outlives the learner, because the record may still make
/// it the leader. Reactor thread only.
class ShardLearner {
 public:
  /// `bytes` is the approximate size of the snapshot. The references must outlive the learner.
  ShardLearner(TransferContext& context, TransferOwner& owner, ShardId shard, std::uint64_t bytes)
      : context_(context),
        owner_(owner),
        shard_(shard),
        bytes_(bytes),
        staged_(context.copies.list_staged(shard)) {}
  ShardLearner(const ShardLearner&) = delete;
  ShardLearner& operator=(const ShardLearner&) = delete;

  /// Handles an untrusted message from the source.
  Status on_message(const v1::Transfer& transfer, const SharedBytes& bytes);
  /// Appends the waiting entries, and returns the progress to report to the source.
  Result<v1::TransferStatus> step();
  /// Returns true if the attempt has begun and the shard's record no longer names it.
  bool is_obsolete() const { return copy_ != 0 && !is_expected(copy_); }
  /// Returns true until the last chunk of the snapshot has arrived.
  bool awaits_chunks() const { return phase_ < Phase::kInstalling; }
  ShardId shard() const { return shard_; }
  TransferOwner& owner() const { return owner_; }

 private:
  enum class Phase { kListing, kAccepted, kCopying, kInstalling, kFollowing };

  bool is_expected(std::uint64_t copy) const {
    return owner_.arriving_copy(shard_).value_or(storage::ShardCopy()).id == copy;
  }
  /// Checks that the missing files fit on the disk, and adds the staged ones to `answer`.
  Status accept(v1::TransferStatus& answer);
  /// Returns false if there is no stale copy to drop.
  bool drop_stale_copy();
  Status begin(std::uint64_t copy);
  Status on_chunk(const SharedBytes& chunk, bool last);
  void on_verified(const Status& verified);
  void on_installed(const Result<storage::RecoveredShard>& installed);
  Status on_entries(const v1::TransferEntries& header, const SharedBytes& bytes);
  Status append_entries();

  TransferContext& context_;
  TransferOwner& owner_;
  const ShardId shard_;
  const std::uint64_t bytes_;
  const std::shared_ptr<const std::optional<std::vector<storage::StagedFile>>> staged_;
  Phase phase_ = Phase::kListing;
  TimePoint space_known_at_{};  // the disk's free space may not reflect a drop before this time
  std::uint64_t copy_ = 0;
  std::unique_ptr<storage::ShardImport> import_;
  std::deque<storage::ReplayedRecord> entries_;
  std::uint64_t received_cost_ = 0;
  std::uint64_t processed_cost_ = 0;
  Status failure_;
};

}  // namespace segue::node
