#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <set>
#include <string>
#include <unordered_map>
#include <utility>
#include <vector>

#include "common/base/step.h"
#include "common/catalog/catalog_state.h"
#include "common/routing/exchange_router.h"
#include "common/routing/routing_budget.h"
#include "segue/v1/catalog.pb.h"

namespace segue {

/// A queue that a message is routed to.
struct Destination {
  QueueId queue;
  /// True if every path to the queue passes a delayed exchange, so that `x-delay` applies.
  bool delayed = false;
  /// True if every binding that has selected the queue is best effort, as an MQTT subscription with
  /// QoS 0 is. The queue may then drop the message.
  bool is_best_effort = false;
  /// True if only some paths pass a delayed exchange. `x-delay` then adds a second copy.
  bool is_also_delayed = false;

  // NOLINTNEXTLINE(modernize-use-nullptr): false positive on a defaulted comparison
  auto operator<=>(const Destination&) const = default;
};

/// The progress of one message through the exchanges, and then its result. Reusable.
class RouteWalk {
 public:
  /// One step of the message, from an exchange to a queue or to another exchange.
  struct Hop {
    std::string from;
    QueueId queue;         // 0 if the destination is an exchange
    std::string exchange;  // an alternate exchange need not exist
    bool is_alternate = false;
  };

  /// Makes the walk record its first `limit` hops. The default exchange has none.
  void record_hops(std::size_t limit) { max_hops_ = limit; }
  const std::vector<Hop>& hops() const { return hops_; }
  /// Returns the queues, sorted and without duplicates. Requires a finished walk.
  const std::vector<Destination>& destinations() const { return destinations_; }
  /// Returns true if the result depends only on the routing keys and the MQTT topic. Requires a
  /// finished walk.
  bool by_key_alone() const { return by_key_alone_; }
  bool unfinished() const { return generation_ != 0; }
  /// Gives up an unfinished walk, so that this object can be used for another message.
  void abandon() { generation_ = 0; }
  /// Returns the approximate memory in use.
  std::size_t memory_bytes() const {
    return destinations_.capacity() * sizeof(Destination) + visits_.size() * 64;
  }

 private:
  friend class CompiledExchanges;
  /// An exchange, and whether the path to it passes a delayed exchange.
  using Visit = std::pair<ExchangeNumber, bool>;

  void restart(std::uint64_t generation);
  /// Adds a visit, unless an earlier one makes it unnecessary.
  void visit(ExchangeNumber exchange, bool delayed);
  void remove_duplicates();

  std::uint64_t generation_ = 0;  // 0 unless the walk is unfinished
  std::vector<Visit> visits_;
  std::set<Visit> seen_;  // all visits except the first
  // The current visit, its next step, and whether one of its steps has matched a binding.
  std::size_t current_ = 0;
  std::size_t step_ = 0;
  bool matched_ = false;
  // The range of visits whose alternate exchanges are tried next, because no queue has matched.
  std::size_t alternates_begin_ = 0;
  std::size_t alternates_end_ = 0;
  std::vector<Destination> destinations_;
  std::size_t distinct_ = 0;  // the size of destinations_ after the last remove_duplicates()
  bool by_key_alone_ = true;
  std::size_t max_hops_ = 0;
  std::vector<Hop> hops_;
};

/// Routes messages through a catalog's exchanges. Compiles each exchange's bindings into a lookup
/// index on first use, and then updates that index as the catalog changes. Not thread-safe.
///
/// Every exchange on the way sees all keys of the message, and cycles are not followed. An exchange
/// with no matching binding passes the message to its alternate exchange. If the message still
/// reaches no queue, the alternates of all visited exchanges are tried.
class CompiledExchanges final : private CatalogState::Listener {
 public:
  static constexpr std::size_t kDefaultCacheBytes = 32 << 20;

  /// `state` must outlive this object. `max_cache_bytes` limits the hash rings, which are the only
  /// data that can be much larger than the bindings.
  explicit CompiledExchanges(const CatalogState& state,
                             std::size_t max_cache_bytes = kDefaultCacheBytes);
  ~CompiledExchanges() override;
  CompiledExchanges(const CompiledExchanges&) = delete;
  CompiledExchanges& operator=(const CompiledExchanges&) = delete;

  /// Routes `message` from `exchange`, which must be in the catalog. Returns kDone if `walk` holds
  /// the result, or kRetryLater if the budget ran out. Then call it again later with the same
  /// message and walk. A binding that changes in between may or may not apply.
  Step match(const v1::ExchangeDefinition& exchange, const RoutedMessage& message, RouteWalk& walk,
             RoutingBudget& budget);

  std::size_t cache_bytes() const { return cache_bytes_; }

 private:
  using Key = std::pair<std::string, std::string>;  // vhost, name

  struct Exchange {
    Key key;
    bool opened = false;
    // The routing table. Null until the exchange is first used, or if its type is unknown.
    std::unique_ptr<ExchangeRouter> router;
    // The ids of the bindings that `router` still lacks.
    std::vector<std::uint64_t> uncompiled;
    std::size_t cache_bytes = 0;
    bool delays = false;
    std::string alternate;  // name of the alternate exchange, if any
    // True if `alternate` comes from the exchange's own arguments, which override policies.
    bool own_alternate = false;
    // The Policies::generation() at which `alternate` was looked up, to detect policy changes.
    std::uint64_t policies_at = 0;
  };

  void on_change(const v1::CatalogChange& change) override;
  void on_reset() override;

  ExchangeNumber number_of(const Key& key);
  /// Returns null if the exchange was deleted.
  Exchange* find(ExchangeNumber number);
  /// Compiles until the budget runs out. Returns kDone if the routing table is complete.
  Step compile(ExchangeNumber number, Exchange& exchange, RoutingBudget& budget);
  void open(Exchange& exchange);
  void bind(ExchangeNumber number, Exchange& exchange, const v1::BindingDefinition& binding);
  /// Discards an exchange's routing table. `deleted` means that its number is not needed any more.
  void forget(const Key& key, bool deleted);
  void set_cache_bytes(ExchangeNumber number, Exchange& exchange, std::size_t bytes);
  /// Drops the largest caches, except that of `kept`, until the others are within the limit.
  void limit_caches(ExchangeNumber kept);

  /// Carries out the next step of the walk's current visit.
  void step(const RoutedMessage& message, RouteWalk& walk, RoutingBudget& budget);
  /// Records in `walk` that `exchange` has routed the message to each entry of `targets_`.
  void record_hops(const Exchange& exchange, RouteWalk& walk);
  void visit_alternate(RouteWalk::Visit from, RouteWalk& walk, RoutingBudget& budget);

  const CatalogState& state_;
  const std::size_t max_cache_bytes_;
  std::unordered_map<ExchangeNumber, Exchange> exchanges_;
  std::map<Key, ExchangeNumber> numbers_;
  std::uint64_t last_number_ = 0;
  std::unordered_map<std::uint64_t, ExchangeNumber> exchange_of_binding_;
  std::set<std::pair<std::size_t, ExchangeNumber>> caches_;  // by size
  std::size_t cache_bytes_ = 0;
  // Increases when a snapshot replaces the catalog, which restarts all unfinished walks.
  std::uint64_t generation_ = 1;
  std::vector<RouteTarget> targets_;  // reused to avoid allocations
};

}  // namespace segue
