#include "node/cluster/transfer/incoming_transfers.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "common/base/utf8.h"

namespace segue::node {

void IncomingTransfers::on_message(PeerId peer, const v1::Transfer& transfer,
                                   const SharedBytes& bytes) {
  if (learner_ && peer == source_) {
    if (const Status handled = learner_->on_message(transfer, bytes); !handled)
      refuse(peer, handled);
  } else if (transfer.has_offer()) {
    offers_[peer] = transfer.offer();
  }
  // Ignore any other message, because it belongs to an attempt that has ended.
}

void IncomingTransfers::forget(PeerId peer) {
  offers_.erase(peer);
  if (learner_ && peer == source_) end_attempt();
}

void IncomingTransfers::end_attempt() {
  const ShardId shard = learner_->shard();
  TransferOwner& owner = learner_->owner();
  learner_.reset();
  owner.on_transfer_ended(shard);
}

void IncomingTransfers::abandon(ShardId shard) {
  if (!learner_ || learner_->shard() != shard) return;
  refuse(source_, Status(Code::kStaleEpoch, "the shard's record has changed"));
}

void IncomingTransfers::step() {
  // The source needs no notice, because it sees the same record.
  if (learner_ && learner_->is_obsolete()) end_attempt();
  give_way_to_repair();
  admit_next();
  if (!learner_) return;
  const Result<v1::TransferStatus> progress = learner_->step();
  if (!progress) return refuse(source_, progress.status());
  if (std::string serialized = progress->SerializeAsString(); serialized != reported_) {
    reported_ = std::move(serialized);
    context_.reply(source_, *progress);
  }
}

bool IncomingTransfers::is_repair(const v1::TransferOffer& offer) const {
  // Leave out a snapshot that does not fit. Each of its retries would interrupt a move again.
  const Result<TransferOwner*> owner = check_offer(offer);
  return owner && (*owner)->needs_repair(ShardId(static_cast<std::uint16_t>(offer.shard()))) &&
         offer.bytes() < context_.available_bytes();
}

void IncomingTransfers::give_way_to_repair() {
  if (offers_.empty() || !learner_ || !learner_->awaits_chunks() ||
      learner_->owner().needs_repair(learner_->shard()) ||
      std::ranges::none_of(offers_, [this](const auto& one) { return is_repair(one.second); })) {
    return;
  }
  refuse(source_, Status(Code::kResourceLocked, std::string(kRepairGoesFirst)));
}

void IncomingTransfers::admit_next() {
  while (!learner_ && !offers_.empty()) {
    const auto repair =
        std::ranges::find_if(offers_, [this](const auto& one) { return is_repair(one.second); });
    const auto [peer, offer] = repair != offers_.end() ? *repair : *offers_.begin();
    offers_.erase(peer);
    const Result<TransferOwner*> owner = check_offer(offer);
    if (!owner) {
      refuse(peer, owner.status());
      continue;
    }
    source_ = peer;
    reported_.clear();
    learner_.emplace(context_, **owner, ShardId(static_cast<std::uint16_t>(offer.shard())),
                     offer.bytes());
  }
}

Result<TransferOwner*> IncomingTransfers::check_offer(const v1::TransferOffer& offer) const {
  const ShardId shard(static_cast<std::uint16_t>(offer.shard()));
  const auto owner = std::ranges::find_if(
      owners_, [shard](const TransferOwner* one) { return one->arriving_copy(shard).has_value(); });
  if (offer.shard() >= kMaxShards || owner == owners_.end()) {
    return Status(Code::kStaleEpoch, fmt::format("shard {} is not moving here", offer.shard()));
  }
  const auto copy = context_.copies.copy(shard);
  if (((copy && !copy->dropped) || context_.host.status(shard)) &&
      !(*owner)->replaces_copy(shard)) {
    return Status(Code::kResourceLocked,
                  fmt::format("an earlier copy of shard {} has not been deleted yet", shard.value));
  }
  return *owner;
}

void IncomingTransfers::refuse(PeerId peer, const Status& reason) {
  v1::TransferStatus status;
  status.set_error_code(static_cast<std::uint32_t>(reason.code()));
  status.set_error_text(printable(reason.message()));
  context_.reply(peer, status);
  std::optional<ShardId> too_large;
  if (learner_ && peer == source_ && reason.code() == Code::kNoSpace) too_large = learner_->shard();
  forget(peer);
  if (too_large) context_.copies.discard_staged(*too_large);
}

}  // namespace segue::node
