#include "common/monitoring/balance_advice.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstdint>
#include <vector>

#include "common/base/utf8.h"
#include "common/catalog/partitions.h"
#include "common/rules/balance_rules.h"
#include "common/rules/move_planner.h"
#include "common/rules/placement_model.h"
#include "common/rules/queue_arguments.h"
#include "common/text/number_format.h"

namespace segue {
namespace {

using NodeNumber = PlacementModel::NodeNumber;

constexpr const char* kCommand = "`segue rebalance --apply`";

/// Returns the sentence that follows a problem which automatic moves can fix.
std::string remedy(const AdviceContext& context, const char* purpose) {
  const std::string command = fmt::format("Run {} to {}", kCommand, purpose);
  if (!context.balances_automatically) return command + ".";
  const std::string wait = reason_to_wait(context.state, context.operation, context.refusing);
  if (!wait.empty()) return fmt::format("Automatic moves wait, because {}. {} now.", wait, command);
  return fmt::format("If that lasts, the cluster moves shards by itself. {} now.", command);
}

/// Returns what to do about the busiest queue of `shard`.
std::string queue_remedy(const AdviceContext& context, const v1::NodeLoad::Shard& shard) {
  const v1::QueueDefinition* queue = context.state.find_queue(QueueId(shard.busiest_queue()));
  if (queue != nullptr) queue = context.state.find_queue(QueueId(public_id(*queue)));
  if (queue == nullptr || !context.may_see(*queue))
    return "Spread its busiest queues over more partitions with x-partitions.";
  return fmt::format("Queue {} in virtual host {} has {} of that shard's messages. {}",
                     in_quotes(queue->name()), in_quotes(queue->vhost()),
                     percent_text(shard.busiest_queue_share()),
                     is_stream(*queue) ? "A stream has no partitions, so use several streams."
                                       : "Spread it over more partitions with x-partitions.");
}

/// Explains why no move relieves `busy`.
std::string obstacle(const AdviceContext& context, PlacementModel model, NodeNumber busy) {
  const PlacementModel::Node node = model.nodes()[busy];
  for (const std::uint32_t shard : node.shards) model.set_pinned(shard, false);
  if (MovePlanner(model, {.may_exchange = true, .stops_early = true}).relieve(busy))
    return "Its shards could only move if you released their pins with `segue shard release`.";
  const v1::NodeLoad& report = context.operation.reports().at(node.id).load();
  const auto& shards = report.shards();
  if (shards.empty()) return "No move helps, because its messages do not cause that load.";
  const auto busiest = std::ranges::max_element(shards, {}, &v1::NodeLoad::Shard::recent_work);
  const std::string cause =
      fmt::format("No move helps. Its busiest shard is {}, which keeps it {} busy",
                  busiest->shard(), percent_text(busiest->recent_work() * report.recent_cost()));
  if (!busiest->leads())
    return cause + " as a follower. Spread that shard's busiest queues with x-partitions.";
  return fmt::format("{}. {}", cause, queue_remedy(context, *busiest));
}

std::string load_advice(const AdviceContext& context, const PlacementModel& model) {
  const double mean = model.mean_load();
  const NodeNumber busiest = std::ranges::max(
      model.receivers(), {}, [&](NodeNumber node) { return model.nodes()[node].load; });
  const PlacementModel::Node& node = model.nodes()[busiest];
  if (!model.loads().is_complete() || !is_overloaded(node.load, mean)) return {};
  PlacementModel planned = model;
  const bool can_move =
      MovePlanner(planned, {.may_exchange = true, .stops_early = true}).relieve(busiest);
  return fmt::format("Node {} is {} busy, and the mean is {}. {}", node.id,
                     percent_text(model.loads().measured(busiest)),
                     percent_text(model.loads().measured_mean()),
                     can_move ? remedy(context, "relieve it") : obstacle(context, model, busiest));
}

std::string space_advice(PlacementModel model) {
  MovePlanner planner(model, {.stops_early = true});
  for (const NodeNumber number : model.receivers()) {
    if (!planner.is_nearly_full(number)) continue;
    const PlacementModel::Node& node = model.nodes()[number];
    const double share = static_cast<double>(node.bytes) / static_cast<double>(node.capacity);
    planner.free_space(number);
    if (planner.moves().empty()) continue;
    return fmt::format(
        "The shards of node {} use {} of its disk space. Run {} to move some of them.", node.id,
        percent_text(share), kCommand);
  }
  return {};
}

std::string added_node_advice(const AdviceContext& context, const PlacementModel& model) {
  PlacementModel planned = model;
  MovePlanner planner(planned, {.stops_early = true});
  planner.fill(added_nodes(model));
  if (planner.moves().empty()) return {};
  const PlacementModel::Node& node = model.nodes()[planner.moves().front().target];
  return fmt::format("Node {} has only {} of {}. {}", node.id, node.shards.size(),
                     counted(model.shards().size(), "shard"), remedy(context, "fill it"));
}

}  // namespace

std::string balance_advice(const AdviceContext& context) {
  const CatalogState& state = context.state;
  if (std::ranges::any_of(state.placements(), &v1::ShardPlacement::has_move) ||
      !are_all_up(state.members(), context.operation)) {
    return {};
  }
  const PlacementModel model(state, state.members(), state.placements(), context.operation,
                             context.refusing, ShardLoads::Span::kRecent);
  if (model.receivers().size() < 2) return {};
  std::string advice = space_advice(model);
  if (advice.empty()) advice = added_node_advice(context, model);
  return advice.empty() ? load_advice(context, model) : advice;
}

}  // namespace segue
