#include "router/publish/publish_dependence.h"

#include <algorithm>
#include <memory>
#include <optional>
#include <ranges>
#include <string>

#include "common/names/reply_queue.h"
#include "router/publish/plain_header.h"

namespace segue::router {

bool PublishDependence::exists(const Session& session, const OperationScope& scope,
                               const Selection& selects, RoutingBudget& budget) const {
  std::string_view previous;
  const auto is_needed = [&](const IncomingBatch& incoming) {
    return on_unrouted(incoming, scope, selects, previous, budget);
  };
  if (queues_.any_batch(session.id(), is_needed)) return true;
  const v1::QueueDefinition* const queue =
      catalog_.state().find_queue(session.identity().vhost, scope.queue);
  return queue != nullptr && on_routed(session, *queue, selects, budget);
}

bool PublishDependence::on_routed(const Session& session, const v1::QueueDefinition& queue,
                                  const Selection& selects, RoutingBudget& budget) const {
  constexpr std::uint64_t kPendingPublishWork = 5;
  // A resize can send these messages to other partitions, so their present shards do not matter.
  if (partitions_.has_unanswered(session.id(), QueueId(queue.id()))) return true;
  const auto is_needed = [&](const PendingPublish& publish) {
    budget.spend(kPendingPublishWork);
    if (publish.ledger != session.ledger()) return false;
    const auto& targets = publish.wire.targets();
    const auto target = std::ranges::find(targets, queue.id(), &v1::QueueTarget::queue_id);
    if (target == targets.end()) return false;
    const auto is_selected = [&](std::uint32_t message) { return selects(publish.seq(message)); };
    if (!target->messages().empty()) return std::ranges::any_of(target->messages(), is_selected);
    return std::ranges::any_of(std::views::iota(std::uint32_t{0}, publish.count), is_selected);
  };
  return partitions_.shards().any_pending(ShardId(static_cast<std::uint16_t>(queue.shard())),
                                          is_needed);
}

bool PublishDependence::on_unrouted(const IncomingBatch& incoming, const OperationScope& scope,
                                    const Selection& selects, std::string_view& previous,
                                    RoutingBudget& budget) const {
  const ReceivedBatch& received = incoming.received;
  if (!has_current_catalog(incoming)) previous = {};
  for (std::uint32_t i = 0; i < received.batch->count(); ++i) {
    if (!received.includes(i) || !selects(received.first_seq + i)) continue;
    const std::string_view bytes = received.batch->header(i);
    budget.spend(bytes.size() / 4);
    if (budget.exhausted()) return true;
    if (!previous.empty() && have_same_path(incoming.session.identity().vhost, previous, bytes))
      continue;
    previous = bytes;
    budget.spend(RoutingBudget::header_work(bytes.size()));
    v1::MessageHeader header;
    if (!header.ParseFromArray(bytes.data(), static_cast<int>(bytes.size())) ||
        on_path(incoming, header, scope, budget))
      return true;
  }
  return incoming.rest != nullptr && on_unrouted(*incoming.rest, scope, selects, previous, budget);
}

bool PublishDependence::has_current_catalog(const IncomingBatch& incoming) const {
  return catalog_.complete() && catalog_.was_current_at(incoming.received.time.wall_ms);
}

bool PublishDependence::have_same_path(std::string_view vhost, std::string_view one,
                                       std::string_view other) const {
  if (one == other) return true;
  const std::optional<RoutingFields> fields = scan_plain_header(one);
  if (!fields || fields != scan_plain_header(other)) return false;
  // Only the routes that depend on nothing but the routing key are cached.
  return fields->exchange.empty() ||
         catalog_.cached_route(vhost, fields->exchange, fields->routing_key) != nullptr;
}

bool PublishDependence::on_path(const IncomingBatch& incoming, const v1::MessageHeader& header,
                                const OperationScope& scope, RoutingBudget& budget) const {
  // These messages name their queues, which a declare may be about to create.
  const auto names_queue = [&](std::string_view key) {
    return !key.empty() && addressed_queue(key) == scope.queue;
  };
  if (!header.direct_queue().empty()) return names_queue(header.direct_queue());
  if (header.exchange().empty()) {
    return names_queue(header.routing_key()) ||
           std::ranges::any_of(header.extra_routing_keys(), names_queue);
  }

  // An outdated catalog may lack a binding to any queue.
  if (!has_current_catalog(incoming)) return true;
  const std::string& vhost = incoming.session.identity().vhost;
  const CatalogState& state = catalog_.state();
  const auto is_changed = [&](const std::string& name) {
    const v1::ExchangeDefinition* const exchange = state.find_exchange(vhost, name);
    return name == scope.exchange ||
           (scope.may_unbind && exchange != nullptr && exchange->auto_delete());
  };
  const v1::ExchangeDefinition* const entry = state.find_exchange(vhost, header.exchange());
  if (entry == nullptr || is_changed(entry->name())) return true;
  RouteWalk walk;
  walk.record_hops(SIZE_MAX);
  const RoutedMessage message = RoutedMessage::of(header);
  if (catalog_.match(*entry, message, walk, budget) == Step::kRetryLater) return true;
  // A change of the catalog empties the cache of routes, which have_same_path() needs.
  RouteWalk uncached;
  std::shared_ptr<const Route> route;
  if (catalog_.route(vhost, entry->name(), message, uncached, budget, route) == Step::kRetryLater)
    return true;
  budget.spend(RoutingBudget::header_work(0) * walk.hops().size());
  const v1::QueueDefinition* const queue = state.find_queue(vhost, scope.queue);
  return std::ranges::any_of(walk.hops(), [&](const RouteWalk::Hop& hop) {
    if (!hop.exchange.empty()) return is_changed(hop.exchange);
    return queue != nullptr && hop.queue == QueueId(queue->id());
  });
}

}  // namespace segue::router
