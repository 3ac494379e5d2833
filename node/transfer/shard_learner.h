#pragma once

#include <cstdint>
#include <deque>
#include <memory>

#include "node/transfer/transfer_context.h"
#include "node/transfer/transfer_owner.h"

namespace segue::node {

/// Builds a copy of a shard from the stream of a ShardSender: installs the snapshot, opens the
/// shard as a follower and appends the log entries.
///
/// Every error is final. An installed copy outlives the learner, because the record may still make
/// it the leader. Reactor thread only.
class ShardLearner {
 public:
  /// The references must outlive the learner.
  ShardLearner(TransferContext& context, TransferOwner& owner, ShardId shard)
      : context_(context), owner_(owner), shard_(shard) {}
  ShardLearner(const ShardLearner&) = delete;
  ShardLearner& operator=(const ShardLearner&) = delete;

  /// Handles an untrusted message from the source.
  Status on_message(const v1::Transfer& transfer, const SharedBytes& bytes);
  /// Appends the waiting entries, and returns the progress to report to the source.
  Result<v1::TransferStatus> step();
  /// Returns true if the attempt has begun and the shard's record no longer names it.
  bool is_obsolete() const { return copy_ != 0 && !is_expected(copy_); }
  ShardId shard() const { return shard_; }
  TransferOwner& owner() const { return owner_; }

 private:
  enum class Phase { kAccepted, kCopying, kInstalling, kFollowing };

  bool is_expected(std::uint64_t copy) const {
    return owner_.arriving_copy(shard_).value_or(storage::ShardCopy()).id == copy;
  }
  Status begin(std::uint64_t copy);
  Status on_chunk(const SharedBytes& chunk, bool last);
  void on_installed(const Result<storage::RecoveredShard>& installed);
  Status on_entries(const v1::TransferEntries& header, const SharedBytes& bytes);
  Status append_entries();

  TransferContext& context_;
  TransferOwner& owner_;
  const ShardId shard_;
  Phase phase_ = Phase::kAccepted;
  std::uint64_t copy_ = 0;
  std::unique_ptr<storage::ShardImport> import_;
  std::deque<storage::ReplayedRecord> entries_;
  std::uint64_t received_cost_ = 0;
  std::uint64_t processed_cost_ = 0;
  Status failure_;
};

}  // namespace segue::node
