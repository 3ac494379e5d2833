#include "client/cli/admin/change_report.h"

#include <fmt/core.h>

#include <algorithm>
#include <cstdint>
#include <map>

#include "client/cli/admin/move_progress.h"
#include "client/cli/terminal/table_output.h"
#include "common/text/json_output.h"

namespace segue::cli {

namespace {

std::uint64_t bytes_to_move(const std::vector<client::PlannedMove>& moves) {
  std::uint64_t bytes = 0;
  for (const client::PlannedMove& move : moves) bytes += move.bytes;
  return bytes;
}

std::string moves_text(const std::vector<client::PlannedMove>& moves) {
  Table table({{"SHARD", Table::Align::kRight}, {"FROM"}, {"TO"}, {"SIZE", Table::Align::kRight}});
  for (const client::PlannedMove& move : moves) {
    table.add({std::to_string(move.shard), move.source, move.target, human_bytes(move.bytes)});
  }
  const std::uint64_t seconds = estimate_seconds(moves).value_or(0);
  return fmt::format(
      "move {}, {}{}\n\n{}\n", counted(moves.size(), "shard"), human_bytes(bytes_to_move(moves)),
      seconds > 0 ? ", in about " + human_duration(seconds * 1000) : "", table.text());
}

template <typename T>
void write_id_list(JsonWriter& json, std::string_view key, const std::vector<T>& ids) {
  json.key(key).begin_array();
  for (const T& id : ids) json.value(id);
  json.end_array();
}

}  // namespace

std::string change_text(const client::ClusterChange& change,
                        const std::vector<client::PlannedMove>& moves) {
  std::string out;
  for (const auto& [id, endpoint] : change.add)
    out += fmt::format("add node {} at {}\n", printable(id), printable(endpoint));
  for (const std::string& id : change.cancel_drain)
    out += fmt::format("stop draining node {}\n", printable(id));
  for (const std::string& id : change.drain) out += fmt::format("drain node {}\n", printable(id));
  for (const std::string& id : change.remove) out += fmt::format("remove node {}\n", printable(id));
  for (const std::uint32_t shard : change.cancel_move)
    out += fmt::format("cancel the move of shard {}\n", shard);
  if (!moves.empty()) out += moves_text(moves);
  return out.empty() ? "Nothing to do.\n" : out;
}

std::vector<std::string> underfilled_nodes(const client::ClusterDescription& cluster,
                                           const client::ClusterChange& change,
                                           const std::vector<client::PlannedMove>& moves) {
  if (!change.rebalance) return {};
  std::map<std::string, std::int64_t> counts;
  for (const client::NodeDescription& node : cluster.nodes) {
    if (!node.draining || std::ranges::count(change.cancel_drain, node.id) > 0)
      counts[node.id] = node.shards;
  }
  for (const client::ShardDescription& shard : cluster.shards) {
    // Plans count homes, whereas nodes count the shards that they lead.
    if (counts.contains(shard.node)) --counts[shard.node];
    if (counts.contains(shard.home())) ++counts[shard.home()];
  }
  for (const std::string& id : change.drain) counts.erase(id);
  for (const client::PlannedMove& move : moves) {
    if (counts.contains(move.source)) --counts[move.source];
    ++counts[move.target];
  }
  std::int64_t most = 0;
  for (const auto& [id, count] : counts) most = std::max(most, count);
  std::vector<std::string> nodes;
  for (const auto& [id, count] : counts) {
    if (count + 1 < most) nodes.push_back(id);
  }
  return nodes;
}

std::string change_json(const client::ClusterChange& change,
                        const std::vector<client::PlannedMove>& moves, std::string_view state) {
  JsonWriter json;
  json.begin_object().field("state", state).key("added").begin_array();
  for (const auto& [id, endpoint] : change.add) json.value(id);
  json.end_array();
  write_id_list(json, "draining", change.drain);
  write_id_list(json, "removed", change.remove);
  write_id_list(json, "cancelled_drains", change.cancel_drain);
  write_id_list(json, "cancelled_moves", change.cancel_move);
  json.key("moves").begin_array();
  for (const client::PlannedMove& move : moves) {
    json.begin_object().field("shard", move.shard).field("source", move.source);
    json.field("target", move.target).field("bytes", move.bytes);
    json.field("bytes_per_second", move.bytes_per_second).end_object();
  }
  json.end_array().field("bytes", bytes_to_move(moves)).key("estimated_seconds");
  if (const auto seconds = estimate_seconds(moves)) {
    json.value(*seconds);
  } else {
    json.null();
  }
  return json.end_object().take() + "\n";
}

}  // namespace segue::cli
