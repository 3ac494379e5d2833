#pragma once

#include <cstddef>
#include <map>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "common/base/clock.h"
#include "common/catalog/catalog_state.h"
#include "common/routing/compiled_exchanges.h"
#include "node/dead_letter/dead_letter_transport.h"

namespace segue::node {

/// Routes dead letters within a budget per loop iteration. A virtual host that exhausts the budget
/// waits until the others have had their turn, and so does a source queue within its virtual host.
/// Each virtual host has at most one partly routed letter. Reactor thread only.
class DeadLetterRouter {
 public:
  /// `catalog` must outlive this object.
  DeadLetterRouter(const CatalogState& catalog, std::size_t hash_ring_bytes)
      : catalog_(catalog), exchanges_(catalog, hash_ring_bytes) {}

  /// See DeadLetterTransport. route() returns true if it has finished.
  bool may_route(std::string_view vhost, QueueId source) const;
  bool route(std::string_view vhost, QueueId source, const v1::MessageHeader& header,
             std::vector<DeadLetterTarget>& targets);
  /// Refills the budget. Call it once per loop iteration.
  void begin_iteration(TimePoint now);

 private:
  struct Vhost {
    bool had_turn = false;
    std::set<QueueId> sources_with_turn;
    RouteWalk walk;
    // The source queue and the serialized header of the letter whose walk is unfinished.
    QueueId source;
    std::string header;
    TimePoint suspended_at{};
  };

  const CatalogState& catalog_;
  CompiledExchanges exchanges_;
  RoutingBudget budget_;
  TimePoint now_{};
  std::map<std::string, Vhost, std::less<>> vhosts_;  // those with recent dead letters
};

}  // namespace segue::node
