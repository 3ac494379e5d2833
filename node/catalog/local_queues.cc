#include "node/catalog/local_queues.h"

#include <algorithm>
#include <utility>

#include "common/rules/queue_arguments.h"
#include "common/rules/queue_policies.h"

namespace segue::node {
namespace {

// The maximum number of queues that one step() call checks for policy changes. Each queue takes a
// few microseconds, plus the matching.
constexpr int kQueuesPerStep = 200;
// The time that a loop iteration may spend on matching: in step(), and in total.
constexpr Duration kStepMatchingBudget = std::chrono::milliseconds(2);
constexpr Duration kMatchingBudget = std::chrono::milliseconds(20);
// A request waits on its link while its queues are matched, and so do those of other virtual hosts.
// A virtual host may cause this much delay per change, not counting kOrdinaryMatch for each queue.
constexpr Duration kMaxMatchingDelay = std::chrono::milliseconds(50);
constexpr Duration kOrdinaryMatch = std::chrono::microseconds(20);

}  // namespace

LocalQueues::LocalQueues(CatalogState& state, Parts parts)
    : state_(state), parts_(std::move(parts)) {
  state_.add_listener(this);
}

LocalQueues::~LocalQueues() {
  state_.remove_listener(this);
}

void LocalQueues::on_change(const v1::CatalogChange& change) {
  switch (change.kind_case()) {
    case v1::CatalogChange::kQueueCreated: {
      const v1::QueueDefinition& queue = change.queue_created();
      const ShardId shard(static_cast<std::uint16_t>(queue.shard()));
      by_shard_[shard].emplace_back(queue.id());
      if (shards_.contains(shard)) {
        add(queue);
      } else if (state_.policies().generation(queue.vhost()) != 0) {
        pending_[queue.vhost()].queues.emplace_back(queue.id());
      }
      break;
    }
    case v1::CatalogChange::kQueueUpdated:
      if (queues_.contains(QueueId(change.queue_updated().id()))) add(change.queue_updated());
      break;
    case v1::CatalogChange::kQueueDeleted: {
      const QueueId id(change.queue_deleted());
      matches_.erase(id);
      paused_.erase(id);
      if (queues_.erase(id) > 0) parts_.remove(id);
      if (++deleted_ > state_.queue_count() + state_.partition_count()) index_queues();
      break;
    }
    case v1::CatalogChange::kVhostSet:
      parts_.set_vhost(change.vhost_set());
      break;
    case v1::CatalogChange::kPolicySet:
      pending_[change.policy_set().vhost()].then_all = true;
      break;
    case v1::CatalogChange::kPolicyDeleted:
      pending_[change.policy_deleted().vhost()].then_all = true;
      break;
    default:
      break;
  }
}

void LocalQueues::on_reset() {
  index_queues();
  const auto is_gone = [&](const auto& entry) { return state_.find_queue(entry.first) == nullptr; };
  for (const auto& entry : queues_) {
    if (is_gone(entry)) parts_.remove(entry.first);
  }
  std::erase_if(queues_, is_gone);
  std::erase_if(matches_, is_gone);
  paused_.clear();
  pending_.clear();
  for (const auto& policy : state_.policies().all()) pending_[policy->vhost()].then_all = true;
  // Add known queues again too, because the new catalog may have changed their settings.
  for (const ShardId shard : shards_) add_shard(shard);
}

void LocalQueues::index_queues() {
  by_shard_.clear();
  deleted_ = 0;
  state_.each_queue([this](const v1::QueueDefinition& queue) {
    by_shard_[ShardId(static_cast<std::uint16_t>(queue.shard()))].emplace_back(queue.id());
  });
}

void LocalQueues::add_shard(ShardId shard) {
  shards_.insert(shard);
  for (const QueueId id : by_shard_[shard]) {
    const v1::QueueDefinition* queue = state_.find_queue(id);
    if (queue == nullptr) continue;
    // Skip a queue that a snapshot has left unchanged. step() applies any new policies to it.
    const bool lost_policies =
        matches_.contains(id) && state_.policies().generation(queue->vhost()) == 0;
    if (!state_.has_kept(*queue) || !queues_[id] || lost_policies || is_stream(*queue)) add(*queue);
  }
}

void LocalQueues::remove_shard(ShardId shard) {
  shards_.erase(shard);
  for (const QueueId id : by_shard_[shard]) queues_.erase(id);
}

Step LocalQueues::match(const v1::QueueDefinition& queue, Duration budget) {
  const QueueId id(queue.id());
  const std::uint64_t generation = state_.policies().generation(queue.vhost());
  if (generation == 0) {
    matches_.erase(id);
    paused_.erase(id);
  }
  if (matches_of(id).generation == generation) return Step::kDone;
  if (spent_ >= budget) return Step::kRetryLater;
  const TimePoint start = parts_.clock.now();
  const auto spent = [&] { return spent_ + (parts_.clock.now() - start); };
  Policies::Matches& search = paused_[id];
  const auto target = policy_target(*state_.find_queue(QueueId(public_id(queue))));
  const Step step = state_.policies().match_some(target, queue.vhost(), queue.name(), search,
                                                 [&] { return spent() >= budget; });
  spent_ = spent();
  if (step == Step::kRetryLater) return step;
  matches_[id] = std::move(search);
  paused_.erase(id);
  return Step::kDone;
}

const Policies::Matches& LocalQueues::matches_of(QueueId queue) const {
  static const Policies::Matches kNone;
  const auto found = matches_.find(queue);
  return found == matches_.end() ? kNone : found->second;
}

void LocalQueues::add(const v1::QueueDefinition& queue) {
  const QueueId id(queue.id());
  const bool was_added = queues_[id].has_value();
  if (match(queue, kMatchingBudget) == Step::kRetryLater) {
    pending_[queue.vhost()].queues.push_back(id);
    if (is_stream(queue)) {
      // Suspend its retention until then, because a new policy may have lengthened it.
      queues_[id].reset();
      return parts_.add(before_policies(queue));
    }
    // The queue keeps its earlier policies until then.
    if (!was_added && !matches_.contains(id)) {
      if (parts_.has_state(id)) catch_up(id);
      return;
    }
  }
  define(queue);
}

void LocalQueues::update_streams() {
  if (pending_.empty()) return;
  for (const auto& [id, identity] : queues_) {
    const v1::QueueDefinition* queue = state_.find_queue(id);
    if (queue != nullptr && is_stream(*queue)) add(*queue);
  }
}

void LocalQueues::define(const v1::QueueDefinition& queue) {
  const Policies::Matches& matches = matches_of(QueueId(queue.id()));
  queues_[QueueId(queue.id())] = identity_of(matches);
  if (matches.undecided != nullptr) {
    parts_.log.warn(
        "policy_undecided",
        {{"vhost", queue.vhost()},
         {"queue", queue.name()},
         {"policy", matches.undecided->name()},
         {"reason", "its pattern reached the backtracking limit; simplify it"},
         {"effect",
          "the TTL of new messages, the queue's expiry and its delivery limit are suspended"}});
  }
  if (matches.generation == 0) return parts_.add(with_arguments(queue));
  parts_.add(with_policies(with_arguments(queue), matches));
}

v1::QueueDefinition LocalQueues::with_arguments(const v1::QueueDefinition& queue) const {
  v1::QueueDefinition definition = queue;
  if (queue.partition_of() != 0)
    copy_supported_arguments(*state_.find_queue(QueueId(queue.partition_of())), definition);
  return definition;
}

Step LocalQueues::refresh(QueueId queue, Duration budget) {
  const v1::QueueDefinition* definition = state_.find_queue(queue);
  if (definition == nullptr) return Step::kDone;
  const std::uint64_t before = matches_of(queue).generation;
  if (match(*definition, budget) == Step::kRetryLater) return Step::kRetryLater;
  const Policies::Matches& matches = matches_of(queue);
  const auto served = queues_.find(queue);
  if (served == queues_.end() || (served->second && matches.generation == before))
    return Step::kDone;
  if (served->second != identity_of(matches)) define(*definition);
  return Step::kDone;
}

Step LocalQueues::prepare(QueueId queue, Duration budget) {
  const auto served = queues_.find(queue);
  const v1::QueueDefinition* definition = state_.find_queue(queue);
  if (served == queues_.end() || definition == nullptr) return Step::kDone;
  const auto pending = pending_.find(definition->vhost());
  if (pending == pending_.end()) return Step::kDone;
  Duration& delay = pending->second.delay;
  if (delay >= kMaxMatchingDelay) {
    if (!served->second) parts_.add(before_policies(with_arguments(*definition)));
    return Step::kDone;
  }
  const Duration before = spent_;
  const Step step = refresh(queue, budget);
  delay += std::max(spent_ - before - kOrdinaryMatch, Duration{0});
  return step;
}

void LocalQueues::catch_up(QueueId queue) {
  static_cast<void>(prepare(queue, Duration::max()));
}

Step LocalQueues::try_catch_up(QueueId queue) {
  return prepare(queue, kMatchingBudget);
}

void LocalQueues::describe(QueueId queue, v1::QueueDescription& to) const {
  if (const v1::QueueDefinition* definition = state_.find_queue(queue)) {
    describe_policies(with_arguments(*definition), matches_of(queue), to);
    to.set_resize_refusal(parts_.resize_refusal(queue));
  }
}

std::vector<QueueId> LocalQueues::list(QueueId after, std::size_t limit) const {
  std::vector<QueueId> ids;
  for (auto at = queues_.upper_bound(after); at != queues_.end() && ids.size() < limit; ++at) {
    ids.push_back(at->first);
  }
  return ids;
}

void LocalQueues::step() {
  spent_ = {};
  for (int i = 0; i < kQueuesPerStep && !pending_.empty(); ++i) {
    auto at = pending_.upper_bound(last_vhost_);
    if (at == pending_.end()) at = pending_.begin();
    last_vhost_ = at->first;
    Pending& pending = at->second;
    if (pending.queues.empty() && std::exchange(pending.then_all, false)) {
      for (const auto* queue : state_.list_queues(at->first, "", state_.queue_count(at->first))) {
        pending.queues.emplace_back(queue->id());
        for (const v1::Partition& partition : queue->partitions())
          pending.queues.emplace_back(partition.id());
      }
    }
    if (!pending.queues.empty()) {
      if (refresh(pending.queues.front(), kStepMatchingBudget) == Step::kRetryLater) return;
      pending.queues.pop_front();
    }
    if (pending.queues.empty() && !pending.then_all) pending_.erase(at);
    // Stop here, so that the next virtual host gets its turn with a fresh budget.
    if (spent_ >= kStepMatchingBudget) return;
  }
}

}  // namespace segue::node
