#include "node/shards/shard_publisher.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "common/base/check.h"
#include "common/names/fence_key.h"
#include "node/base/status_error.h"
#include "node/shards/enqueue_plan.h"
#include "node/shards/overflow.h"
#include "node/shards/validated_publish.h"

namespace segue::node {

namespace {

v1::Durability weaker(v1::Durability one, QueueDurability other) {
  const auto level = other == QueueDurability::kSync       ? v1::DURABILITY_SYNC
                     : other == QueueDurability::kInterval ? v1::DURABILITY_INTERVAL
                                                           : v1::DURABILITY_TRANSIENT;
  return std::max(one, level);
}

std::vector<std::uint64_t> all_seqs(const ValidatedPublish& checked) {
  if (!checked.listed_seqs.empty()) return checked.listed_seqs;
  std::vector<std::uint64_t> seqs(checked.batch->count());
  for (std::size_t i = 0; i < seqs.size(); ++i) seqs[i] = checked.seqs.first + i;
  return seqs;
}

std::vector<NumberRange> ranges_of(std::vector<Sequence> sequences) {
  std::sort(sequences.begin(), sequences.end());
  std::vector<NumberRange> ranges;
  for (const Sequence sequence : sequences) {
    if (!ranges.empty() && ranges.back().last + 1 == sequence.value) {
      ranges.back().last = sequence.value;
    } else {
      ranges.push_back({sequence.value, sequence.value});
    }
  }
  return ranges;
}

}  // namespace

/// The working state of one publish.
struct ShardPublisher::Work {
  const ValidatedPublish& checked;
  EnqueuePlan plan;
  /// If the batch contains resent messages, the indexes of its new messages. Otherwise empty.
  std::vector<std::uint32_t> fresh{};
  bool any_fresh = true;
  /// True if the batch contains a resent message that this shard has already accepted.
  bool any_known = false;
  /// True if the batch would overtake an earlier one that a full queue has refused.
  bool overtakes = false;
  bool multiplies = false;  // see v1::ShardPublish
  bool skips_log = false;   // see UnloggedMessages
  /// The weakest durability guarantee among the target queues.
  v1::Durability durability = v1::DURABILITY_SYNC;
};

void ShardPublisher::refuse(PeerId peer, std::uint64_t batch_id, const Status& status) {
  v1::ShardConfirm confirm;
  confirm.set_batch_id(batch_id);
  *confirm.mutable_error() = status_error(status);
  // Only a write-ahead log without space blocks a publish that was admitted.
  if (status.code() == Code::kShardBlocked)
    confirm.mutable_throttle()->set_reason(v1::THROTTLE_DISK_ALARM);
  context_.output.confirm(peer, std::move(confirm));
}

void ShardPublisher::publish(PeerId peer, const v1::ShardPublish& publish, SharedBytes bodies) {
  auto checked = check_publish(publish, std::move(bodies), context_.memory);
  if (!checked) return refuse(peer, publish.batch_id(), checked.status());
  const bool from_client = producer_kind(publish.producer_id()) == ProducerKind::kClient;
  Work work{*checked, EnqueuePlan(state_, context_, checked->batch, from_client)};
  work.multiplies = publish.multiplies();
  work.plan.follow_terms_of(publish);
  if (const Status status = plan_targets(publish, work); !status) {
    work.plan.abandon();
    return refuse(peer, publish.batch_id(), status);
  }
  work.skips_log = work.plan.may_skip_log(unlogged_);
  if (work.skips_log) work.durability = v1::DURABILITY_TRANSIENT;
  // The confirm waits for a log commit if a queue is durable. It also waits if a message is a
  // duplicate, because the original may not have committed yet.
  const bool waits =
      (work.plan.has_logged() && !work.skips_log) || work.any_known || work.plan.has_dropped();
  if (work.any_known) repeat_refusals(publish, work);
  // These producers resend a message for as long as one of its queues is full.
  if (work.any_known && (!from_client || is_fenced(publish.producer_id()))) {
    state_.producers().note_resend(publish.producer_id(), context_.clock.wall_ms);
  }
  if (const Status status = enqueue(publish, work); !status) {
    return refuse(peer, publish.batch_id(), status);
  }
  DeferredConfirm confirm{peer, publish.batch_id(), work.durability,
                          std::move(work.plan.refusals())};
  if (waits) return leader_.reply_after_commit(std::move(confirm));
  leader_.send(std::move(confirm));
}

Status ShardPublisher::plan_targets(const v1::ShardPublish& publish, Work& work) {
  const ValidatedPublish& checked = work.checked;
  const std::string& producer = publish.producer_id();
  if (!producer.empty()) {
    SEGUE_RETURN_IF_ERROR(state_.producers().check_epoch(producer, publish.producer_epoch()));
    const std::uint64_t follows = publish.follows_seq();
    work.overtakes = follows > 0 && state_.producers().all_fresh(producer, publish.settled_below(),
                                                                 {follows, follows});
    if (!state_.producers().all_fresh(producer, publish.settled_below(), checked.seqs)) {
      state_.producers().find_fresh(producer, publish.settled_below(), all_seqs(checked),
                                    work.fresh);
      work.any_fresh = !work.fresh.empty();
      work.any_known = work.fresh.size() < checked.batch->count();
      if (!work.any_known) work.fresh.clear();
    }
  }
  for (const v1::QueueTarget& target : publish.targets()) {
    SEGUE_RETURN_IF_ERROR(add_target(target, work));
  }
  return {};
}

Status ShardPublisher::add_target(const v1::QueueTarget& target, Work& work) {
  Queue* queue = context_.queues.find_queue(QueueId{target.queue_id()});
  const bool is_deleted = queue == nullptr || !queue->defined;
  if (is_deleted && !target.is_partition()) return {};
  if (!is_deleted && queue->messages.shard() != state_.id()) {
    return Status(Code::kFrameError,
                  fmt::format("publish: queue {} is on shard {}, not on shard {}",
                              target.queue_id(), queue->messages.shard().value, state_.id().value));
  }
  if (!is_deleted) work.durability = weaker(work.durability, queue->messages.durability());
  if (!work.any_fresh) return {};
  std::vector<std::uint32_t> positions;
  if (work.any_known) {
    positions = fresh_positions(target, work.fresh);
    if (positions.empty()) return {};
  } else {
    positions.assign(target.messages().begin(), target.messages().end());
  }
  if (is_deleted || queue->settings.sealed) {
    work.plan.refuse_as_sealed(QueueId{target.queue_id()}, positions);
  } else if (work.overtakes || (work.multiplies && !admit_copies(*queue, *work.checked.batch))) {
    work.plan.refuse(*queue, positions);
  } else if (work.plan.drop_best_effort(*queue, target, positions)) {
    work.plan.offer(*queue, std::move(positions));
  }
  return {};
}

bool ShardPublisher::admit_copies(const Queue& queue, const MessageBatch& batch) const {
  QueueTotals& totals = queue.messages.totals();
  // An empty queue always accepts them. Otherwise its consumers could not free any space.
  bool is_empty = queue.ready() + queue.unacked() + queue.dead() + queue.delayed() == 0;
  queue.each_lane([&](const Lane& lane) { is_empty = is_empty && !lane.awaits_commit(); });
  if (!is_empty && totals.is_full(context_.clock.now)) return false;
  // Count the copies in full until the next measurement, since many can arrive before a commit.
  totals.overhead_bytes += batch.bodies().size() + batch.count() * batch.overhead_per_message();
  return true;
}

void ShardPublisher::repeat_refusals(const v1::ShardPublish& publish, Work& work) const {
  const auto seqs = all_seqs(work.checked);
  for (std::uint32_t position = 0; position < seqs.size(); ++position) {
    for (const QueueId queue_id :
         state_.producers().refusals(publish.producer_id(), seqs[position])) {
      const Queue* const queue = context_.queues.find_queue(queue_id);
      if (queue == nullptr) continue;  // the queue has been deleted
      v1::QueueRefusal& refusal = work.plan.refusals().emplace_back();
      refusal.set_queue_id(queue_id.value);
      *refusal.mutable_error() = overflow_error(*queue);
      refusal.set_sealed(queue->settings.sealed);
      refusal.set_repeated(true);
      refusal.add_messages(position);
    }
  }
}

std::vector<PartialRefusal> ShardPublisher::partial_refusals(
    Work& work, const std::vector<std::uint32_t>& accepted) {
  std::vector<PartialRefusal> partial;
  if (accepted.empty()) return partial;
  const auto seqs = all_seqs(work.checked);
  for (const v1::QueueRefusal& refusal : work.plan.refusals()) {
    for (const std::uint32_t position : refusal.messages()) {
      if (!std::binary_search(accepted.begin(), accepted.end(), position)) continue;
      partial.push_back({seqs[position], QueueId{refusal.queue_id()}});
    }
  }
  return partial;
}

Status ShardPublisher::enqueue(const v1::ShardPublish& publish, Work& work) {
  const std::string& producer = publish.producer_id();
  // Log the producer's sequence numbers even for messages dropped as x-deduplication-id duplicates.
  // The producer may resend such a message after its id has expired. Only the sequence number can
  // then reveal the duplicate.
  const bool logged = (work.plan.has_logged() && !work.skips_log) ||
                      (work.plan.has_logged_duplicates() && !producer.empty());
  if (!logged && !work.skips_log && !work.plan.has_transient() && !work.plan.has_dropped())
    return {};
  std::vector<NumberRange> seqs;
  std::vector<PartialRefusal> refusals;
  if (!producer.empty() && work.plan.refusals().empty()) {
    seqs =
        publish.owns_gaps() ? std::vector{work.checked.seqs} : seq_ranges(work.checked, work.fresh);
  } else if (!producer.empty()) {
    const std::vector<std::uint32_t> accepted = work.plan.accepted_positions();
    seqs = seq_ranges(work.checked, accepted);
    refusals = partial_refusals(work, accepted);
  }
  for (const v1::Range& range : publish.settled()) seqs.push_back({range.first(), range.last()});
  if (logged) {
    EnqueueCommand command;
    command.producer_id = producer;
    command.producer_epoch = publish.producer_epoch();
    command.settled_below = publish.settled_below();
    command.seqs = seqs;
    command.refusals = refusals;
    if (Status status = work.plan.propose(leader_, unlogged_, std::move(command)); !status) {
      if (status.code() != Code::kNoSpace) return status;
      context_.admission.on_wal_full();
      return Status(Code::kShardBlocked,
                    fmt::format("shard {} is not accepting publishes: {}", state_.id().value,
                                context_.admission.reason()));
    }
  }
  if (!producer.empty()) {
    state_.producers().propose(producer, publish.producer_epoch(), seqs);
    for (const auto& [seq, queue] : refusals) state_.producers().add_refusal(producer, seq, queue);
    if (!logged) {
      state_.producers().apply(producer, publish.producer_epoch(), publish.settled_below(), seqs,
                               context_.clock.wall_ms);
    }
  }
  if (work.skips_log) work.plan.skip_log(unlogged_);
  work.plan.apply_transient(/*was_delayed=*/false);
  return {};
}

std::size_t ShardPublisher::end_delay(Lane& lane, const MessageBatchPtr& batch,
                                      const std::vector<Sequence>& sequences) {
  SEGUE_CHECK(lane.schedule && lane.parent != nullptr);
  Queue& queue = *lane.parent;
  std::size_t count = sequences.size();
  if (queue.may_refuse()) {
    BatchKeys keys(batch.get());
    std::vector<std::uint32_t> positions;
    std::vector<std::uint32_t> refused;
    refuse_overflow(queue, keys, /*in_order=*/true, positions, refused);
    count -= refused.size();
  }
  EnqueuePlan plan(state_, context_, batch, false);
  count = std::min(count, plan.quota_room(queue));
  if (count == 0) return 0;
  std::vector<std::uint32_t> positions;
  for (std::uint32_t i = 0; count < sequences.size() && i < count; ++i) positions.push_back(i);
  plan.add(queue, std::move(positions));
  const auto last = sequences.begin() + static_cast<std::ptrdiff_t>(count);
  const std::vector<NumberRange> taken = ranges_of({sequences.begin(), last});
  if (plan.has_logged()) {
    EnqueueCommand command;
    command.taken = {lane.messages.id(), taken};
    if (!plan.propose(leader_, unlogged_, std::move(command))) return 0;
  }
  lane.messages.take_delayed(taken);
  if (!plan.has_transient()) return count;
  plan.apply_transient(/*was_delayed=*/true);
  for (const NumberRange& range : taken) lane.messages.apply_settle(range, context_.disk);
  return count;
}

}  // namespace segue::node
