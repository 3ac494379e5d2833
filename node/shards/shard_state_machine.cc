#include "node/shards/shard_state_machine.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "common/base/check.h"
#include "node/shards/log/replay_loss_tracking.h"
#include "node/shards/overflow.h"
#include "segue/v1/shard_state.pb.h"

namespace segue::node {

namespace {

Status bad_state(ShardId shard, const std::string& text) {
  return Status(Code::kCorruption, fmt::format("checkpoint of shard {}: {}", shard.value, text));
}

Status bad_state_range(ShardId shard, const char* kind, std::uint64_t first, std::uint64_t last) {
  return bad_state(shard, fmt::format("invalid {} range {}..{}", kind, first, last));
}

Status foreign_queue(ShardId shard, QueueId queue) {
  return bad_state(shard, fmt::format("queue {} belongs to another shard", queue.value));
}

/// Returns the number of runs of consecutive messages that `command` adds to its queues.
std::size_t runs_of(const EnqueueCommand& command) {
  std::size_t runs = command.targets.size();
  for (const EnqueueTarget& target : command.targets) {
    for (std::size_t i = 1; i < target.positions.size(); ++i) {
      if (target.positions[i] != target.positions[i - 1] + 1) ++runs;
    }
  }
  return runs;
}

/// Returns false if the queue has none of this state.
bool save_queue(const Queue& queue, v1::QueueState& saved) {
  saved.set_appends_fair(queue.appends_fair);
  for (const auto& [reader, sequence] : *queue.positions) {
    v1::ReaderPosition& position = *saved.add_positions();
    position.set_reader(reader);
    position.set_sequence(sequence.value);
  }
  return queue.appends_fair || !queue.positions->empty();
}

void save_replica(const ReplicaState& replica, v1::ShardState& state) {
  state.mutable_last_entry()->set_epoch(replica.position.epoch);
  state.mutable_last_entry()->set_index(replica.position.index);
  state.mutable_last_entry()->set_catalog_index(replica.catalog_index);
  *state.mutable_record() = replica.record;
  replica.retained.save(state);
  state.set_forced_epoch(replica.forced_epoch);
  for (const LogPosition& start : replica.epoch_starts) {
    v1::EntryHeader& saved = *state.add_epoch_starts();
    saved.set_epoch(start.epoch);
    saved.set_index(start.index);
  }
  for (const CatalogCommand& command : replica.catalog) {
    v1::CatalogCommand& saved = *state.add_catalog();
    saved.set_index(command.index);
    saved.set_entry(command.entry);
  }
}

}  // namespace

Status ShardStateMachine::restore(const storage::RecoveredShard& recovered) {
  applied_ = checkpointed_ = recovered.applied;
  for (const storage::MissingSegment& segment : recovered.missing) missing_.add(segment);
  for (const storage::StoredQueue& stored : recovered.queues) {
    Lane* lane = find_for_apply(stored.id);
    if (lane == nullptr) return foreign_queue(id_, stored.id);
    lane->messages.window().restore_stored(stored.last_stored);
  }
  if (recovered.state.empty()) return {};
  v1::ShardState state;
  if (!state.ParseFromString(recovered.state)) return bad_state(id_, "not a ShardState");
  if (state.version() == 0 || state.version() > kShardStateVersion) {
    return bad_state(
        id_,
        fmt::format("version {} was written by a newer Segue; this release reads up to version {}",
                    state.version(), kShardStateVersion));
  }
  for (const v1::QueueState& saved : state.queues()) {
    if (saved.next_sequence() == 0) return bad_state(id_, "a queue's next sequence is 0");
    for (const auto* counts :
         {&saved.delivery_counts(), &saved.exempt_counts(), &saved.shared_crash_counts()}) {
      for (const v1::CountedRange& range : *counts) {
        if (range.first() > range.last()) {
          return bad_state_range(id_, "delivery count", range.first(), range.last());
        }
      }
    }
    for (const v1::RestingRange& range : saved.resting()) {
      if (range.first() > range.last() || range.until_ms() <= 0) {
        return bad_state_range(id_, "retry backoff", range.first(), range.last());
      }
    }
    for (const v1::DeadRange& range : saved.dead()) {
      if (range.first_sequence() > range.last_sequence() || range.first_number() == 0) {
        return bad_state_range(id_, "dead-letter", range.first_sequence(), range.last_sequence());
      }
    }
    Lane* lane = find_for_apply(QueueId{saved.queue_id()});
    if (lane == nullptr) return foreign_queue(id_, QueueId{saved.queue_id()});
    lane->messages.restore(saved);
    if (lane->as_queue() == nullptr) continue;
    Queue& queue = *lane->as_queue();
    queue.had_consumer = saved.had_consumer();
    queue.appends_fair = saved.appends_fair();
    for (const v1::ReaderPosition& position : saved.positions())
      queue.set_position(position.reader(), Sequence{position.sequence()});
    if (!saved.has_dedupe()) continue;
    if (const Status status = make_dedupe(queue).restore(saved.dedupe()); !status) {
      return bad_state(id_, status.message());
    }
  }
  for (const v1::ProducerState& producer : state.producers()) {
    for (const v1::Range& range : producer.enqueued()) {
      if (range.first() > range.last()) {
        return bad_state_range(id_, "producer sequence", range.first(), range.last());
      }
    }
  }
  producers_.restore(state);
  epoch_ = state.epoch();
  kept_transient_id_ = state.kept_transient_id();
  if (state.has_seal()) seal_ = SealCommand{state.seal().copy(), state.seal().record_version()};
  time_ms_ = state.time_ms();
  generation_ = state.generation();
  claims_.assign(state.claims().begin(), state.claims().end());
  next_dead_number_ = std::max(next_dead_number_, state.next_dead_letter());
  replica_.position = {state.last_entry().epoch(), state.last_entry().index()};
  replica_.catalog_index = state.last_entry().catalog_index();
  replica_.record = state.record();
  replica_.retained.restore(state);
  replica_.forced_epoch = state.forced_epoch();
  for (const v1::EntryHeader& start : state.epoch_starts()) {
    replica_.epoch_starts.push_back({start.epoch(), start.index()});
  }
  for (const v1::CatalogCommand& saved : state.catalog()) {
    replica_.catalog.push_back({saved.index(), saved.entry()});
  }
  return {};
}

Status ShardStateMachine::replay(const storage::ReplayedRecord& record) {
  SEGUE_CHECK(following());
  if (record.index <= applied_) return {};
  SEGUE_ASSIGN_OR_RETURN(command, decode(record));
  apply(record.index, command);
  return {};
}

Result<ShardCommand> ShardStateMachine::decode(const storage::ReplayedRecord& record) const {
  // A parsed command is several times as large as its record.
  const std::size_t overhead = record.command.size() * 6 + 512;
  auto command = decode_command(record.command, context_.memory.track(record.bodies, overhead));
  if (!command) {
    return Status(command.status().code(),
                  fmt::format("record {} of shard {}: {}", record.index.value, id_.value,
                              command.status().message()));
  }
  // With many targets, the queues' references to the batch outweigh the record.
  if (auto* added = std::get_if<EnqueueCommand>(&*command); added != nullptr && added->batch) {
    const std::size_t bytes = runs_of(*added) * MemoryBudget::kBytesPerRun;
    if (bytes > overhead / 2) added->batch = context_.memory.track(added->batch, bytes);
  }
  return command;
}

void ShardStateMachine::finish_replay(LogIndex end) {
  SEGUE_CHECK(following());
  applied_ = std::max(applied_, end);
}

std::string ShardStateMachine::snapshot() const {
  v1::ShardState state;
  state.set_version(kShardStateVersion);
  for (std::size_t i = 0; i < lanes_.size(); ++i) {
    const LaneMessages& messages = lanes_[i].messages;
    v1::QueueState saved;
    const Queue* const queue = lanes_[i].as_queue();
    const DedupeWindow* const window = queue != nullptr ? queue->dedupe.get() : nullptr;
    const bool had_consumer = queue != nullptr && queue->had_consumer;
    const bool logged = lanes_[i].logged();
    const bool has_queue_state = queue != nullptr && save_queue(*queue, saved);
    const bool has_state = logged && (messages.save(saved) || window != nullptr || has_queue_state);
    if (!has_state && !had_consumer) continue;
    saved.set_had_consumer(had_consumer);
    // Set the id and next sequence here, because LaneMessages::save() skips a queue that never had
    // a message.
    saved.set_queue_id(messages.id().value);
    saved.set_next_sequence(logged ? messages.window().committed_through().value + 1 : 1);
    if (logged && window != nullptr) window->save(*saved.mutable_dedupe());
    *state.add_queues() = std::move(saved);
  }
  producers_.save(state);
  state.set_epoch(epoch_);
  state.set_kept_transient_id(kept_transient_id_);
  state.set_time_ms(time_ms_);
  state.set_generation(generation_);
  for (const std::string& claim : claims_) state.add_claims(claim);
  state.set_next_dead_letter(next_dead_number_);
  if (seal_) {
    state.mutable_seal()->set_copy(seal_->copy);
    state.mutable_seal()->set_record_version(seal_->record_version);
  }
  if (replica_.position.index > 0) save_replica(replica_, state);
  return state.SerializeAsString();
}

// ---- Roles

void ShardStateMachine::become(Role next) {
  SEGUE_CHECK(next == (following() ? Role::kServing
                       : serving() ? Role::kPaused
                                   : Role::kFollowing));
  role_ = next;
}

Step ShardStateMachine::prepare_to_serve(const v1::ShardHandover* handover, std::size_t budget) {
  SEGUE_CHECK(following());
  if (!preparation_ || preparation_->applied != applied_ || preparation_->handover != handover) {
    preparation_ = {applied_, handover};
    for (int i = 0; handover != nullptr && i < handover->lanes_size(); ++i)
      preparation_->positions[QueueId{handover->lanes(i).id()}] = i;
  }
  for (Preparation& at = *preparation_; at.lane < lanes_.size(); ++at.lane, at.progress = {}) {
    LaneMessages& messages = lanes_[at.lane].messages;
    const auto position = at.positions.find(messages.id());
    const bool is_listed =
        position != at.positions.end() && position->second < handover->lanes_size();
    const v1::LaneHandover* saved = is_listed ? &handover->lanes(position->second) : nullptr;
    const Step step = messages.prepare_to_serve(context_.disk, saved, context_.clock.wall_ms,
                                                at.progress, budget);
    if (step == Step::kRetryLater) return step;
  }
  return Step::kDone;
}

void ShardStateMachine::start_serving(const v1::ShardHandover* handover,
                                      std::uint64_t min_dead_number) {
  const Step prepared = prepare_to_serve(handover, SIZE_MAX);
  SEGUE_CHECK(prepared == Step::kDone);
  preparation_.reset();
  become(Role::kServing);
  log_transient(false);
  first_dead_number_ = std::max({context_.first_dead_number, next_dead_number_, min_dead_number});
  for (Lane* lane : lanes_) {
    context_.queues.unhide(*lane);
    lane->handed_over = handover != nullptr || kept_transient_id_ != 0;
    lane->messages.finish_replay(context_.disk);
    raise_dead_number(*lane);
  }
  if (handover != nullptr) {
    for (const v1::LaneHandover& saved : handover->lanes()) {
      if (Lane* lane = find_lane(QueueId{saved.id()})) lane->messages.resume(saved);
    }
  }
  for (Lane* lane : lanes_) {
    context_.queues.note_backoff(*lane);
    if (!lane->messages.dead().empty()) context_.queues.note_dead(*lane);
    context_.queues.note_expiring(*lane, context_.clock.wall_ms);
    if (!lane->schedule) continue;
    lane->schedule->abandon_scan();
    lane->schedule->clear();
    if (lane->messages.ready() > 0) lane->schedule->forget();
  }
}

void ShardStateMachine::stop_serving(v1::ShardHandover& handover) {
  become(Role::kPaused);
  for (Lane* lane : lanes_) {
    v1::LaneHandover& saved = *handover.add_lanes();
    lane->messages.hand_over(saved);
    if (Queue* queue = lane->as_queue()) {
      SEGUE_CHECK(!queue->has_consumers());
      saved.set_deleting(std::exchange(queue->deleting, false));
    }
    lane->groups.reset();
    lane->defined = false;
    hide(*lane);
  }
}

void ShardStateMachine::follow() {
  if (following()) return;
  become(Role::kFollowing);
  producers_.forget_proposed();
  for (Lane* lane : lanes_) {
    lane->messages.forget_proposed(context_.disk);
    Queue* queue = lane->as_queue();
    if (queue == nullptr) continue;
    queue->had_consumer_proposed = false;
    if (queue->dedupe) queue->dedupe->forget_proposed();
  }
}

void ShardStateMachine::log_transient(bool on) {
  // An unlogged change would be missing from the queues that the next start keeps.
  on |= kept_transient_id_ != 0;
  if (std::exchange(logs_transient_, on) == on) return;
  for (Lane* lane : lanes_) {
    lane->exported = on;
    if (!on || lane->messages.durable()) continue;
    unstored_.add(*lane);
    next_dead_number_ = std::max(next_dead_number_, lane->messages.proposed().next_dead_number);
  }
}

bool ShardStateMachine::keep_transient(std::uint64_t transient_id, std::uint64_t generation) {
  bool has_transient = false;
  for (Lane* lane : lanes_) {
    if (lane->messages.durable()) continue;
    has_transient = true;
    lane->messages.mark_all_delivered();
  }
  if (!has_transient) return false;
  kept_transient_id_ = transient_id;
  generation_ = generation;
  log_transient(true);
  return true;
}

void ShardStateMachine::close() {
  SEGUE_CHECK(!serving());
  unstored_.take_all();
  for (Lane* lane : lanes_.take_all()) context_.queues.erase(*lane);
}

// ---- Queues

Lane* ShardStateMachine::find_lane(QueueId id) const {
  Lane* lane = context_.queues.find_any(id);
  return lane != nullptr && lane->messages.shard() == id_ ? lane : nullptr;
}

Lane& ShardStateMachine::add_lane(QueueId id) {
  Lane& lane = context_.queues.find_or_add(id, id_);
  lanes_.add(lane);
  lane.exported = logs_transient_;
  if (!serving()) context_.queues.hide(lane);
  raise_dead_number(lane);
  return lane;
}

void ShardStateMachine::raise_dead_number(Lane& lane) const {
  std::uint64_t& next_dead = lane.messages.proposed().next_dead_number;
  next_dead = std::max(next_dead, first_dead_number_);
}

Lane& ShardStateMachine::lane_of(Queue& queue, QueueId id) {
  SEGUE_CHECK(queue.defined);
  Lane& lane = add_lane(id);
  QueueTable::attach(queue, lane);
  if (lane.defined) return lane;
  define_lane(lane, queue.messages.durability(), queue.messages.totals());
  if (!lane.schedule) lane.messages.await_keys(queue.messages.deferred().awaited());
  return lane;
}

void ShardStateMachine::define(Queue& queue, const std::string& name, QueueDurability durability,
                               bool auto_delete, QueueTotals& totals) {
  queue.name = name;
  queue.auto_delete = auto_delete;
  if (!queue.defined && !queue.handed_over && queue.dedupe &&
      durability == QueueDurability::kTransient) {
    queue.dedupe->clear();
  }
  define_dedupe(queue);
  define_lane(queue, durability, totals);
  if (queue.settings.kind.is_last_value() && !queue.last_values)
    context_.queues.make_index(queue, context_.memory.shares());
  // Earlier settings may have left messages in lanes that the current ones do not use.
  const std::uint64_t max_priority = std::max<std::uint64_t>(queue.settings.kind.max_priority, 1);
  for (std::uint64_t number = 1; number <= kLastLane;
       number = number == max_priority ? kDelayLane : number + 1) {
    Lane* lane = find_lane(lane_id(queue.messages.id(), number));
    if (lane == nullptr) continue;
    QueueTable::attach(queue, *lane);
    define_lane(*lane, durability, queue.messages.totals());
  }
  context_.queues.wake(queue);
  context_.queues.note_length(queue);
}

void ShardStateMachine::define_lane(Lane& lane, QueueDurability durability, QueueTotals& totals) {
  LaneMessages& messages = lane.messages;
  const QueueSettings& settings = lane.queue_settings();
  const bool first_time = !std::exchange(lane.defined, true);
  messages.set_durability(durability);
  if (first_time && !lane.handed_over && !messages.durable() &&
      messages.window().applied_through() > Sequence{0}) {
    // A non-durable queue restarts empty, so delete the messages that it had spilled to disk.
    context_.disk.drop_queue(messages.id());
    messages.start_empty();
    if (lane.schedule) lane.schedule->clear();
  }
  if (first_time) lane.attach_totals(totals, context_.disk.stored(messages.id()).body_bytes);
  if (!first_time || !settings.gc->empty()) context_.disk.set_gc(messages.id(), *settings.gc);
  if (lane.schedule) return context_.queues.note_delay(lane);
  if (settings.ttl_ms) messages.expiry().set_initial_ttl(*settings.ttl_ms);
  if (settings.kind.is_stream()) messages.expiry().set_max_age(settings.max_age_ms);
  if (messages.ready() + messages.in_backoff() > 0)
    context_.queues.note_expiring(lane, context_.clock.wall_ms);
  messages.track_ready_bytes(&context_.disk);
  define_groups(lane);
}

void ShardStateMachine::define_groups(Lane& lane) {
  const QueueKind kind = lane.queue_settings().kind;
  lane.messages.select_by_sequence(kind.has_groups());
  if (!kind.has_groups()) return lane.groups.reset();
  if (!lane.groups) {
    lane.groups = std::make_unique<MessageGroups>(
        lane.messages.id(), lane.messages.totals().vhost, context_.queues.lookahead(),
        context_.memory, [&lane](NumberRange sequences) { lane.messages.add_unkeyed(sequences); });
    for (const auto& [first, last] : lane.messages.requeued().ranges())
      lane.groups->on_requeued({first, last});
    lane.messages.forget_keys();
  }
  lane.groups->set_strict(kind.is_strict);
}

DedupeWindow& ShardStateMachine::make_dedupe(Queue& queue) {
  if (!queue.dedupe) {
    queue.dedupe = std::make_unique<DedupeWindow>(context_.memory);
    context_.queues.dedupes().add(queue);
  }
  return *queue.dedupe;
}

void ShardStateMachine::define_dedupe(Queue& queue) {
  const DedupeLimits& limits = queue.settings.dedupe;
  if (limits.any()) return make_dedupe(queue).set_limits(limits, context_.clock.wall_ms);
  context_.queues.dedupes().remove(queue);
  queue.dedupe.reset();
}

void ShardStateMachine::hide(Lane& lane) {
  const LaneMessages& messages = lane.messages;
  messages.totals().body_bytes -=
      messages.window().unstored_bytes() + context_.disk.stored(messages.id()).body_bytes;
  context_.queues.hide(lane);
}

void ShardStateMachine::drop_lane(Lane& lane) {
  preparation_.reset();  // the removal reorders the sub-queues
  lanes_.remove(lane);
  unstored_.remove(lane);
  hide(lane);
  context_.disk.drop_queue(lane.messages.id());
  context_.queues.erase(lane);
}

// ---- Applying

void ShardStateMachine::apply(LogIndex index, const ShardCommand& command) {
  SEGUE_CHECK(index > applied_);
  if (following() && !missing_.empty()) track_replayed_command(command, missing_);
  std::visit([this](const auto& typed) { this->apply(typed); }, command);
  applied_ = index;
}

Lane* ShardStateMachine::find_for_apply(QueueId id) {
  // A follower does not use the catalog, so it creates queues on demand. On the leader, an unknown
  // id means that the queue was deleted.
  return following() && context_.queues.find_any(id) == nullptr ? &add_lane(id) : find_lane(id);
}

void ShardStateMachine::report_arrival(const Lane& lane, const EnqueueTarget& target,
                                       BatchKeys& keys, bool was_delayed) {
  const MessageBatch& batch = keys.batch();
  const LoopTime& clock = context_.clock;
  NodeActivity& activity = context_.queues.activity();
  Tracer& tracer = context_.queues.tracer();
  const std::uint32_t count = target.count(batch);
  tracer.on_enqueued(lane, target.first, batch, target.positions, clock.wall_ms);
  if (was_delayed) return;
  if (target.first_dead_number > 0) {
    tracer.on_event(lane, {target.first.value, target.first.value + count - 1},
                    v1::TraceEvent::KIND_DEAD_LETTER, name_of(DiscardReason::kMaxlen),
                    clock.wall_ms);
    return activity.count_dead_lettered(lane, DiscardReason::kMaxlen, count, clock.now);
  }
  activity.count(lane, Flow::kPublished, count, clock.now);
  const QueueSettings& settings = lane.queue_settings();
  if (!settings.kind.is_stream()) activity.queue_published_at = clock.now;
  if (settings.kind.has_groups())
    lane.parent->traffic.edit().keyless +=
        count_keyless(*settings.key_source, keys, target.positions);
  if (settings.uses_keys())
    lane.parent->traffic.edit().keys.edit().add(*settings.key_source, keys, target.positions,
                                                clock.now);
}

void ShardStateMachine::enqueue(Lane& lane, const EnqueueTarget& target,
                                const MessageBatchPtr& batch, BatchKeys& keys, std::int64_t time_ms,
                                bool was_delayed) {
  context_.queues.note_memory(lane);
  const std::uint32_t count = target.count(*batch);
  context_.queues.activity().count_work(id_, count, batch->body_bytes(0, count));
  if (!following()) report_arrival(lane, target, keys, was_delayed);
  if (target.first_dead_number > 0) {
    lane.messages.apply_enqueue_dead(target.first, batch, target.positions, time_ms,
                                     target.first_dead_number);
    context_.queues.note_dead(lane);
    return;
  }
  if (target.ttl_ms && !lane.schedule) lane.messages.expiry().set_ttl(target.first, *target.ttl_ms);
  lane.messages.apply_enqueue(target.first, batch, target.positions, time_ms);
  lane.messages.apply_watermark(target.watermark);
  context_.queues.note_ready(
      lane, lane.messages.expiry().rule().due(target.first, time_ms, batch->min_expiration()));
  if (lane.last_values && lane.last_values->is_built()) {
    for (std::uint32_t i = 0; i < count; ++i)
      on_value(lane, target.first.next(i), keys,
               target.positions.empty() ? i : target.positions[i]);
  }
  if (following() || !lane.schedule) return;
  for (std::uint32_t i = 0; i < count; ++i) {
    const std::uint32_t position = target.positions.empty() ? i : target.positions[i];
    lane.schedule->add({batch->due(position, time_ms), target.first.next(i)});
  }
  context_.queues.note_delay(lane);
}

void ShardStateMachine::remember_ids(const EnqueueCommand& command) {
  std::unique_ptr<DedupeIds> ids;
  for (const EnqueueTarget& target : command.targets) {
    if (!target.dedupe.any()) continue;
    const Lane* const lane = find_for_apply(queue_of_lane(target.queue));
    Queue* const queue = lane != nullptr ? lane->as_queue() : nullptr;
    // The queue may have been deleted, or its deduplication disabled, while this command was
    // waiting to commit.
    if (queue == nullptr || (!following() && !queue->dedupe)) continue;
    DedupeWindow& window = make_dedupe(*queue);
    if (following() && window.limits() != target.dedupe) {
      window.set_limits(target.dedupe, command.time_ms);
    }
    // A follower's clock may differ from the leader's, so it expires ids by the logged time.
    if (following()) window.forget_old(command.time_ms, 2 * std::size_t{command.batch->count()});
    if (!ids) ids = std::make_unique<DedupeIds>(*command.batch);
    ids->each(*command.batch, target.positions, [&](const DedupeId& id) {
      if (!following()) window.end_proposed(id);
      window.add(id, command.time_ms);
    });
  }
}

void ShardStateMachine::apply(const EnqueueCommand& command) {
  time_ms_ = command.time_ms;
  if (command.generation != 0) generation_ = command.generation;
  BatchKeys keys(command.batch.get());
  for (const EnqueueTarget& target : command.targets) {
    if (target.first_dead_number > 0) {
      next_dead_number_ =
          std::max(next_dead_number_, target.first_dead_number + target.count(*command.batch));
    }
    Lane* lane = find_for_apply(target.queue);
    if (lane == nullptr) continue;
    unstored_.add(*lane);
    if (following() && !lane->schedule) {
      // The leader has made this choice in EnqueuePlan.
      const bool fair = is_fair_lane(target.queue);
      const QueueId id = queue_of_lane(target.queue);
      if (Lane* base = fair ? find_for_apply(id) : find_lane(id)) base->parent->appends_fair = fair;
    }
    if (!command.was_unlogged) {
      enqueue(*lane, target, command.batch, keys, command.time_ms,
              !command.taken.sequences.empty());
      if (!following()) release_proposed(*lane, target, *command.batch);
    }
    if (!following()) lane->messages.window().commit_through(target.last(*command.batch));
  }
  remember_ids(command);
  if (!command.producer_id.empty()) {
    for (const auto& [seq, queue] : command.refusals) {
      producers_.add_refusal(command.producer_id, seq, queue);
    }
    producers_.apply(command.producer_id, command.producer_epoch, command.settled_below,
                     command.seqs, command.time_ms);
  }
  const QueueRanges& taken = command.taken;
  if (taken.sequences.empty()) return;
  Lane* const lane = find_lane(taken.queue);
  if (lane == nullptr) return;
  for (const NumberRange& range : taken.sequences)
    lane->messages.apply_settle(range, context_.disk);
  context_.queues.note_delay(*lane);
}

void ShardStateMachine::apply(const SettleCommand& command) {
  for (const QueueRanges& part : command.queues) {
    Lane* lane = find_lane(part.queue);
    if (lane == nullptr) continue;
    for (const NumberRange& range : part.sequences) {
      lane->messages.apply_settle(range, context_.disk);
    }
  }
}

void ShardStateMachine::apply(const RequeueCommand& command) {
  for (const QueueRanges& part : command.queues) {
    Lane* lane = find_lane(part.queue);
    if (lane == nullptr) continue;
    for (const NumberRange& range : part.sequences) {
      lane->messages.redeliveries().apply_requeue(range, part.kind);
      if (following()) {
        lane->messages.schedule_retry(range, part.retry_at_ms);
      } else {
        lane->messages.redeliveries().end_proposed_requeue(range, part.kind);
      }
    }
    context_.queues.note_memory(*lane);
  }
}

void ShardStateMachine::apply(const DeadLetterCommand& command) {
  time_ms_ = command.time_ms;
  for (const DeadRanges& part : command.queues) {
    Lane* lane = find_for_apply(part.queue);
    if (lane == nullptr) continue;
    std::uint64_t number = part.first_number;
    for (const NumberRange& range : part.sequences) {
      lane->messages.apply_dead({range, number, command.reason, command.time_ms, command.error});
      number += range.count();
    }
    next_dead_number_ = std::max(next_dead_number_, number);
    context_.queues.note_memory(*lane);
    context_.queues.note_dead(*lane);
  }
}

void ShardStateMachine::apply(const DeliveryWatermarkCommand& command) {
  if (command.generation != 0) generation_ = command.generation;
  Lane* lane = find_for_apply(command.queue);
  if (lane == nullptr) return;
  if (!command.reader.empty()) {
    // The leader has stored the position when it proposed the command, and may have a newer one.
    if (following() && lane->as_queue() != nullptr)
      lane->as_queue()->set_position(command.reader, command.position);
    return;
  }
  lane->messages.apply_watermark(command.watermark);
  if (command.had_consumer && lane->as_queue() != nullptr) lane->as_queue()->had_consumer = true;
  context_.queues.wake(*lane);
}

void ShardStateMachine::apply(const DeleteQueueCommand& command) {
  // Only a follower deletes the queue here. On the leader, ShardLeader::delete_lane() has
  // already deleted it.
  Lane* lane = find_lane(command.queue);
  if (following() && lane != nullptr) drop_lane(*lane);
}

void ShardStateMachine::apply(const SealCommand& command) {
  seal_ = command;
  if (!following()) become(Role::kFollowing);
}

void ShardStateMachine::apply(const EpochStartCommand& command) {
  epoch_ = command.epoch;
  seal_.reset();
  kept_transient_id_ = 0;
}

void ShardStateMachine::apply(const PlacementCommand& command) {
  replica_.record = command.record;
  if (command.record.growing()) replica_.forced_epoch = command.record.epoch();
  seal_.reset();
}

}  // namespace segue::node
