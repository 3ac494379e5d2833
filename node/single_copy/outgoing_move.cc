#include "node/single_copy/outgoing_move.h"

#include <fmt/core.h>

#include <algorithm>
#include <utility>

namespace segue::node {
namespace {

// The least time that an attempt waits for progress. A checkpoint or an install can take long on a
// busy disk, but clients are waiting while publishers are held or the shard is sealed.
constexpr std::chrono::seconds kCopyStallLimit{60};
constexpr std::chrono::seconds kSealStallLimit{3};
constexpr std::chrono::seconds kHoldStallLimit{1};
// A larger handover may not fit in a frame. Without it, the shard starts as after a restart.
constexpr std::size_t kMaxHandoverBytes = 128 << 20;

}  // namespace

OutgoingMove::OutgoingMove(TransferContext& context, LocalShards& local,
                           const v1::ShardPlacement& record)
    : context_(context),
      local_(local),
      record_(record),
      shard_(placed_shard(record)),
      copy_(context.random.next_u64() | 1),
      link_(context, record.move().target()),
      convergence_(2 * context.options.window_bytes) {}

bool OutgoingMove::follow_record() {
  const v1::ShardPlacement& current = context_.record(shard_);
  if (current.version() == record_.version()) return true;
  if (phase_ == Phase::kOffered && current.move().copy() == copy_) {
    record_ = current;
    begin();
    return true;
  }
  if (phase_ == Phase::kSealed && current.epoch() > record_.epoch()) {
    context_.log.info("shard_moved", {{"shard", shard_},
                                      {"target", record_.move().target()},
                                      {"bytes", sender_->sent_bytes()},
                                      {"elapsed_ms", milliseconds_since(began_)},
                                      {"pause_ms", milliseconds_since(phase_began_)}});
  } else if (sender_) {
    context_.log.info("shard_move_cancelled", {{"shard", shard_}});
  }
  return false;
}

Status OutgoingMove::step() {
  stepped_at_ = context_.clock.now();
  SEGUE_RETURN_IF_ERROR(link_.poll());
  if (phase_ == Phase::kConnecting && link_.is_up()) offer();
  // The target answers the offer only after its other moves, however long they take.
  if (link_.target().window_bytes() == 0) return {};
  if (phase_ == Phase::kOffered) claim();
  if (sender_) SEGUE_RETURN_IF_ERROR(sender_->step());
  if (phase_ == Phase::kCopying || phase_ == Phase::kCatchingUp) catch_up();
  if (phase_ == Phase::kSealed && link_.target().sealed()) {
    hand_over();
    return {};
  }
  if (stalled_for() < stall_limit()) return {};
  return Status(
      Code::kTimeout,
      fmt::format("the transfer to node {} made no progress for {} s; check the disks and "
                  "memory of both nodes",
                  record_.move().target(), stall_limit().count()));
}

void OutgoingMove::offer() {
  v1::Transfer transfer;
  transfer.mutable_offer()->set_shard(shard_.value);
  transfer.mutable_offer()->set_bytes(context_.shard_bytes(shard_));
  link_.send_after_records(std::move(transfer));
  enter(Phase::kOffered);
}

void OutgoingMove::claim() {
  v1::ShardPlacement changed = record_;
  changed.mutable_move()->set_copy(copy_);
  context_.store.compare_and_swap(std::move(changed));
}

void OutgoingMove::begin() {
  v1::Transfer transfer;
  transfer.set_begin(copy_);
  link_.send_after_records(std::move(transfer));
  sender_.emplace(context_, shard_, record_.move().bytes_per_second(), link_, convergence_);
  enter(Phase::kCopying);
  began_ = phase_began_;
  context_.log.info("shard_move_started", {{"shard", shard_}, {"target", record_.move().target()}});
}

void OutgoingMove::catch_up() {
  if (phase_ == Phase::kCopying && link_.target().has_applied()) {
    enter(Phase::kCatchingUp);
    context_.log.info("shard_copied", {{"shard", shard_}, {"bytes", sender_->sent_bytes()}});
  }
  const LogIndex applied = context_.host.status(shard_)->applied;
  // The pause must not include reading the WAL.
  const bool close =
      phase_ == Phase::kCatchingUp &&
      convergence_.is_close(applied, LogIndex(link_.target().applied()), stepped_at_) &&
      !sender_->is_reading();
  context_.host.throttle(shard_,
                         convergence_.holds_publishers() && stalled_for() < kHoldStallLimit);
  if (!close) return;
  caught_up_at_ = stepped_at_;
  // Only the store can end a seal, so keep serving while it is unreachable.
  if (context_.store.is_current()) seal();
}

void OutgoingMove::seal() {
  Result<v1::ShardHandover> handover = context_.host.seal(shard_, {copy_, record_.version()});
  if (!handover) return;  // the WAL is full, and a later step tries again
  phase_ = Phase::kSealed;
  phase_began_ = stepped_at_;  // sealing is part of the pause
  v1::Transfer transfer;
  transfer.set_handover(handover->SerializeAsString());
  if (transfer.handover().size() <= kMaxHandoverBytes) link_.send(std::move(transfer));
  local_.keep_handover(shard_, std::move(handover).value());
  context_.log.info("shard_sealed", {{"shard", shard_}});
}

void OutgoingMove::hand_over() {
  v1::ShardPlacement changed = record_;
  changed.set_previous_node(record_.node());
  changed.set_node(record_.move().target());
  changed.set_copy(copy_);
  changed.set_epoch(record_.epoch() + 1);
  changed.clear_move();
  context_.store.compare_and_swap(std::move(changed));
}

void OutgoingMove::enter(Phase phase) {
  phase_ = phase;
  phase_began_ = context_.clock.now();
}

Duration OutgoingMove::stalled_for() const {
  const TimePoint paced_until = sender_ ? sender_->next_chunk_at() : TimePoint();
  return stepped_at_ - std::max({phase_began_, link_.answered_at(), caught_up_at_, paced_until});
}

std::chrono::seconds OutgoingMove::stall_limit() const {
  if (phase_ == Phase::kSealed) return kSealStallLimit;
  if (!sender_) return kCopyStallLimit;
  // A checkpoint and the install report no progress. Like the copy, they take longer with every
  // file, so a fixed limit would restart the move of a shard with very many queues forever.
  const Duration progressed = stepped_at_ - stalled_for() - began_;
  return std::max(kCopyStallLimit, std::chrono::ceil<std::chrono::seconds>(progressed));
}

TimePoint OutgoingMove::next_timer() const {
  if (!sender_ || sender_->next_chunk_at() <= stepped_at_) return link_.next_timer();
  return std::min(link_.next_timer(), sender_->next_chunk_at());
}

void OutgoingMove::describe(v1::ShardReport& report) const {
  if (!sender_) return;
  report.set_phase(phase_ == Phase::kCopying  ? v1::ShardReport::PHASE_COPYING
                   : phase_ == Phase::kSealed ? v1::ShardReport::PHASE_SEALED
                                              : v1::ShardReport::PHASE_CATCHING_UP);
  report.set_copied_bytes(sender_->sent_bytes());
  report.set_total_bytes(sender_->sent_bytes() + sender_->remaining_bytes());
  report.set_elapsed_ms(milliseconds_since(began_));
}

std::uint64_t OutgoingMove::milliseconds_since(TimePoint start) const {
  return static_cast<std::uint64_t>((context_.clock.now() - start) / std::chrono::milliseconds(1));
}

}  // namespace segue::node
