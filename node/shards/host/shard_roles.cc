#include "node/shards/host/shard_roles.h"

#include <fmt/format.h>

#include <algorithm>
#include <memory>
#include <utility>
#include <vector>

#include "common/base/check.h"
#include "node/shards/log/local_log.h"

namespace segue::node {

namespace {

/// Passes a ShardLeader's proposals to a ReplicaLog. Its indexes are those of the WAL.
class ReplicaProposals final : public CommandLog {
 public:
  explicit ReplicaProposals(Shard& shard) : shard_(shard) {}
  Result<LogIndex> propose(Proposal proposal) override {
    return shard_.replica.propose(std::move(proposal));
  }
  Epoch epoch() const override { return Epoch{shard_.replica.last().epoch}; }
  LogIndex last_index() const override { return shard_.last_index(); }

 private:
  Shard& shard_;
};

bool follows_seal(const v1::ShardHandover& handover, const ShardStateMachine& state) {
  return state.seal() && handover.seal_index() == state.applied().value;
}

bool matches_queues(const v1::ShardHandover& handover, const ShardStateMachine& state) {
  return std::all_of(handover.lanes().begin(), handover.lanes().end(), [&](const auto& saved) {
    const Lane* lane = state.find_lane(QueueId{saved.id()});
    return lane == nullptr || lane->messages.can_resume(saved);
  });
}

void warn_of_ignored_handover(Logger& log, ShardId shard) {
  log.warn("handover_ignored", {{"shard", shard},
                                {"reason", "it does not match the shard's log"},
                                {"effect", "the shard starts as after a restart"}});
}

}  // namespace

std::optional<ShardStatus> ShardRoles::status(ShardId id) const {
  Shard* shard = parts_.shards.find(id);
  if (shard == nullptr) return std::nullopt;
  const ShardStateMachine& state = shard->state;
  ShardStatus result{state.serving(), state.epoch()};
  if (state.applied() == shard->last_index()) result.seal = state.seal();
  shard->log().describe(result);
  return result;
}

std::uint64_t ShardRoles::unstored_bytes(ShardId id) const {
  std::uint64_t bytes = 0;
  for (const Lane* lane : parts_.shards.at(id).state.lanes())
    bytes += lane->messages.window().unstored_bytes();
  return bytes;
}

MessageBytes ShardRoles::message_bytes(ShardId id) const {
  MessageBytes bytes;
  for (const Lane* lane : parts_.shards.at(id).state.lanes()) {
    const storage::StoredQueue stored = parts_.context.disk.stored(lane->messages.id());
    std::uint64_t& sum = lane->queue_settings().kind.is_stream() ? bytes.streams : bytes.queues;
    sum += stored.body_bytes + stored.overhead_bytes + lane->messages.window().unstored_bytes();
  }
  return bytes;
}

Status ShardRoles::open(const storage::RecoveredShard& recovered) {
  SEGUE_CHECK(parts_.shards.find(recovered.shard) == nullptr);
  Shard& shard = parts_.shards.find_or_add(recovered.shard, parts_.context);
  Status restored = shard.state.restore(recovered);
  shard.replica.restore();
  if (!restored) close(recovered.shard);
  return restored;
}

void ShardRoles::close(ShardId id) {
  Shard* shard = parts_.shards.find(id);
  if (shard == nullptr) return;
  if (shard->state.serving()) {
    parts_.tasks.finish_all();
    stop_serving(*shard);
  }
  parts_.checkpointer.forget(id);
  std::erase(parts_.context.unflushed, &shard->settler);
  shard->state.close();
  parts_.shards.erase(id);
}

Status ShardRoles::append(const storage::ReplayedRecord& entry) {
  return parts_.shards.at(entry.shard).move_target.append(entry);
}

void ShardRoles::on_committed(ShardId id, LogIndex up_to) {
  if (Shard* shard = parts_.shards.find(id)) shard->log().on_synced(up_to);
}

// ---- Starting to serve

Step ShardRoles::prepare_to_serve(ShardId id, const v1::ShardHandover* handover) {
  constexpr std::size_t kRangesPerStep = 10'000;  // about 10 ms
  Shard& shard = parts_.shards.at(id);
  const bool is_valid = handover != nullptr && matches_queues(*handover, shard.state) &&
                        (shard.replica.is_active() || follows_seal(*handover, shard.state));
  const Step step = shard.state.prepare_to_serve(is_valid ? handover : nullptr, kRangesPerStep);
  if (step == Step::kRetryLater) preparing_.insert(id);
  return step;
}

void ShardRoles::end_iteration() {
  was_preparing_ = !preparing_.empty();
  if (was_preparing_) logs().changed.merge(std::exchange(preparing_, {}));
}

Status ShardRoles::lead(ShardId id, std::uint64_t epoch, const v1::ShardHandover* handover) {
  Shard& shard = parts_.shards.at(id);
  const ShardStateMachine& state = shard.state;
  SEGUE_CHECK(!state.serving());
  if (shard.last_index() != state.applied()) {
    return Status(Code::kShardBlocked,
                  fmt::format("shard {} is waiting for its log to commit", id.value));
  }
  // Placement epochs count from 0, and log epochs from 1.
  shard.leader.start(
      std::make_unique<LocalLog>(parts_.context.disk, id, state.applied(), Epoch{epoch + 1}));
  if (state.seal() || epoch != state.epoch() || state.kept_transient_id() != 0) {
    ShardCommand command(EpochStartCommand{epoch});
    SEGUE_RETURN_IF_ERROR(shard.leader.propose(command, true));
  }
  end_export(id);
  if (handover != nullptr && !follows_seal(*handover, state)) {
    warn_of_ignored_handover(parts_.context.log, id);
    handover = nullptr;
  }
  start_serving(shard, handover, 0);
  return {};
}

void ShardRoles::start_serving(Shard& shard, const v1::ShardHandover* handover,
                               std::uint64_t min_dead_number) {
  const ShardId id = shard.state.id();
  if (handover != nullptr && !matches_queues(*handover, shard.state)) {
    warn_of_ignored_handover(parts_.context.log, id);
    handover = nullptr;
  }
  shard.transient_id = handover != nullptr ? handover->transient_id() : next_transient_id_++;
  if (shard.state.kept_transient_id() != 0) shard.transient_id = shard.state.kept_transient_id();
  shard.leader.set_generation(next_transient_id_++);
  shard.serving_since_ms = parts_.context.clock.wall_ms;
  shard.state.start_serving(handover, min_dead_number);
  if (policies_ != nullptr) policies_->add_shard(id);
  if (catalog_loaded_) reconcile(shard);
  const v1::ShardHandover& unlogged =
      handover != nullptr ? *handover : v1::ShardHandover::default_instance();
  for (const v1::LaneHandover& saved : unlogged.lanes()) {
    const Lane* lane = shard.state.find_lane(QueueId{saved.id()});
    if (lane == nullptr || lane->as_queue() == nullptr || !saved.deleting()) continue;
    parts_.auto_delete.request_deletion(*lane->as_queue(), "requested before its shard moved");
  }
  parts_.traffic.serve(id, handover != nullptr ? &handover->delivery() : nullptr);
}

void ShardRoles::on_catalog_loaded() {
  catalog_loaded_ = true;
  for (const auto& [id, shard] : parts_.shards.all()) {
    if (shard->state.serving()) reconcile(*shard);
  }
}

void ShardRoles::reconcile(Shard& shard) {
  report_lost_messages(shard.state.id());
  std::vector<QueueId> orphans;
  for (const Lane* lane : shard.state.lanes()) {
    if (!lane->defined) orphans.push_back(lane->messages.id());
  }
  for (const QueueId id : orphans) {
    parts_.context.log.info("queue_dropped", {{"queue_id", id}, {"reason", "not in the catalog"}});
    if (Lane* lane = shard.state.find_lane(id)) delete_lane(*lane);
  }
}

void ShardRoles::delete_lane(Lane& lane) {
  if (Queue* queue = lane.as_queue()) {
    parts_.gets.end_gets_of(*queue);
    parts_.subscriptions.end_consumers_of(*queue);
  }
  parts_.shards.of(lane).leader.delete_lane(lane);
}

void ShardRoles::report_lost_messages(ShardId id) {
  const ShardContext& context = parts_.context;
  ShardStateMachine& state = parts_.shards.at(id).state;
  for (const storage::MissingMessages::Loss& loss : state.take_missing().losses()) {
    const Lane* lane = state.find_lane(loss.queue);
    // Missing files are expected for transient and deleted queues.
    if (lane == nullptr || !lane->defined || !lane->messages.durable()) continue;
    context.queues.activity().count_dropped(*lane, DiscardReason::kDamaged, loss.messages,
                                            context.clock.now);
    context.log.loss(
        LogLevel::kError, "messages_lost",
        {{"queue", lane->queue_name()},
         {"queue_id", loss.queue},
         {"messages", loss.messages},
         {"vhost", lane->messages.totals().vhost},
         {"files", loss.files},
         {"path", loss.path},
         {"reason",
          "segment files listed in the checkpoint are missing, and the log does not show their "
          "messages as settled; after a power loss, the log may just lack the latest settles"},
         {"advice",
          "the queue continues without these messages; to recover them, restore the entire data "
          "directory from a backup"}});
  }
}

// ---- Moving away

void ShardRoles::begin_export(ShardId id, EntryListener listener) {
  Shard& shard = parts_.shards.at(id);
  SEGUE_CHECK(shard.state.serving() || shard.replica.is_active());
  shard.state.log_transient(true);
  shard.leader.set_listener(std::move(listener));
}

void ShardRoles::end_export(ShardId id) {
  Shard& shard = parts_.shards.at(id);
  shard.throttle.reset();
  shard.leader.set_listener({});
  shard.single_copy.stop_logging_transient_if_idle();
}

Result<v1::ShardHandover> ShardRoles::seal(ShardId id, const SealCommand& seal) {
  Shard& shard = parts_.shards.at(id);
  SEGUE_CHECK(shard.state.serving() && shard.leader.has_listener());
  parts_.tasks.finish_all();
  parts_.context.holds_removals = false;
  shard.settler.flush();
  if (!shard.unlogged.log_all() || shard.settler.has_unflushed()) {
    return Status(Code::kNoSpace,
                  fmt::format("cannot seal shard {}: the write-ahead log is full", id.value));
  }
  ShardCommand command(seal);
  SEGUE_RETURN_IF_ERROR(shard.leader.propose(command, true));
  return stop_serving(shard);
}

v1::ShardHandover ShardRoles::stop_serving(Shard& shard) {
  v1::ShardHandover handover;
  handover.set_seal_index(shard.last_index().value);
  handover.set_transient_id(shard.transient_id);
  std::vector<Queue*> queues;
  for (Lane* lane : shard.state.lanes()) {
    if (!lane->messages.durable()) lane->messages.set_dead_transient_id(shard.transient_id);
    parts_.delays.forget(lane->messages.id());
    parts_.dead_letters.restart(lane->messages.id());
    if (Queue* queue = lane->as_queue()) queues.push_back(queue);
  }
  *handover.mutable_delivery() = parts_.traffic.stop(shard.state.id(), queues);
  if (policies_ != nullptr) policies_->remove_shard(shard.state.id());
  shard.settler.drops().flush();
  shard.unlogged.abandon();
  shard.state.stop_serving(handover);
  return handover;
}

// ---- Replicas

ReplicaLog* ShardRoles::log(ShardId id) {
  Shard* shard = parts_.shards.find(id);
  return shard != nullptr ? &shard->replica : nullptr;
}

void ShardRoles::resume(ShardId id, const v1::ShardHandover* handover) {
  Shard& shard = parts_.shards.at(id);
  SEGUE_CHECK(shard.replica.applied() == shard.replica.last().index);
  shard.leader.start(std::make_unique<ReplicaProposals>(shard));
  // A forced leader may lack the dead-letter numbers that its predecessor used.
  start_serving(shard, handover, first_dead_number_at(parts_.context.clock.wall_ms));
}

std::optional<v1::ShardHandover> ShardRoles::pause(ShardId id) {
  Shard& shard = parts_.shards.at(id);
  SEGUE_CHECK(shard.state.serving());
  // Log the transient queues from here on, so that a shard that is being converted keeps their
  // messages.
  shard.state.log_transient(true);
  parts_.tasks.finish_all();
  parts_.context.holds_removals = false;
  shard.settler.flush();
  const bool is_logged = shard.unlogged.log_all() && !shard.settler.has_unflushed();
  v1::ShardHandover handover = stop_serving(shard);
  if (is_logged) return handover;
  for (const DeferredReply& reply : shard.settler.abandon()) answer_unknown(id, reply);
  return std::nullopt;
}

bool ShardRoles::follow(ShardId id) {
  Shard& shard = parts_.shards.at(id);
  const bool complete = !shard.leader.has_pending();
  for (const DeferredReply& reply : shard.leader.abandon()) answer_unknown(id, reply);
  shard.state.follow();
  return complete;
}

void ShardRoles::answer_unknown(ShardId id, const DeferredReply& deferred) {
  if (const auto* publish = std::get_if<DeferredConfirm>(&deferred)) {
    parts_.refusing.emplace(publish->peer, id.value);
    v1::ShardConfirm confirm;
    confirm.set_batch_id(publish->batch_id);
    confirm.set_not_leader(true);
    confirm.set_outcome_unknown(true);
    *confirm.mutable_error() = not_leader_error(id.value);
    parts_.context.output.confirm(publish->peer, std::move(confirm));
  } else if (const auto* request = std::get_if<DeferredQueueReply>(&deferred)) {
    parts_.traffic.return_request(request->peer, request->reply.request_id(), id.value);
  } else {
    parts_.traffic.interrupt(std::get<DeferredEvent>(deferred).peer, id);
  }
}

}  // namespace segue::node
