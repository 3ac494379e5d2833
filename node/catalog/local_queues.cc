#include "node/catalog/local_queues.h"

#include <algorithm>
#include <utility>

#include "common/rules/queue_policies.h"

namespace segue::node {
namespace {

// The maximum number of queues that one step() call checks for policy changes. Each queue takes a
// few microseconds.
constexpr std::uint64_t kQueuesPerStep = 200;
// Limits the work that one step() call spends matching queue names against policy patterns. A
// typical pattern needs about twenty matcher operations, each taking up to a microsecond.
constexpr std::uint64_t kPatternStepsPerStep = 40'000;

}  // namespace

LocalQueues::LocalQueues(CatalogState& state, Add add, Remove remove)
    : state_(state), add_(std::move(add)), remove_(std::move(remove)) {
  state_.set_listener(this);
}

LocalQueues::~LocalQueues() {
  state_.set_listener(nullptr);
}

void LocalQueues::on_change(const v1::CatalogChange& change) {
  switch (change.kind_case()) {
    case v1::CatalogChange::kQueueCreated: {
      const v1::QueueDefinition& queue = change.queue_created();
      const ShardId shard(static_cast<std::uint16_t>(queue.shard()));
      by_shard_[shard].emplace_back(queue.id());
      if (!shards_.contains(shard)) break;
      const auto [at, added] = queues_.try_emplace(QueueId(queue.id()));
      if (added) add(queue, at->second);
      // If a policy change is still being applied, step() has one more queue to visit.
      if (added && remaining_ > 0) ++remaining_;
      break;
    }
    case v1::CatalogChange::kQueueUpdated: {
      const auto entry = queues_.find(QueueId(change.queue_updated().id()));
      if (entry != queues_.end()) add(change.queue_updated(), entry->second);
      break;
    }
    case v1::CatalogChange::kQueueDeleted:
      if (queues_.erase(QueueId(change.queue_deleted())) > 0) {
        remove_(QueueId(change.queue_deleted()));
      }
      if (++deleted_ > state_.queue_count()) index_queues();
      break;
    case v1::CatalogChange::kPolicySet:
    case v1::CatalogChange::kPolicyDeleted:
      // Make step() revisit every queue, starting from its current position and wrapping around.
      remaining_ = queues_.size();
      break;
    default:
      break;
  }
}

void LocalQueues::on_reset() {
  index_queues();
  for (const auto& [id, entry] : std::exchange(queues_, {})) {
    if (state_.find_queue(id) == nullptr) remove_(id);
  }
  remaining_ = 0;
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
    if (const v1::QueueDefinition* queue = state_.find_queue(id)) add(*queue, queues_[id]);
  }
  if (remaining_ > 0) remaining_ = queues_.size();
}

void LocalQueues::remove_shard(ShardId shard) {
  shards_.erase(shard);
  for (const QueueId id : by_shard_[shard]) queues_.erase(id);
}

void LocalQueues::add(const v1::QueueDefinition& queue, PolicyState& entry) {
  const Policies& policies = state_.policies();
  entry.generation = policies.generation();
  const Policies::Values values =
      policies.values_of(Policies::Target::kQueue, queue.vhost(), queue.name());
  entry.fingerprint = identity_of(values);
  add_(values.empty() ? queue : with_policy(queue, values));
}

void LocalQueues::apply_policies(QueueId queue, PolicyState& entry) {
  const Policies& policies = state_.policies();
  if (std::exchange(entry.generation, policies.generation()) == policies.generation()) return;
  const v1::QueueDefinition* definition = state_.find_queue(queue);
  if (definition == nullptr) return;
  const Policies::Values values =
      policies.values_of(Policies::Target::kQueue, definition->vhost(), definition->name());
  if (std::string fingerprint = identity_of(values); fingerprint != entry.fingerprint) {
    entry.fingerprint = std::move(fingerprint);
    add_(with_policy(*definition, values));
  }
}

void LocalQueues::catch_up(QueueId queue) {
  const auto entry = queues_.find(queue);
  if (entry != queues_.end()) apply_policies(entry->first, entry->second);
}

void LocalQueues::describe(QueueId queue, v1::QueueDescription& to) const {
  const v1::QueueDefinition* definition = state_.find_queue(queue);
  if (definition == nullptr) return;
  EffectiveQueue effective = effective_of(*definition, state_.policies());
  for (v1::EffectiveSetting& setting : effective.settings) {
    *to.add_effective() = std::move(setting);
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
  if (remaining_ == 0) return;
  std::size_t queues = std::clamp<std::uint64_t>(
      kPatternStepsPerStep / std::max<std::uint64_t>(1, state_.policies().steps()), 1,
      kQueuesPerStep);
  for (queues = std::min(queues, remaining_); queues > 0 && !queues_.empty(); --queues) {
    auto at = queues_.lower_bound(next_);
    if (at == queues_.end()) at = queues_.begin();
    next_ = QueueId(at->first.value + 1);
    --remaining_;
    apply_policies(at->first, at->second);
  }
  if (queues_.empty()) remaining_ = 0;
}

}  // namespace segue::node
