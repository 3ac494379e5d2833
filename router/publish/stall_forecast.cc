#include "router/publish/stall_forecast.h"

#include <memory>
#include <string>

#include "common/proto_helpers/throttle.h"
#include "common/rules/queue_kind.h"

namespace segue::router {

std::optional<Stall> StallForecast::find(const Session& session, const v1::MessageHeader& header,
                                         std::uint64_t bytes, RoutingBudget& budget) {
  const std::string& vhost = session.identity().vhost;
  RouteWalk walk;
  std::shared_ptr<const Route> route;
  if (context_.catalog.route(vhost, header.exchange(), RoutedMessage::of(header), walk, budget,
                             route) == Step::kRetryLater)
    return std::nullopt;
  const std::size_t copies = route->targets.size();
  budget.spend(copies);
  if (const auto action = router_.catalog_stall(WhenStalled::kBlock, context_.time);
      action && BatchRouter::needs_current_catalog(header.exchange(), *route)) {
    return Stall{
        {*action}, make_throttle(v1::THROTTLE_CATALOG_UNAVAILABLE), BatchRouter::kNoCatalogLeader};
  }
  const auto plan_for = [this](StallCause cause) {
    return decide_stall(WhenStalled::kBlock, cause, {}, context_.timeout);
  };
  if (copies > 0 && quota_.usage().is_limited(vhost) &&
      quota_.lacks_space(vhost, copies > 1 ? copies * bytes : 0)) {
    return Stall{plan_for(StallCause::kVhostFull), make_throttle(v1::THROTTLE_VHOST_QUOTA),
                 "the virtual host has no room for the message within its max_bytes"};
  }
  const StoppedQueues& stopped = quota_.stopped();
  if (const auto queue = stopped.empty() ? std::nullopt : stopped.find(session, *route)) {
    return Stall{plan_for(quota_.cause_for(*queue)), stopped.throttle(session, *queue),
                 stopped.refusal(session, *queue).message()};
  }
  return find_in_shards(*route);
}

std::optional<Stall> StallForecast::find_in_shards(const Route& route) {
  for (const Route::Target& target : route.targets) {
    const v1::QueueDefinition* const queue = context_.catalog.state().find_queue(target.queue);
    if (queue == nullptr) continue;
    const auto stall_of = [&](ShardId shard) {
      std::optional<Stall> stall = shards_.stall_of(shard);
      if (stall && stall->plan.drops_temporary_copies && is_subscriber_queue(*queue)) stall.reset();
      return stall;
    };
    if (queue->partitions().empty()) {
      if (auto stall = stall_of(target.shard)) return stall;
    }
    for (const v1::Partition& partition : queue->partitions()) {
      if (auto stall = stall_of(ShardId(static_cast<std::uint16_t>(partition.shard()))))
        return stall;
    }
  }
  return std::nullopt;
}

}  // namespace segue::router
