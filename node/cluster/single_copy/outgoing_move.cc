#include "node/cluster/single_copy/outgoing_move.h"

#include <chrono>
#include <utility>

#include "common/catalog/replica_sets.h"
#include "common/proto_helpers/throttle.h"

namespace segue::node {
namespace {

// Clients wait while the shard is sealed or its publishers are paused, so both end after a short
// stall.
constexpr std::chrono::seconds kSealStallLimit{3};
constexpr std::chrono::seconds kPauseStallLimit{1};

}  // namespace

OutgoingMove::OutgoingMove(SingleCopyContext& context, LocalShards& local,
                           const v1::ShardPlacement& record)
    : context_(context),
      local_(local),
      record_(record),
      shard_(placed_shard(record)),
      copy_(context.random.next_u64() | 1),
      sender_(context, shard_,
              {.node = record.move().target(),
               .endpoint = context.store.endpoint_of(record.move().target()),
               .bytes_per_second = record.move().bytes_per_second(),
               .sends_log = true}) {}

bool OutgoingMove::follow_record() {
  const v1::ShardPlacement& current = context_.record(shard_);
  if (current.version() == record_.version()) return true;
  if (phase_ == Phase::kOffering && current.move().copy() == copy_) {
    record_ = current;
    begin();
    return true;
  }
  if (phase_ == Phase::kSealed && current.epoch() > record_.epoch()) {
    context_.log.info("shard_moved", {{"shard", shard_},
                                      {"target", record_.move().target()},
                                      {"bytes", sender_.sent_bytes()},
                                      {"elapsed_ms", milliseconds_since(sender_.began())},
                                      {"pause_ms", milliseconds_since(sealed_at_)}});
  } else if (sender_.has_begun()) {
    context_.log.info("shard_move_cancelled", {{"shard", shard_}});
  }
  return false;
}

Status OutgoingMove::step() {
  SEGUE_RETURN_IF_ERROR(sender_.poll());
  if (sender_.offer(context_.store.position()) == Step::kRetryLater) return {};
  if (phase_ == Phase::kOffering) {
    claim();
    return sender_.check_progress();
  }
  SEGUE_RETURN_IF_ERROR(sender_.step());
  if (phase_ != Phase::kSealed) catch_up();
  if (phase_ != Phase::kSealed) return sender_.check_progress();
  if (!sender_.target().sealed()) return sender_.check_progress(kSealStallLimit);
  hand_over();
  return {};
}

void OutgoingMove::claim() {
  v1::ShardPlacement changed = record_;
  changed.mutable_move()->set_copy(copy_);
  context_.store.compare_and_swap(std::move(changed));
}

void OutgoingMove::begin() {
  sender_.begin(copy_, context_.store.position());
  phase_ = Phase::kCopying;
  context_.log.info("shard_move_started", {{"shard", shard_},
                                           {"target", record_.move().target()},
                                           {"staged_bytes", sender_.staged_bytes()}});
}

void OutgoingMove::catch_up() {
  const v1::TransferStatus& target = sender_.target();
  Convergence& convergence = sender_.convergence();
  if (phase_ == Phase::kCopying && target.has_applied()) {
    phase_ = Phase::kCatchingUp;
    context_.log.info("shard_copied", {{"shard", shard_}, {"bytes", sender_.sent_bytes()}});
  }
  const LogIndex applied = context_.host.status(shard_)->applied;
  // Do not seal during a WAL read, which would add to the time that clients wait.
  const bool close =
      phase_ == Phase::kCatchingUp &&
      convergence.is_close(applied, LogIndex(target.applied()), context_.clock.now()) &&
      !sender_.is_reading();
  std::optional<v1::Throttle> cause;
  if (convergence.pauses_publishers() && sender_.stalled_for() < kPauseStallLimit)
    cause = make_throttle(v1::THROTTLE_CATCH_UP);
  context_.host.throttle(shard_, std::move(cause));
  if (!close) return;
  sender_.note_caught_up();
  // Only the store can end a seal, so keep serving while it is unreachable.
  if (context_.store.is_current()) seal();
}

void OutgoingMove::seal() {
  sealed_at_ = context_.clock.now();  // sealing is part of the pause
  Result<v1::ShardHandover> handover = context_.host.seal(shard_, {copy_, record_.version()});
  if (!handover) return;  // the WAL is full, and a later step tries again
  phase_ = Phase::kSealed;
  sender_.send_handover(*handover);
  local_.keep_handover(shard_, std::move(handover).value());
  context_.log.info("shard_sealed", {{"shard", shard_}});
}

void OutgoingMove::hand_over() {
  v1::ShardPlacement changed = record_;
  changed.set_previous_node(record_.node());
  changed.set_node(record_.move().target());
  changed.set_copy(copy_);
  changed.set_epoch(record_.epoch() + 1);
  finish_move(changed);
  context_.store.compare_and_swap(std::move(changed));
}

void OutgoingMove::describe(v1::ShardReport& report) const {
  if (!sender_.has_begun()) return;
  report.set_phase(phase_ == Phase::kCopying  ? v1::ShardReport::PHASE_COPYING
                   : phase_ == Phase::kSealed ? v1::ShardReport::PHASE_SEALED
                                              : v1::ShardReport::PHASE_CATCHING_UP);
  report.set_copied_bytes(sender_.staged_bytes() + sender_.sent_bytes());
  report.set_total_bytes(report.copied_bytes() + sender_.remaining_bytes());
  report.set_bytes_per_second(sender_.speed());
  report.set_elapsed_ms(milliseconds_since(sender_.began()));
}

std::uint64_t OutgoingMove::milliseconds_since(TimePoint start) const {
  return static_cast<std::uint64_t>((context_.clock.now() - start) / std::chrono::milliseconds(1));
}

}  // namespace segue::node
