#pragma once

#include <cstdint>
#include <deque>
#include <map>
#include <memory>
#include <string>
#include <string_view>
#include <unordered_map>
#include <utility>
#include <vector>

#include "common/catalog/catalog_state.h"
#include "common/routing/exchange_router.h"
#include "segue/v1/catalog.pb.h"

namespace segue {

/// Routes messages through a catalog's exchanges. Compiles each exchange's bindings into a lookup
/// index on first use, and then updates that index incrementally. Not thread-safe.
///
/// A message visits each exchange at most once, even if bindings form a cycle. An exchange with no
/// matching binding passes it to its alternate exchange. If the message still reaches no queue, the
/// alternates of all visited exchanges are tried.
class CompiledExchanges {
 public:
  /// `state` must outlive this object.
  explicit CompiledExchanges(const CatalogState& state) : state_(state) {}

  /// Sets `queues` to the message's destinations, sorted and without duplicates. Requires an
  /// exchange from the catalog. Returns true if the result depends only on the routing key.
  bool match(const v1::ExchangeDefinition& exchange, const RoutedMessage& message,
             std::vector<QueueId>& queues);

  /// Updates the exchanges' routing tables. Call it after applying `change` to the catalog.
  void on_change(const v1::CatalogChange& change);
  /// Discards all routing tables. Call it after a snapshot has replaced the catalog.
  void clear();

 private:
  using Key = std::pair<std::string, std::string>;  // vhost, name

  struct Exchange {
    Key key;
    bool compiled = false;
    // The routing table. Null until the exchange is first used, or if its type is unknown.
    std::unique_ptr<ExchangeRouter> router;
    std::string alternate;  // name of the alternate exchange, if any
    // True if `alternate` comes from the exchange's own arguments, which override policies.
    bool own_alternate = false;
    // The Policies::generation() at which `alternate` was looked up, to detect policy changes.
    std::uint64_t policies_at = 0;
    // Identifies the last match() call that visited this exchange, so that no call visits it twice.
    std::uint64_t visited_at = 0;
  };

  ExchangeNumber number_of(const Key& key);
  void compile(Exchange& exchange);
  void refresh_alternate(Exchange& exchange);
  void bind(Exchange& exchange, const v1::BindingDefinition& binding);
  /// Discards an exchange's routing table. `gone` means that the exchange was deleted, so its slot
  /// in exchanges_ can be reused.
  void forget(const Key& key, bool gone);

  void visit(ExchangeNumber number);
  void visit_alternate(ExchangeNumber number);
  /// Routes the message through the exchanges in the work list walked_, starting at index `from`.
  /// Appends matching queues to `queues`, and newly reached exchanges to the work list.
  void follow(std::size_t from, const RoutedMessage& message, std::vector<QueueId>& queues);

  const CatalogState& state_;
  std::deque<Exchange> exchanges_;
  std::vector<ExchangeNumber> free_;
  std::map<Key, ExchangeNumber> numbers_;
  std::unordered_map<std::uint64_t, ExchangeNumber> exchange_of_binding_;
  // State of the current match() call.
  std::uint64_t walk_ = 0;
  std::vector<ExchangeNumber> walked_;
  bool by_key_alone_ = true;
  std::vector<RouteTarget> targets_;
};

}  // namespace segue
