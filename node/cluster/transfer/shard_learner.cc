#include "node/cluster/transfer/shard_learner.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <chrono>
#include <utility>

#include "common/text/number_format.h"
#include "node/cluster/transfer/transfer_encoding.h"

namespace segue::node {
namespace {

constexpr Duration kFreedSpaceDelay = std::chrono::seconds(2);

}  // namespace

Status ShardLearner::on_message(const v1::Transfer& transfer, const SharedBytes& bytes) {
  SEGUE_RETURN_IF_ERROR(failure_);
  if (transfer.has_begin() && phase_ == Phase::kAccepted) return begin(transfer.begin());
  if (v1::ShardHandover handover; transfer.has_handover() && phase_ == Phase::kFollowing &&
                                  handover.ParseFromString(transfer.handover())) {
    owner_.keep_handover(shard_, std::move(handover));
    return {};
  }
  if (received_cost_ - processed_cost_ >= context_.options.window_bytes) {
    return Status(
        Code::kNoCredit,
        fmt::format("shard {}: the source exceeded the transfer window; the transfer will restart",
                    shard_.value));
  }
  if (transfer.has_chunk() && phase_ == Phase::kCopying) {
    return on_chunk(bytes, transfer.chunk().last());
  }
  if (transfer.has_entries() && phase_ >= Phase::kInstalling) {
    return on_entries(transfer.entries(), bytes);
  }
  constexpr std::array kPhases{"listing", "accepted", "copying", "installing", "following"};
  const char* received = transfer.has_chunk()     ? "a chunk"
                         : transfer.has_entries() ? "log entries"
                                                  : "an invalid message";
  return Status(Code::kFrameError,
                fmt::format(R"(shard {}: received {} in phase "{}"; the transfer will restart)",
                            shard_.value, received, kPhases.at(static_cast<std::size_t>(phase_))));
}

Status ShardLearner::accept(v1::TransferStatus& answer) {
  std::uint64_t needed = bytes_;
  for (const storage::StagedFile& file : **staged_) {
    needed -= std::min(needed, file.bytes);
    v1::TransferStatus::StagedFile& listed = *answer.add_staged();
    listed.set_path(file.path);
    listed.set_bytes(file.bytes);
    listed.set_checksum(file.checksum);
  }
  const std::uint64_t available = context_.available_bytes();
  if (needed >= available + (owner_.replaces_copy(shard_) ? context_.shard_bytes(shard_) : 0)) {
    return Status(Code::kNoSpace,
                  fmt::format("shard {} needs {}, but only {} is free above free_disk_limit; free "
                              "disk space or choose another node",
                              shard_.value, human_bytes(needed), human_bytes(available)));
  }
  // Leave some space for the node's other shards, which grow during the transfer.
  if (needed > available - available / 4) drop_stale_copy();
  phase_ = Phase::kAccepted;
  return {};
}

bool ShardLearner::drop_stale_copy() {
  const std::optional<storage::ShardCopy> arriving = owner_.arriving_copy(shard_);
  if (!arriving || !owner_.replaces_copy(shard_) || context_.dropping.contains(shard_))
    return false;
  // Ignore the result. If the old copy is still there, the install fails and reports that.
  context_.drop_copy(shard_, arriving->version, [](const Status&) {});
  space_known_at_ = context_.clock.now() + kFreedSpaceDelay;
  return true;
}

Status ShardLearner::begin(std::uint64_t copy) {
  if (copy == 0 || !is_expected(copy)) {
    return Status(Code::kStaleEpoch, fmt::format("the move of shard {} has changed", shard_.value));
  }
  copy_ = copy;
  import_ = context_.copies.import_shard(shard_, copy, owner_.arriving_copy(shard_)->version);
  phase_ = Phase::kCopying;
  return {};
}

Status ShardLearner::on_chunk(const SharedBytes& chunk, bool last) {
  if (context_.available_bytes() < chunk.size() && context_.clock.now() >= space_known_at_ &&
      !drop_stale_copy()) {
    return Status(Code::kNoSpace,
                  "the disk reached free_disk_limit during the copy; free disk "
                  "space or choose another node");
  }
  const std::uint64_t cost = transfer_cost(chunk);
  received_cost_ += cost;
  import_->write(chunk, [this, cost](const Status& written) {
    processed_cost_ += cost;
    if (failure_.is_ok()) failure_ = written;
  });
  if (last) {
    phase_ = Phase::kInstalling;
    import_->verify([this](const Status& verified) { on_verified(verified); });
  }
  return {};
}

void ShardLearner::on_verified(const Status& verified) {
  if (failure_.is_ok()) failure_ = verified;
  if (!failure_.is_ok() || is_obsolete()) return;
  drop_stale_copy();
  import_->install([this](const auto& installed) { on_installed(installed); });
}

void ShardLearner::on_installed(const Result<storage::RecoveredShard>& installed) {
  if (failure_.is_ok()) failure_ = installed ? context_.host.open(*installed) : installed.status();
  if (!failure_.is_ok()) return;
  phase_ = Phase::kFollowing;
  context_.log.info("shard_installed", {{"shard", shard_}, {"index", installed->applied}});
}

Status ShardLearner::on_entries(const v1::TransferEntries& header, const SharedBytes& bytes) {
  SEGUE_ASSIGN_OR_RETURN(decoded, decode_entries(shard_, header, bytes));
  for (storage::ReplayedRecord& entry : decoded) {
    received_cost_ += transfer_cost(entry);
    entries_.push_back(std::move(entry));
  }
  return {};
}

Status ShardLearner::append_entries() {
  for (; !entries_.empty(); entries_.pop_front()) {
    const Status appended = owner_.append(entries_.front());
    if (appended.code() == Code::kShardBlocked) break;
    SEGUE_RETURN_IF_ERROR(appended);
    processed_cost_ += transfer_cost(entries_.front());
  }
  return {};
}

Result<v1::TransferStatus> ShardLearner::step() {
  SEGUE_RETURN_IF_ERROR(failure_);
  v1::TransferStatus progress;
  if (!staged_->has_value()) return progress;
  if (phase_ == Phase::kListing) SEGUE_RETURN_IF_ERROR(accept(progress));
  if (phase_ == Phase::kFollowing) {
    SEGUE_RETURN_IF_ERROR(append_entries());
    const ShardStatus status = *context_.host.status(shard_);
    progress.set_applied(status.applied.value);
    progress.set_sealed(status.seal && status.seal->copy == copy_);
  }
  progress.set_window_bytes(context_.options.window_bytes);
  progress.set_processed_bytes(processed_cost_);
  return progress;
}

}  // namespace segue::node
