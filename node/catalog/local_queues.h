#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <set>
#include <string>
#include <vector>

#include "common/base/ids.h"
#include "common/catalog/catalog_state.h"
#include "node/queue/policy_source.h"

namespace segue::node {

/// Adds and removes the queues of the serving shards as the catalog changes, merging policies into
/// their arguments. A policy change is applied to a few queues per loop iteration, so that
/// thousands of queues cannot stall the reactor. Does no I/O. Reactor thread only.
class LocalQueues final : public CatalogState::Listener, public PolicySource {
 public:
  /// Adds or updates a queue. The definition's arguments include the values set by policies.
  using Add = std::function<void(const v1::QueueDefinition&)>;
  using Remove = std::function<void(QueueId)>;

  /// Listens to `state`, which must outlive this object.
  LocalQueues(CatalogState& state, Add add, Remove remove);
  ~LocalQueues() override;
  LocalQueues(const LocalQueues&) = delete;
  LocalQueues& operator=(const LocalQueues&) = delete;

  void on_change(const v1::CatalogChange& change) override;
  /// Removes queues that no longer exist and re-adds the others, which may have changed.
  void on_reset() override;

  void add_shard(ShardId shard) override;
  void remove_shard(ShardId shard) override;
  bool has_stale_queues() const override { return remaining_ > 0; }
  void catch_up(QueueId queue) override;
  void describe(QueueId queue, v1::QueueDescription& to) const override;
  /// Continues applying a policy change, a few queues at a time. Call once per loop iteration.
  void step();
  /// Returns the ids of up to `limit` queues above `after`, in ascending order.
  std::vector<QueueId> list(QueueId after, std::size_t limit) const;

 private:
  CatalogState& state_;
  Add add_;
  Remove remove_;
  struct PolicyState {
    /// The value of Policies::generation() when this queue was last checked for policy changes.
    std::uint64_t generation = 0;
    /// A fingerprint of the settings that policies gave this queue. Used to skip the update when a
    /// policy change does not affect the queue.
    std::string fingerprint;
  };

  void add(const v1::QueueDefinition& queue, PolicyState& entry);
  void apply_policies(QueueId queue, PolicyState& entry);

  void index_queues();

  std::set<ShardId> shards_;
  /// The queues of the entire cluster, so that a shard can start serving without a catalog scan.
  /// Also lists `deleted_` queues that no longer exist.
  std::map<ShardId, std::vector<QueueId>> by_shard_;
  std::size_t deleted_ = 0;
  std::map<QueueId, PolicyState> queues_;
  // Progress of applying a policy change: the next queue to update, and how many remain.
  QueueId next_{0};
  std::size_t remaining_ = 0;
};

}  // namespace segue::node
