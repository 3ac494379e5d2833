#include "node/shards/enqueue_plan.h"

#include <algorithm>
#include <utility>

#include "common/base/check.h"
#include "node/queues/messages/lane_split.h"
#include "node/shards/overflow.h"

namespace segue::node {

namespace {

/// The lowest priority that a quorum queue treats as high.
constexpr std::uint32_t kQuorumHighPriority = 5;

std::uint32_t priority_step(const QueueSettings& settings) {
  return settings.kind.has_quorum_priorities() ? kQuorumHighPriority : 1;
}

/// Returns true if the batch's messages may go to other lanes than the queue's first.
bool spreads_over_lanes(const Queue& queue, const MessageBatch& batch) {
  return queue.appends_fair || (queue.settings.kind.max_priority > 0 &&
                                batch.highest_priority() >= priority_step(queue.settings));
}

}  // namespace

std::size_t EnqueuePlan::quota_room(const Queue& queue) const {
  // Dead letters and due messages are stored already, and moving them lets consumers free space.
  // They may therefore use as many files again. Beyond that, only an empty queue gets another lane.
  if (!queue.messages.totals().files_fill_quota(from_client_ ? 1 : 2)) return SIZE_MAX;
  if (!queue.settings.kind.is_fair() && !spreads_over_lanes(queue, *batch_)) return SIZE_MAX;
  if (from_client_) return 0;
  bool is_empty = queue.ready() + queue.unacked() == 0;
  queue.each_lane([&](const Lane& lane) { is_empty = is_empty && !lane.awaits_commit(); });
  return is_empty ? 1 : 0;
}

bool EnqueuePlan::drop_best_effort(Queue& queue, const v1::QueueTarget& target,
                                   Positions& positions) {
  if (!from_client_ || !queue.settings.kind.traits.drops_best_effort) return true;
  // Assume that the waiting messages have headers of the same size as the new ones.
  const std::uint64_t queued = queue.ready_bytes() + queue.ready() * batch_->overhead_per_message();
  if (queued <= context_.best_effort_queue_bytes) return true;
  const std::size_t earlier = dropped_.size();
  Positions kept;
  const std::size_t count = positions.empty() ? batch_->count() : positions.size();
  for (std::uint32_t i = 0; i < count; ++i) {
    const std::uint32_t position = positions.empty() ? i : positions[i];
    const bool is_best_effort =
        target.is_all_best_effort() ||
        std::ranges::binary_search(target.best_effort_messages(), position) ||
        keys_.of(position).is_best_effort();
    (is_best_effort ? dropped_ : kept).push_back(position);
  }
  const auto dropped = std::span(dropped_).subspan(earlier);
  if (dropped.empty()) return true;
  context_.queues.tracer().on_refused(queue, *batch_, dropped, DiscardReason::kQos0Limit,
                                      context_.clock.wall_ms);
  context_.queues.activity().count_dropped(queue, DiscardReason::kQos0Limit, dropped.size(),
                                           context_.clock.now);
  positions = std::move(kept);
  return !positions.empty();
}

void EnqueuePlan::offer(Queue& queue, Positions positions) {
  const std::size_t offered = positions.empty() ? batch_->count() : positions.size();
  if (const std::size_t room = quota_room(queue); room < offered) {
    for (std::uint32_t i = 0; positions.size() < offered; ++i) positions.push_back(i);
    refuse(queue, {positions.begin() + static_cast<std::ptrdiff_t>(room), positions.end()});
    if (room == 0) return;
    positions.resize(room);
  }
  DedupeFilter filter;
  bool any = true;
  if (queue.dedupe && from_client_) {
    if (!ids_) ids_ = std::make_unique<DedupeIds>(*batch_);
    filter.take_out(*queue.dedupe, *ids_, *batch_, context_.clock.wall_ms, positions);
    any = filter.any_left();
  }
  // Delayed messages do not count against the length limits until they are due.
  if (any && batch_->any_delayed()) any = divert_delayed(queue, positions);
  if (any && queue.may_refuse()) any = enforce_limits(queue, positions, filter);
  if (filter.duplicates() > 0) {
    const std::size_t earlier = dropped_.size();
    filter.add_duplicates(dropped_);
    context_.queues.tracer().on_refused(queue, *batch_, std::span(dropped_).subspan(earlier),
                                        DiscardReason::kDuplicate, context_.clock.wall_ms);
    if (queue.logged()) {
      logged_duplicates_ = true;
      sync_ = sync_ || queue.messages.durability() == QueueDurability::kSync;
    }
    context_.queues.activity().count_dropped(queue, DiscardReason::kDuplicate, filter.duplicates(),
                                             context_.clock.now);
  }
  if (any) add(queue, std::move(positions));
}

bool EnqueuePlan::enforce_limits(Queue& queue, Positions& positions, DedupeFilter& filter) {
  Positions refused;
  const bool any = refuse_overflow(queue, keys_, /*in_order=*/!from_client_, positions, refused);
  if (refused.empty()) return any;
  filter.add_repeats(refused);
  refuse(queue, refused);
  if (queue.last_values && queue.last_values->take_warning(context_.clock.now)) {
    context_.log.warn("keys_full", {{"vhost", queue.messages.totals().vhost},
                                    {"queue", queue.name},
                                    {"reason", refusals_.back().error().text()}});
  }
  // A refused dead letter is not dead-lettered again. Its source queue resends it until it fits.
  if (!from_client_) return any;
  if (queue.settings.limits.dead_letters_rejected && queue.settings.dead_letters) {
    add(queue, std::move(refused), true);
  } else {
    context_.queues.activity().count_dropped(queue, DiscardReason::kRefused, refused.size(),
                                             context_.clock.now);
    context_.queues.tracer().on_refused(queue, *batch_, refused, DiscardReason::kRefused,
                                        context_.clock.wall_ms);
  }
  return any;
}

void EnqueuePlan::refuse(const Queue& queue, const Positions& positions) {
  v1::QueueRefusal& refusal = refusals_.emplace_back();
  refusal.set_queue_id(queue.messages.id().value);
  *refusal.mutable_error() = overflow_error(queue);
  refusal.mutable_messages()->Add(positions.begin(), positions.end());
}

void EnqueuePlan::refuse_as_sealed(QueueId queue, const Positions& positions) {
  v1::QueueRefusal& refusal = refusals_.emplace_back();
  refusal.set_queue_id(queue.value);
  refusal.set_sealed(true);
  refusal.mutable_messages()->Add(positions.begin(), positions.end());
  for (std::uint32_t i = 0; positions.empty() && i < batch_->count(); ++i) refusal.add_messages(i);
}

bool EnqueuePlan::divert_delayed(Queue& queue, Positions& positions) {
  const MessageBatch& batch = *batch_;
  const std::int64_t now = context_.clock.wall_ms;
  Positions delayed;
  Positions others;
  const auto count =
      positions.empty() ? batch.count() : static_cast<std::uint32_t>(positions.size());
  for (std::uint32_t i = 0; i < count; ++i) {
    const std::uint32_t position = positions.empty() ? i : positions[i];
    Positions& part = batch.due(position, now) > now ? delayed : others;
    part.push_back(position);
  }
  if (delayed.empty()) return true;
  add_to_lane(state_.lane_of(queue, delay_lane_id(queue.messages.id())), std::move(delayed), false);
  positions = std::move(others);
  return !positions.empty();
}

void EnqueuePlan::add(Queue& queue, Positions positions, bool dead) {
  const QueueSettings& settings = queue.settings;
  const std::uint32_t step = priority_step(settings);
  queue.choose_append_lanes();
  if (!spreads_over_lanes(queue, *batch_)) return add_to_lane(queue, std::move(positions), dead);
  const auto lane_of = [&](std::uint32_t position) -> std::uint64_t {
    if (queue.appends_fair)
      return kFirstFairLane + keys_.of(position).find(*settings.key_source).hash % kFairLanes;
    return std::min<std::uint32_t>(batch_->times(position).priority / step,
                                   settings.kind.max_priority);
  };
  for (LanePositions& part : split_by_lane(*batch_, std::move(positions), lane_of)) {
    add_to_lane(state_.lane_of(queue, lane_id(queue.messages.id(), part.lane)),
                std::move(part.positions), dead);
  }
}

void EnqueuePlan::add_to_lane(Lane& lane, Positions positions, bool dead) {
  // Before a message is delivered, the WAL must mark it as possibly delivered. Recovery uses that
  // mark to set the redelivered flag. With a backlog below this limit, delivery is likely to be
  // soon. The mark is then written together with the message, which saves a second commit.
  constexpr std::uint64_t kMarkedBacklog = 10'000;
  LaneMessages& messages = lane.messages;
  if (messages.totals().max_bytes && lane.as_queue() == nullptr) lane.count_files();
  if (!lane.logged()) return transient_.push_back({&lane, std::move(positions), dead});
  const Queue& queue = *lane.parent;
  const auto count =
      positions.empty() ? batch_->count() : static_cast<std::uint32_t>(positions.size());
  all_suit_unlogged_ = all_suit_unlogged_ && !dead && &lane == &queue && is_expendable_in(queue) &&
                       UnloggedMessages::suits(queue, count);
  follows_unlogged_ = follows_unlogged_ || messages.unlogged_from() != kNoSequence;
  ProposalState& proposed = messages.proposed();
  SEGUE_CHECK(proposed.next_sequence >= messages.window().end());
  logged_.push_back({messages.id(), proposed.next_sequence, std::move(positions), Sequence{0}});
  EnqueueTarget& target = logged_.back();
  target.ttl_ms = lane.queue_settings().ttl_ms;
  proposed.next_sequence = target.first.next(count);
  // Always fsync dead letters. Each one gets a number, which the target queue uses to detect
  // duplicates. If a crash caused a number to be reused, the target would drop a new message.
  if (dead) {
    sync_ = true;
    target.first_dead_number = proposed.next_dead_number;
    proposed.next_dead_number += count;
    proposed.dead += count;
    return;
  }
  if (queue.settings.limits.counts_bytes()) {
    proposed.bytes += body_bytes_at(*batch_, target.positions);
  }
  const std::uint64_t backlog =
      messages.ready() + target.first.value - messages.window().end().value;
  if (!lane.schedule && !queue.settings.kind.is_stream() && queue.has_consumers() &&
      backlog < kMarkedBacklog) {
    target.watermark = Sequence{proposed.next_sequence.value - 1};
  }
  // Sync anyway if losing this record would harm other messages. Its delivery watermark may cover
  // earlier messages, which would then be redelivered without the flag. Its deduplication id may
  // cause a later, confirmed message to be dropped as a duplicate. A stream would reuse an offset.
  const bool marks_earlier =
      target.watermark != Sequence{0} && proposed.watermark.next() < target.first;
  const bool may_be_lost =
      skips_sync_ && !marks_earlier && !queue.dedupe && !queue.settings.kind.is_stream();
  if (!may_be_lost) sync_ = sync_ || messages.durability() == QueueDurability::kSync;
  if (from_client_ && queue.dedupe) {
    target.dedupe = queue.dedupe->limits();
    ids_->each(*batch_, target.positions, [&](const DedupeId& id) { queue.dedupe->propose(id); });
  }
}

EnqueuePlan::Positions EnqueuePlan::accepted_positions() const {
  std::vector<bool> done(batch_->count());
  const auto take = [&](const Positions& positions) {
    if (positions.empty()) done.assign(done.size(), true);
    for (const std::uint32_t position : positions) done[position] = true;
  };
  for (const EnqueueTarget& target : logged_) take(target.positions);
  for (const TransientTarget& target : transient_) take(target.positions);
  for (const std::uint32_t position : dropped_) done[position] = true;
  Positions positions;
  for (std::uint32_t position = 0; position < done.size(); ++position) {
    if (done[position]) positions.push_back(position);
  }
  return positions;
}

void EnqueuePlan::flag_repeats(const std::vector<EnqueueTarget>& targets) const {
  for (const EnqueueTarget& target : targets) {
    Queue* const queue = context_.queues.find(target.queue)->as_queue();
    if (queue == nullptr || !queue->settings.allows_unlogged || !is_expendable_in(*queue)) continue;
    queue->messages.redeliveries().on_released({target.first.value, target.last(*batch_).value});
  }
}

void EnqueuePlan::skip_log(UnloggedMessages& unlogged) {
  if (is_resent_) flag_repeats(logged_);
  unlogged.add(batch_, keys_, std::exchange(logged_, {}), sync_);
}

Status EnqueuePlan::propose(ShardLeader& leader, UnloggedMessages& unlogged,
                            EnqueueCommand command) {
  if (has_logged()) command.batch = batch_;
  const std::vector<EnqueueTarget> repeats = is_resent_ ? logged_ : std::vector<EnqueueTarget>();
  command.targets = std::exchange(logged_, {});
  ShardCommand proposed(std::move(command));
  Status status = follows_unlogged_ ? unlogged.log_all() : Status();
  if (status) status = leader.propose(proposed, sync_);
  if (status) {
    flag_repeats(repeats);
  } else {
    logged_ = std::move(std::get<EnqueueCommand>(proposed).targets);
    abandon();
  }
  return status;
}

void EnqueuePlan::abandon() {
  // Release the newest reservation first, because each release rewinds a sub-queue's next sequence
  // number.
  for (; !logged_.empty(); logged_.pop_back()) {
    const EnqueueTarget& target = logged_.back();
    Lane& lane = *context_.queues.find(target.queue);
    ProposalState& proposed = lane.messages.proposed();
    SEGUE_CHECK(proposed.next_sequence == target.first.next(target.count(*batch_)));
    proposed.next_sequence = target.first;
    if (target.first_dead_number > 0) proposed.next_dead_number = target.first_dead_number;
    release_proposed(lane, target, *batch_);
    if (!target.dedupe.any()) continue;
    ids_->each(*batch_, target.positions,
               [&](const DedupeId& id) { lane.parent->dedupe->end_proposed(id); });
  }
}

void EnqueuePlan::apply_transient(bool was_delayed) {
  const std::int64_t now_ms = context_.clock.wall_ms;
  for (auto& [lane, positions, dead] : transient_) {
    const ProposalState& proposed = lane->messages.proposed();
    EnqueueTarget target{lane->messages.id(), proposed.next_sequence, std::move(positions),
                         Sequence{0}};
    target.ttl_ms = lane->queue_settings().ttl_ms;
    if (dead) target.first_dead_number = proposed.next_dead_number;
    state_.enqueue(*lane, target, batch_, keys_, now_ms, was_delayed);
    DedupeWindow* const window = lane->parent->dedupe.get();
    if (dead || !from_client_ || window == nullptr) continue;
    ids_->each(*batch_, target.positions, [&](const DedupeId& id) { window->add(id, now_ms); });
  }
}

}  // namespace segue::node
