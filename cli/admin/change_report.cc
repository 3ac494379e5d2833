#include "cli/admin/change_report.h"

#include <fmt/format.h>

#include <cstdint>

#include "cli/admin/cluster_report.h"
#include "cli/admin/move_progress.h"
#include "cli/terminal/table_output.h"
#include "common/json/objects/cluster_json.h"
#include "common/json/writer/json_output.h"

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

std::string loads_text(const v1::ClusterChangeOk& plan) {
  constexpr auto kRight = Table::Align::kRight;
  Table table({{"NODE"}, {"LOAD BEFORE", kRight}, {"LOAD AFTER", kRight}});
  for (const v1::PlannedLoad& load : plan.loads())
    table.add({load.node(), load_text(load.before()), load_text(load.after())});
  return table.text() + "\n";
}

}  // namespace

std::vector<v1::PlannedMove> moves_of(const v1::ClusterChangeOk& plan) {
  return {plan.moves().begin(), plan.moves().end()};
}

std::string change_text(const v1::ClusterChange& change, const v1::ClusterChangeOk& plan) {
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
  for (const v1::PlannedMove& move : change.move()) {
    out += fmt::format("pin shard {0} to node {1}, until `segue shard release {0}`\n", move.shard(),
                       move.target());
  }
  for (const std::uint32_t shard : change.release())
    out += fmt::format("release shard {}\n", shard);
  if (!plan.moves().empty()) out += moves_text(moves_of(plan));
  if (out.empty())
    out = change.rebalance() ? "Nothing to do for the nodes and shards.\n" : "Nothing to do.\n";
  if (plan.loads().empty()) return out;
  return out + (plan.moves().empty() ? "\n" : "") + loads_text(plan);
}

std::string change_json(const v1::ClusterChange& change, const v1::ClusterChangeOk& plan,
                        std::string_view state) {
  const std::vector<v1::PlannedMove> moves = moves_of(plan);
  JsonWriter json;
  json.begin_object().field("state", state).key("added").begin_array();
  for (const v1::NodeMember& node : change.add()) json.value(node.id());
  json.end_array();
  if (change.shard_count() > 0) json.field("shard_count", change.shard_count());
  json.array_field("draining", change.drain());
  json.array_field("removed", change.remove());
  json.array_field("cancelled_drains", change.cancel_drain());
  json.array_field("cancelled_moves", change.cancel_move());
  json.key("pinned").begin_array();
  for (const v1::PlannedMove& move : change.move()) json.value(move.shard());
  json.end_array().array_field("released", change.release());
  json.key("moves").raw(json_array(moves, planned_move_json));
  json.key("loads").raw(json_array(plan.loads(), planned_load_json));
  json.field("bytes", bytes_to_move(moves)).field("estimated_seconds", estimate_seconds(moves));
  return json.end_object().take() + "\n";
}

}  // namespace segue::cli
