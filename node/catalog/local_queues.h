#pragma once

#include <deque>
#include <functional>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <unordered_map>
#include <vector>

#include "common/base/clock.h"
#include "common/base/ids.h"
#include "common/base/step.h"
#include "common/catalog/catalog_state.h"
#include "common/process/logging.h"
#include "node/queues/policy_source.h"

namespace segue::node {

/// Adds and removes the queues of the serving shards as the catalog changes, merging policies into
/// their arguments. Does no I/O. Reactor thread only.
///
/// Matching names against policies has a time budget per loop iteration, and the rest waits for
/// step(). The results are cached for all queues of the cluster, so that a failover needs no
/// matching. A queue is normally matched before it is used. If that would keep others waiting, it
/// runs with its earlier policies, or with before_policies(), until step() reaches it.
class LocalQueues final : public CatalogState::Listener, public PolicySource {
 public:
  struct Parts {
    /// Adds or updates a queue. The definition's arguments include the values set by policies.
    std::function<void(const v1::QueueDefinition&)> add;
    std::function<void(QueueId)> remove;
    /// Returns true if the node has state of the queue. Adding such a queue cannot be postponed.
    std::function<bool(QueueId)> has_state;
    const Clock& clock;
    Logger& log;
    /// Returns QueueDescription.resize_refusal.
    std::function<std::string(QueueId)> resize_refusal = [](QueueId) { return std::string(); };
    /// Reports a new or changed virtual host.
    std::function<void(const v1::VhostDefinition&)> set_vhost = [](const v1::VhostDefinition&) {};
  };

  /// Listens to `state`, which must outlive this object.
  LocalQueues(CatalogState& state, Parts parts);
  ~LocalQueues() override;
  LocalQueues(const LocalQueues&) = delete;
  LocalQueues& operator=(const LocalQueues&) = delete;

  void on_change(const v1::CatalogChange& change) override;
  /// Removes queues that no longer exist and re-adds the others, which may have changed.
  void on_reset() override;

  void add_shard(ShardId shard) override;
  void remove_shard(ShardId shard) override;
  bool has_stale_queues() const override { return !pending_.empty(); }
  void catch_up(QueueId queue) override;
  /// Applies the current policies to the queue, as catch_up() does. Returns kRetryLater if this
  /// loop iteration has no time left for matching policies. Then call it again in the next one.
  Step try_catch_up(QueueId queue);
  /// Applies the current policies to the served streams, or suspends their retention until step()
  /// does. Call before retention begins, because the node may have missed policies while down.
  void update_streams();
  void describe(QueueId queue, v1::QueueDescription& to) const override;
  std::string_view vhost_of(QueueId queue) const override {
    const v1::QueueDefinition* const found = state_.find_queue(queue);
    return found == nullptr ? std::string_view() : found->vhost();
  }
  /// Renews the budget and applies policies to a few more queues, taking turns among the virtual
  /// hosts. Call once per loop iteration.
  void step();
  /// Returns the ids of up to `limit` queues above `after`, in ascending order.
  std::vector<QueueId> list(QueueId after, std::size_t limit) const;

 private:
  /// The queues of one virtual host whose policies may be out of date.
  struct Pending {
    std::deque<QueueId> queues;
    bool then_all = false;  // all of its queues follow
    Duration delay{0};      // how long its expensive matches have kept requests waiting
  };

  /// Updates the queue's entry in `matches_`. Returns kRetryLater if `spent_` reaches `budget`
  /// first.
  Step match(const v1::QueueDefinition& queue, Duration budget);
  const Policies::Matches& matches_of(QueueId queue) const;
  /// Like match(), but also passes any new settings of a served queue to Parts::add.
  Step refresh(QueueId queue, Duration budget);
  /// Makes a queue ready for use. Returns kRetryLater if `spent_` reaches `budget` first.
  Step prepare(QueueId queue, Duration budget);
  /// Adds or updates a queue of a serving shard.
  void add(const v1::QueueDefinition& queue);
  void define(const v1::QueueDefinition& queue);
  /// Returns a copy of `queue`. A partition gets the arguments of the queue that it belongs to.
  v1::QueueDefinition with_arguments(const v1::QueueDefinition& queue) const;
  void index_queues();

  CatalogState& state_;
  Parts parts_;
  std::set<ShardId> shards_;
  /// The queues of the entire cluster, so that a shard can start serving without a catalog scan.
  /// Also lists `deleted_` queues that no longer exist.
  std::map<ShardId, std::vector<QueueId>> by_shard_;
  std::size_t deleted_ = 0;
  /// The queues of the serving shards, each with the identity_of() its last policy settings, or
  /// nullopt if it has not been added with its policies yet.
  std::map<QueueId, std::optional<std::uint64_t>> queues_;
  /// The last finished search and any paused one, for queues whose virtual host has policies.
  std::unordered_map<QueueId, Policies::Matches> matches_;
  std::map<QueueId, Policies::Matches> paused_;
  std::map<std::string, Pending> pending_;  // by virtual host
  std::string last_vhost_;
  Duration spent_{0};  // on matching since the last step() began
};

}  // namespace segue::node
