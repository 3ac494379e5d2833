#include "cli/admin/top_report.h"

#include <fmt/format.h>

#include <algorithm>
#include <cmath>
#include <tuple>

#include "cli/admin/cluster_report.h"
#include "cli/terminal/table_output.h"
#include "common/json/objects/object_json.h"
#include "common/text/time_text.h"

namespace segue::cli {

namespace {

double top_rank(const v1::QueueDescription& queue, const std::string& order) {
  if (order == "ready") return static_cast<double>(queue.ready());
  if (order == "unacked") return static_cast<double>(queue.unacked());
  if (order == "age") return static_cast<double>(queue.head_age_ms());
  return queue.traffic().publish_rate() + queue.traffic().deliver_rate();
}

std::string rate_cell(double rate) {
  if (rate > 0 && rate < 10) return fmt::format("{:.1f}", rate);
  return grouped(static_cast<std::uint64_t>(std::llround(rate)));
}

/// Returns a table that has `columns` after those that nodes and queues share.
Table flow_table(const char* first, const std::vector<Table::Column>& columns) {
  std::vector<Table::Column> all{{first}};
  for (const char* title : {"PUB/S", "DELIV/S", "ACK/S", "READY", "UNACKED", "CONSUMERS"}) {
    all.push_back({title, Table::Align::kRight});
  }
  all.insert(all.end(), columns.begin(), columns.end());
  return Table(std::move(all));
}

/// Returns the cells of flow_table() for a node or a queue. The figures are "?" unless `known`.
template <typename Source>
std::vector<std::string> flow_row(const std::string& node, const Source& source, bool known,
                                  const std::string& figure, const std::string& last) {
  if (!known) return {node, "?", "?", "?", "?", "?", "?", "?", last};
  return {node,
          rate_cell(source.traffic().publish_rate()),
          rate_cell(source.traffic().deliver_rate()),
          rate_cell(source.traffic().ack_rate()),
          grouped(source.ready()),
          grouped(source.unacked()),
          grouped(source.consumers()),
          figure,
          last};
}

}  // namespace

std::vector<std::string> top_orders() {
  return {"rate", "ready", "unacked", "age"};
}

void keep_top_queues(std::vector<v1::QueueDescription>& queues, const std::string& order,
                     std::size_t limit) {
  const auto end = queues.begin() + static_cast<std::ptrdiff_t>(std::min(limit, queues.size()));
  std::partial_sort(queues.begin(), end, queues.end(), [&](const auto& a, const auto& b) {
    return std::forward_as_tuple(top_rank(b, order), b.ready() + b.unacked(), a.name()) <
           std::forward_as_tuple(top_rank(a, order), a.ready() + a.unacked(), b.name());
  });
  queues.erase(end, queues.end());
}

std::string top_text(const TopSnapshot& snapshot) {
  Table nodes = flow_table("NODE", {{"MEMORY", Table::Align::kRight}, {"STATE"}});
  for (const v1::NodeDescription& node : snapshot.cluster.nodes()) {
    std::string state = node.blocked_reason().empty() ? "up" : "BLOCKED: " + node.blocked_reason();
    if (!node.connected()) state = "DOWN";
    nodes.add(flow_row(node.id(), node, node.connected(), human_bytes(node.memory_bytes()), state));
  }
  // The name comes last, so that a long name cannot push the figures off the screen.
  Table queues = flow_table("NODE", {{"AGE", Table::Align::kRight}, {"QUEUE"}});
  for (const v1::QueueDescription& queue : snapshot.queues) {
    const std::string age = queue.ready() == 0 ? "-" : human_duration(queue.head_age_ms());
    queues.add(flow_row(queue.node(), queue, queue.available(), age, queue.name()));
  }
  std::string time;
  append_time(time, snapshot.time.time_since_epoch().count());
  return fmt::format("cluster {}, {}, showing {} of {}\n\n{}\n{}",
                     printable(snapshot.cluster.cluster()), time, grouped(snapshot.queues.size()),
                     counted(snapshot.queue_count, "queue"), nodes.text(), queues.text());
}

std::string top_json(const TopSnapshot& snapshot) {
  JsonWriter json;
  json.begin_object().field("cluster_name", snapshot.cluster.cluster());
  json.field("time", std::int64_t{snapshot.time.time_since_epoch().count()});
  json.field("queue_count", std::uint64_t{snapshot.queue_count});
  const auto describe = [](const v1::QueueDescription& queue) { return queue_json(queue); };
  json.key("nodes").raw(nodes_json(snapshot.cluster));
  return json.key("queues").raw(json_array(snapshot.queues, describe)).end_object().take() + "\n";
}

}  // namespace segue::cli
