#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <unordered_map>
#include <vector>

#include "common/base/clock.h"
#include "common/base/ids.h"
#include "common/base/loop_time.h"
#include "common/base/status.h"
#include "common/base/step.h"
#include "common/catalog/catalog_state.h"
#include "common/routing/compiled_exchanges.h"
#include "router/base/ids.h"

namespace segue::router {

/// The destination queues for one exchange and routing key, valid until the catalog changes.
struct Route {
  struct Target {
    QueueId queue;
    ShardId shard;
    // See Destination.
    bool delayed = false;
    bool is_best_effort = false;
    bool is_also_delayed = false;
    bool operator==(const Target&) const = default;
  };

  /// If not OK, messages with this route are rejected with this error.
  Status status;
  /// The destination queues, sorted by shard and then by queue. Empty if the message is unroutable.
  std::vector<Target> targets;
  /// The minimum catalog version that a node needs to serve all the target queues.
  CatalogIndex required_index;
  std::uint32_t shard_count = 0;
  std::uint32_t most_targets_per_shard = 0;
  std::uint32_t partitioned_targets = 0;  // each may need its own copy of a message

  /// Sets the two counts from `targets`.
  void count_shards();
};

/// The router's replica of the catalog, with the routing tables compiled from it. Not thread-safe.
class CatalogView final : private CatalogState::Listener {
 public:
  /// Receives notifications of catalog changes.
  class Observer {
   public:
    virtual ~Observer() = default;
    virtual void on_queue_created(const v1::QueueDefinition& queue) = 0;
    virtual void on_partitions_changed(const v1::QueueDefinition& /*queue*/) {}
    virtual void on_queue_deleted(QueueId queue) = 0;
    /// Called when the deletion of a virtual host starts or finishes.
    virtual void on_vhost_closed() = 0;
    /// Called when a node is added, changed or removed, and when complete() becomes true.
    virtual void on_members_changed() {}
    /// Called when a user or permission is created, changed or deleted. Also called when
    /// complete() becomes true.
    virtual void on_users_changed() = 0;
    /// Called when a user is deleted, or when a snapshot may hide that the user was recreated.
    virtual void on_user_deleted(const std::string& name) = 0;
    /// Called after a snapshot has replaced the entire catalog.
    virtual void on_catalog_replaced() = 0;
  };

  /// `leader_timeout` is the longest wait for the leader's catalog at startup. It counts from the
  /// first when_reached() call.
  explicit CatalogView(const LoopTime& time, Duration leader_timeout = Duration{0},
                       std::size_t hash_ring_bytes = CompiledExchanges::kDefaultCacheBytes);
  ~CatalogView() override;

  void set_observer(Observer* observer) { observer_ = observer; }

  const CatalogState& state() const { return state_; }
  CatalogIndex index() const { return state_.index(); }
  /// Returns true once the cluster's shards are known, which routing requires.
  bool ready() const { return state_.shard_count() > 0; }
  /// Returns true once the router has received the catalog from an up-to-date leader, or has
  /// caught up with a router that did. Until then, the router's copy may be missing objects,
  /// because it comes from nodes that may lag.
  bool complete() const { return complete_; }
  void set_complete();
  /// Makes complete() false. Call when the leader reports that its own catalog is outdated.
  /// when_reached() then stops waiting for the leader.
  void set_incomplete();
  /// Returns true if this replica is certain to have every change whose reply was sent before
  /// `wall_ms`, in Unix milliseconds. A later renewal of the lease can make this true.
  bool was_current_at(std::int64_t wall_ms) const { return wall_ms < lease_end_ms_; }
  /// Sets the time before which no change completes without this router (see CatalogFollower).
  void set_lease_end(std::int64_t wall_ms) { lease_end_ms_ = wall_ms; }
  /// Returns the error for a missing object: `error` itself, or CATALOG_UNAVAILABLE if the object
  /// may only be missing from an outdated replica.
  Status not_found(const Status& error) const;
  /// Returns the CATALOG_UNAVAILABLE form of not_found().
  static Status maybe_missing(std::string text);

