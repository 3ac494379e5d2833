#include "common/rules/partition_rules.h"

#include <fmt/format.h>

#include <algorithm>
#include <bit>
#include <map>
#include <numeric>
#include <string>
#include <utility>
#include <vector>

#include "common/catalog/partitions.h"
#include "common/rules/catalog_checks.h"
#include "common/rules/queue_arguments.h"
#include "common/rules/queue_kind.h"
#include "common/rules/queue_policies.h"

namespace segue {

namespace {

// In the units of Pattern::Work, which does not count ordinary patterns.
constexpr std::int64_t kMaxMatchingWork = 300'000;
constexpr std::int64_t kWorkPerPattern = 100;

bool is_draining(const v1::Partition& partition) {
  return partition.state() == v1::Partition::STATE_DRAINING;
}

/// Returns the queue's policies, or none if they cannot affect its partitions. Gives up after a few
/// milliseconds of matching, and then returns the policies found so far.
Policies::Matches partition_policies(const Policies& policies, const v1::QueueDefinition& queue) {
  Policies::Matches matches;
  if (number_of(queue, kPartitions) > 1 ||
      std::ranges::any_of(policies.list(queue.vhost(), "", policies.size(queue.vhost()).policies),
                          [](const auto* policy) { return sets_partitions(*policy); })) {
    const auto gives_up = [&] { return matches.work.total > kMaxMatchingWork; };
    static_cast<void>(
        policies.match_some(policy_target(queue), queue.vhost(), queue.name(), matches, gives_up));
  }
  return matches;
}

std::int64_t matching_work(const Policies::Matches& matches) {
  return matches.work.total + kWorkPerPattern * static_cast<std::int64_t>(matches.next);
}

/// Puts `count` new open partitions before the other partitions of `queue`, on as many different
/// nodes and shards as possible, among those that accept publishes. Their ids follow the queue's
/// own and all that `state` has assigned.
void add_partitions(const CatalogState& state, const RefusingNodes& refusing, std::uint32_t count,
                    v1::QueueDefinition& queue) {
  std::vector<std::uint32_t> candidates(state.shard_count());
  std::iota(candidates.begin(), candidates.end(), 0u);
  avoid_if_possible(candidates, [&](std::uint32_t shard) {
    return refuses_publishes(state.placements()[shard], refusing);
  });
  std::map<std::string, std::vector<std::uint32_t>> by_node;
  for (const std::uint32_t shard : candidates) {
    const v1::ShardPlacement& placement = state.placements()[shard];
    by_node[placement.home().empty() ? placement.node() : placement.home()].push_back(shard);
  }
  std::vector<std::vector<std::uint32_t>> nodes;
  nodes.reserve(by_node.size());
  for (auto& [node, shards] : by_node) nodes.push_back(std::move(shards));
  const auto earlier = std::exchange(*queue.mutable_partitions(), {});
  for (std::uint32_t index = 0; index < count; ++index) {
    // Consecutive ids rotate through the nodes, and then through each node's shards. So do the
    // partitions of different queues.
    const std::uint64_t id = std::max(state.next_queue_id(), queue.id() + 1) + index;
    const std::vector<std::uint32_t>& shards = nodes[id % nodes.size()];
    v1::Partition& partition = *queue.add_partitions();
    partition.set_id(id);
    partition.set_shard(shards[id / nodes.size() % shards.size()]);
    partition.set_index(index);
    partition.set_count(count);
  }
  queue.mutable_partitions()->MergeFrom(earlier);
}

/// Returns true if that changed the queue.
bool resize(const CatalogState& state, const RefusingNodes& refusing, std::uint32_t count,
            v1::QueueDefinition& queue) {
  const bool is_valid = std::has_single_bit(count) && count <= kMaxPartitions;
  if (!is_valid || count == partition_count(queue) ||
      std::ranges::any_of(queue.partitions(), is_draining) ||
      queue.partitions_size() + static_cast<int>(count) > kMaxListedPartitions ||
      state.next_queue_id() + count > kQueueIdLimit) {
    return false;
  }
  if (queue.partitions().empty()) {
    v1::Partition& itself = *queue.add_partitions();
    itself.set_id(queue.id());
    itself.set_shard(queue.shard());
    itself.set_count(1);
  }
  queue.set_former_key_source(queue.key_source());
  auto& former = *queue.mutable_former_partitions();
  for (v1::Partition& partition : *queue.mutable_partitions()) {
    if (partition.state() != v1::Partition::STATE_OPEN) continue;
    partition.set_state(v1::Partition::STATE_DRAINING);
    *former.Add() = partition;
  }
  while (former.size() > kMaxListedPartitions)
    former.DeleteSubrange(0, static_cast<int>(former[0].count()));
  add_partitions(state, refusing, count, queue);
  return true;
}

/// Returns true if that changed the queue.
bool retire(const v1::PartitionOp& report, v1::QueueDefinition& queue) {
  auto& partitions = *queue.mutable_partitions();
  const auto found = std::ranges::find(partitions, std::max(report.drained(), report.emptied()),
                                       &v1::Partition::id);
  if (found == partitions.end() || found->state() == v1::Partition::STATE_OPEN) return false;
  auto& remaining = *queue.mutable_remaining_keys();
  const auto keys = std::ranges::find(remaining, found->id(), &v1::RemainingKeys::partition);
  if (keys != remaining.end()) remaining.erase(keys);
  if (report.has_emptied()) {
    partitions.erase(found);
    return true;
  }
  const bool was_draining = is_draining(*found);
  found->set_state(v1::Partition::STATE_DRAINED);
  return was_draining;
}

/// Returns true if that changed the queue. Keys are only removed, so that a late report cannot stop
/// a key that is already being delivered.
bool release_keys(const v1::RemainingKeys& report, v1::QueueDefinition& queue) {
  const v1::Partition* const partition = find_partition(queue, report.partition());
  if (partition == nullptr || !is_draining(*partition) ||
      !std::ranges::is_sorted(report.hashes()) ||
      static_cast<std::size_t>(report.hashes_size()) > kMaxRemainingKeys)
    return false;
  auto& remaining = *queue.mutable_remaining_keys();
  const auto known = std::ranges::find(remaining, partition->id(), &v1::RemainingKeys::partition);
  if (known == remaining.end()) {
    *remaining.Add() = report;
    return true;
  }
  const auto earlier = std::exchange(*known->mutable_hashes(), {});
  for (const std::uint32_t hash : earlier) {
    if (std::ranges::binary_search(report.hashes(), hash)) known->add_hashes(hash);
  }
  return known->hashes_size() < earlier.size();
}

}  // namespace

std::int64_t add_first_partitions(const CatalogState& state, const RefusingNodes& refusing,
                                  v1::QueueDefinition& queue) {
  if (forbids_partitions(queue)) return 0;
  const Policies::Matches matches = partition_policies(state.policies(), queue);
  const v1::QueueDefinition effective = with_policies(queue, matches);
  const auto count = static_cast<std::uint32_t>(number_of(effective, kPartitions).value_or(1));
  if (count > 1) {
    add_partitions(state, refusing, count, queue);
    queue.set_key_source(text_of(effective, kKeySource));
  }
  return matching_work(matches);
}

Status check_exclusive_consumer(const CatalogState& state, const v1::QueueDefinition& queue) {
  if (partition_count(queue) == 1) return {};
  v1::QueueDescription described;
  describe_policies(queue, partition_policies(state.policies(), queue), described);
  const auto setting =
      std::ranges::find(described.effective(), kPartitions.name, &v1::EffectiveSetting::name);
  std::string source;  // stays empty while the queue waits for a merge
  if (setting != described.effective().end() && setting->value().int_value() > 1) {
    source = value_of(queue, kPartitions) != nullptr ? " from its argument x-partitions"
                                                     : " from " + setting->origin();
  }
  return Status(Code::kPreconditionFailed,
                fmt::format("queue {} has {} partitions{}, so it cannot have an exclusive "
                            "consumer; give it one partition, or use x-message-groups instead",
                            quoted_name(queue.name()), partition_count(queue), source));
}

void decide_partition(const CatalogState& state, const v1::PartitionOp& operation,
                      const RefusingNodes& refusing, CatalogDecision& decision) {
  const v1::QueueDefinition* const current = state.find_queue(QueueId(operation.queue_id()));
  if (current == nullptr || current->partition_of() != 0) return;
  decision.entity = current->name();
  if (operation.had_exclusive_consumer()) {
    if (current->had_exclusive_consumer()) return;
    v1::QueueDefinition& marked = *decision.changes.emplace_back().mutable_queue_updated() =
        *current;
    return marked.set_had_exclusive_consumer(true);
  }
  if (operation.count() > partition_count(*current)) {
    // The queue's node may not know the latest operator policy yet.
    const Policies::Matches matches = partition_policies(state.policies(), *current);
    decision.matching_work = matching_work(matches);
    if (operation.count() > partition_cap(matches).count) return;
  }
  v1::QueueDefinition queue = *current;
  bool changed = operation.has_count()       ? resize(state, refusing, operation.count(), queue)
                 : operation.has_remaining() ? release_keys(operation.remaining(), queue)
                                             : retire(operation, queue);
  // While a resize waits, so does its key source. Otherwise the resize would not know the former
  // one, and could not keep the keys in order.
  if (operation.count() == partition_count(queue) && is_partitioned(queue) &&
      queue.key_source() != operation.key_source()) {
    queue.set_key_source(operation.key_source());
    changed = true;
  }
  if (!changed) return;
  for (v1::Partition& partition : *queue.mutable_partitions()) {
    partition.set_waits(partition.state() == v1::Partition::STATE_OPEN &&
                        std::ranges::any_of(queue.partitions(), [&](const v1::Partition& older) {
                          return must_await(partition, older);
                        }));
  }
  *decision.changes.emplace_back().mutable_queue_updated() = std::move(queue);
}

}  // namespace segue
