#include "cli/admin/change_report.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstdint>
#include <map>

#include "cli/admin/move_progress.h"
#include "cli/terminal/table_output.h"
#include "common/json/objects/cluster_json.h"
#include "common/json/writer/json_output.h"
#include "common/monitoring/cluster_health.h"

namespace segue::cli {

namespace {

std::uint64_t bytes_to_move(const std::vector<v1::PlannedMove>& moves) {
  std::uint64_t bytes = 0;
  for (const v1::PlannedMove& move : moves) bytes += move.bytes();
  return bytes;
}

std::string moves_text(const std::vector<v1::PlannedMove>& moves) {
  Table table({{"SHARD", Table::Align::kRight}, {"FROM"}, {"TO"}, {"SIZE", Table::Align::kRight}});
  for (const v1::PlannedMove& move : moves) {
    table.add(
        {std::to_string(move.shard()), move.source(), move.target(), human_bytes(move.bytes())});
  }
  const std::uint64_t seconds = estimate_seconds(moves).value_or(0);
  return fmt::format(
      "move {}, {}{}\n\n{}\n", counted(moves.size(), "shard"), human_bytes(bytes_to_move(moves)),
      seconds > 0 ? ", in about " + human_duration(seconds * 1000) : "", table.text());
}

}  // namespace

std::string change_text(const v1::ClusterChange& change,
                        const std::vector<v1::PlannedMove>& moves) {
  std::string out;
  for (const v1::NodeMember& node : change.add())
    out += fmt::format("add node {} at {}\n", node.id(), node.endpoint());
  if (change.shard_count() > 0)
    out += fmt::format("raise the number of shards to {}\n", change.shard_count());
  for (const std::string& id : change.cancel_drain())
    out += fmt::format("stop draining node {}\n", printable(id));
  for (const std::string& id : change.drain()) out += fmt::format("drain node {}\n", printable(id));
  for (const std::string& id : change.remove())
    out += fmt::format("remove node {}\n", printable(id));
  for (const std::uint32_t shard : change.cancel_move())
    out += fmt::format("cancel the move of shard {}\n", shard);
  if (!moves.empty()) out += moves_text(moves);
  if (!out.empty()) return out;
  return change.rebalance() ? "Nothing to do for the nodes and shards.\n" : "Nothing to do.\n";
}

std::vector<std::string> underfilled_nodes(const v1::ClusterStatusOk& cluster,
                                           const v1::ClusterChange& change,
                                           const std::vector<v1::PlannedMove>& moves) {
  // The moves do not show where new shards go.
  if (!change.rebalance() || change.shard_count() > 0) return {};
  std::map<std::string, std::int64_t> counts;
  for (const v1::NodeDescription& node : cluster.nodes()) {
    if (!node.draining() || std::ranges::count(change.cancel_drain(), node.id()) > 0)
      counts[node.id()] = node.shards();
  }
  for (const v1::ShardDescription& shard : cluster.shards()) {
    // Plans count homes, whereas nodes count the shards that they lead.
    if (counts.contains(shard.node())) --counts[shard.node()];
    if (counts.contains(home_of(shard))) ++counts[home_of(shard)];
  }
  for (const std::string& id : change.drain()) counts.erase(id);
  for (const v1::PlannedMove& move : moves) {
    if (counts.contains(move.source())) --counts[move.source()];
    ++counts[move.target()];
  }
  std::int64_t most = 0;
  for (const auto& [id, count] : counts) most = std::max(most, count);
  std::vector<std::string> nodes;
  for (const auto& [id, count] : counts) {
    if (count + 1 < most) nodes.push_back(id);
  }
  return nodes;
}

std::string change_json(const v1::ClusterChange& change, const std::vector<v1::PlannedMove>& moves,
                        std::string_view state) {
  JsonWriter json;
  json.begin_object().field("state", state).key("added").begin_array();
  for (const v1::NodeMember& node : change.add()) json.value(node.id());
  json.end_array();
  if (change.shard_count() > 0) json.field("shard_count", change.shard_count());
  json.array_field("draining", change.drain());
  json.array_field("removed", change.remove());
  json.array_field("cancelled_drains", change.cancel_drain());
  json.array_field("cancelled_moves", change.cancel_move());
  json.key("moves").raw(json_array(moves, planned_move_json));
  json.field("bytes", bytes_to_move(moves)).field("estimated_seconds", estimate_seconds(moves));
  return json.end_object().take() + "\n";
}

}  // namespace segue::cli