  /// Applies all `entries`. Then runs the when_reached() callbacks whose version has been reached.
  void apply(const google::protobuf::RepeatedPtrField<v1::CatalogEntry>& entries);
  /// Replaces the entire catalog with `snapshot`.
  void replace(CatalogState snapshot);

  /// Sets `found` to the message's route, or returns kRetryLater if the budget ran out. Then call
  /// it again later with the same message and walk.
  Step route(std::string_view vhost, std::string_view exchange, const RoutedMessage& message,
             RouteWalk& walk, RoutingBudget& budget, std::shared_ptr<const Route>& found);
  /// Like CompiledExchanges::match(), which route() uses.
  Step match(const v1::ExchangeDefinition& exchange, const RoutedMessage& message, RouteWalk& walk,
             RoutingBudget& budget) {
    return compiled_.match(exchange, message, walk, budget);
  }
  /// Returns the exchange, or the error that a publish to it gets.
  Result<const v1::ExchangeDefinition*> entry_exchange(std::string_view vhost,
                                                       std::string_view name) const;
  /// Returns the route if route() has cached it, or null. A cached route applies to any properties
  /// without a dotted MQTT topic.
  std::shared_ptr<const Route> cached_route(std::string_view vhost, std::string_view exchange,
                                            std::string_view routing_key);
  /// Returns the minimum catalog version that a node needs to serve `queue` with its current
  /// settings and policies.
  CatalogIndex required_index_for(QueueId queue) const;
  /// Returns the queue's name for error messages, or "queue <id>" if it was deleted.
  std::string queue_name(QueueId queue) const;

  /// Returns the number of queues on each shard.
  const std::vector<std::uint64_t>& queues_by_shard() const { return queues_by_shard_; }

  /// Calls `callback(true)` once this replica has reached catalog version `index`, or
  /// `callback(false)` if `deadline` passes first. The callback runs exactly once, possibly inline.
  ///
  /// At startup, also waits up to `leader_timeout` for the leader to send its catalog.
  void when_reached(CatalogIndex index, TimePoint deadline, std::function<void(bool)> callback,
                    SessionId owner = {});
  /// Drops the waiting callbacks of `owner` without calling them.
  void cancel_waits(SessionId owner);
  void on_tick();

 private:
  struct Waiter {
    TimePoint deadline;
    std::function<void(bool)> callback;
    SessionId owner;
  };

  void on_change(const v1::CatalogChange& change) override;
  void on_reset() override;
  std::shared_ptr<const Route> route_to(const std::vector<Destination>& destinations);
  void count_queue(const v1::QueueDefinition& queue);
  void wake_waiters();
  bool leader_wait_over() const;

  const LoopTime& time_;
  Observer* observer_ = nullptr;
  const Duration leader_timeout_;
  std::optional<TimePoint> leader_deadline_;
  bool complete_ = false;
  std::int64_t lease_end_ms_ = 0;
  CatalogState state_;
  CompiledExchanges compiled_;
  std::unordered_map<std::string, std::shared_ptr<const Route>> routes_;
  std::string route_key_;
  std::size_t cached_targets_ = 0;
  // The most recently computed route and its queues.
  std::shared_ptr<const Route> last_route_;
  std::vector<Destination> last_destinations_;
  // The catalog version at which each queue was created or last updated. Omits queues that are
  // unchanged since the last full snapshot was loaded.
  std::unordered_map<QueueId, CatalogIndex> created_at_;
  std::unordered_map<QueueId, std::uint32_t> shard_of_queue_;
  std::vector<std::uint64_t> queues_by_shard_;
  CatalogIndex snapshot_index_;
  CatalogIndex applying_;
  CatalogIndex policies_at_;
  std::multimap<CatalogIndex, Waiter> waiters_;
};

}  // namespace segue::router
