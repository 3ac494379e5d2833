#include "cli/admin/cluster_report.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <cstdlib>
#include <functional>
#include <map>
#include <optional>
#include <set>
#include <string_view>
#include <utility>

#include "cli/terminal/table_output.h"
#include "common/catalog/replica_sets.h"
#include "common/json/objects/cluster_json.h"
#include "common/json/writer/json_output.h"
#include "common/monitoring/blocked_connections.h"
#include "common/monitoring/cluster_health.h"
#include "common/proto_helpers/throttle.h"
#include "common/text/shell_words.h"

namespace segue::cli {

namespace {

std::string node_cell(const std::string& text) {
  return text.empty() ? "-" : text;
}

bool lacks_copy(const v1::ShardDescription& shard, const std::string& node) {
  const auto report = std::ranges::find(shard.replicas(), node, &v1::ReplicaReport::node);
  return report != shard.replicas().end() && report->role() == v1::ReplicaReport::ROLE_NONE;
}

/// Returns the part of the status heading that counts replicas. Routers do not know the settings.
std::string replica_counts(const v1::ClusterStatusOk& cluster) {
  std::set<std::size_t> counts;
  for (const v1::ShardDescription& shard : cluster.shards()) {
    const v1::ReplicaSet& set = newest_replica_set(shard);
    if (set.version() > 0) counts.insert(set.factor());
  }
  if (counts.empty()) return {};
  std::string most = counted(*counts.rbegin(), "replica") + " per shard\n";
  if (counts.size() == 1) return most;
  return fmt::format(
      "{} to {}If this difference lasts, the nodes' replication settings may disagree.\n",
      *counts.begin(), most);
}

std::string entry_count(std::uint64_t count) {
  return grouped(count) + (count == 1 ? " entry" : " entries");
}

/// Returns a clause such as ", 2 GiB left, about 3m", or an empty string if nothing is left.
std::string progress_clause(const Progress& progress) {
  if (progress.bytes_left == 0) return {};
  const std::optional<std::uint64_t> seconds = progress.seconds_left();
  return fmt::format(", {} left{}", human_bytes(progress.bytes_left),
                     seconds ? ", about " + human_duration(*seconds * 1000) : "");
}

/// Describes the replicas that are down or not in sync, or else the largest lag of the others.
std::string lag_cell(const v1::ClusterStatusOk& cluster, const v1::ShardDescription& shard) {
  std::vector<std::string> parts;
  std::uint64_t largest = 0;
  for (const v1::ReplicaSet::Replica& replica : newest_replica_set(shard).replicas()) {
    const v1::ReplicaReport::Follower& follower = follower_report(shard, replica.node());
    largest = std::max(largest, follower.lag_entries());
    const v1::NodeDescription* node = find_node(cluster, replica.node());
    const bool down = node != nullptr && !node->connected();
    if (replica.in_sync() && !down) {
      if (lacks_copy(shard, replica.node())) parts.push_back(replica.node() + " has no copy");
      continue;
    }
    if (down || (node != nullptr && is_set_aside(*node, shard.shard()))) {
      parts.push_back(replica.node() + (down ? " down" : " set aside"));
      continue;
    }
    parts.push_back(replica.node() + " " +
                    (follower.rebuilding()        ? "rebuilding"
                     : follower.lag_entries() > 0 ? entry_count(follower.lag_entries()) + " behind"
                                                  : "out of sync") +
                    progress_clause(segue::progress_of(follower)));
  }
  return parts.empty() ? entry_count(largest) : fmt::format("{}", fmt::join(parts, "; "));
}

/// Returns why the shard is not served, or why its move is waiting.
const std::string& problem_of(const v1::ShardDescription& shard) {
  return shard.problem().empty() ? shard.report().problem() : shard.problem();
}

/// Returns why the shard is down or blocked, or an empty string if it is neither.
std::string obstacle_of(const v1::ShardDescription& shard) {
  if (!shard.problem().empty()) return shard.problem();
  if (shard.available() || !shard.blocked_reason().empty()) return shard.blocked_reason();
  return "a new leader is starting; if this lasts, check the nodes' logs";
}

/// Formats a count of messages, which omits the node's paused shards.
std::string message_count(const v1::ClusterStatusOk& cluster, const v1::NodeDescription& node,
                          std::uint64_t count) {
  const bool incomplete = std::ranges::any_of(cluster.shards(), [&](const auto& shard) {
    return shard.node() == node.id() && !shard.available() && shard.queues() > 0;
  });
  if (!incomplete) return grouped(count);
  return count == 0 ? "?" : grouped(count) + "+";
}

std::string router_state(const v1::RouterDescription& router) {
  if (router.down()) return "DOWN";
  return router.unreachable_nodes().empty() ? "up" : "CUT OFF";
}

std::string membership_state(const v1::ClusterStatusOk& cluster, const v1::NodeDescription& node) {
  if (!node.draining()) return "active";
  if (!drain_problem(cluster, node).empty()) return "drain stopped";
  return is_drained(cluster, node) ? "drained" : "draining";
}

/// Returns a line for each node whose drain does not continue by itself.
std::string stopped_drains(const v1::ClusterStatusOk& cluster) {
  std::string out;
  for (const v1::NodeDescription& node : cluster.nodes()) {
    if (const std::string problem = drain_problem(cluster, node); !problem.empty())
      out += fmt::format("\nNode {}: {}", printable(node.id()), printable(problem));
  }
  return out;
}

/// Returns the total size of the node's shards, or nullopt if one of them has no report.
std::optional<std::uint64_t> shard_bytes_on(const v1::ClusterStatusOk& cluster,
                                            const std::string& node) {
  std::uint64_t bytes = 0;
  for (const v1::ShardDescription& shard : cluster.shards()) {
    if (shard.node() != node) continue;
    if (!shard.has_report()) return std::nullopt;
    bytes += shard.report().bytes();
  }
  return bytes;
}

std::string_view phase_text(const v1::ShardDescription& shard) {
  switch (move_phase(shard)) {
    case MovePhase::kNone:
      break;
    case MovePhase::kUnreported:
      return "pending";
    case MovePhase::kQueued:
      return "queued";
    case MovePhase::kCopying:
      return "copying";
    case MovePhase::kCatchingUp:
      return "catching up";
    case MovePhase::kSwitching:
      return "switching";
    case MovePhase::kFinishing:
      return "finishing";
  }
  return "";
}

std::string move_cell(const v1::ShardDescription& shard) {
  if (!shard.placement().move_failure().empty())
    return "FAILED: " + shard.placement().move_failure();
  if (!shard.placement().has_move()) return std::string(phase_text(shard));
  std::string cell = fmt::format("to {}, {}", shard.placement().move().target(), phase_text(shard));
  if (shard.report().total_bytes() > 0) {
    cell += fmt::format(", {} of {}", human_bytes(shard.report().copied_bytes()),
                        human_bytes(shard.report().total_bytes()));
  }
  if (move_phase(shard) > MovePhase::kQueued) cell += progress_clause(progress_of_move(shard));
  return cell;
}

/// Returns a line with the reason for each move that the cluster is making by itself.
std::string automatic_moves(const v1::ClusterStatusOk& cluster) {
  std::string out;
  for (const v1::ShardDescription& shard : cluster.shards()) {
    if (!has_automatic_move(shard.placement())) continue;
    out += fmt::format("shard {} is moving automatically: {}\n", shard.shard(),
                       printable(shard.placement().move_reason()));
  }
  return out;
}

std::string move_summary(const v1::ClusterStatusOk& cluster) {
  std::vector<std::uint32_t> moving;
  Progress progress;
  for (const v1::ShardDescription& shard : cluster.shards()) {
    if (is_moving(shard)) moving.push_back(shard.shard());
    progress += progress_of_move(shard);
  }
  if (moving.empty()) return {};
  return fmt::format("\nmoving {} ({}){}; see `segue shard list`\n{}",
                     counted(moving.size(), "shard"), ranges(moving), progress_clause(progress),
                     automatic_moves(cluster));
}

/// Returns a line for each process that declares have recently waited for, slowest first.
std::string slow_declares(const v1::ClusterStatusOk& cluster) {
  constexpr std::uint32_t kNotableWaitMs = 2000;  // as in the alert SegueSlowDeclares
  // Add up the figures of all nodes, because the catalog's leader may just have changed.
  std::map<std::string, std::uint32_t> totals;
  for (const v1::NodeDescription& node : cluster.nodes()) {
    for (const auto& [id, wait_ms] : node.declare_waits_ms()) totals[id] += wait_ms;
  }
  std::set<std::pair<std::uint32_t, std::string>, std::greater<>> waits;
  for (const auto& [id, wait_ms] : totals) {
    if (wait_ms > kNotableWaitMs) waits.emplace(wait_ms, id);
  }
  std::string out;
  for (const auto& [wait_ms, id] : waits) {
    out += fmt::format(
        "\nIn the last minute, declares waited for {} for {}. Check that process's CPU limit, disk "
        "and network.",
        printable(id), human_duration(wait_ms));
  }
  return out;
}

std::string shard_state(const v1::ShardDescription& shard) {
  if (!shard.available()) return "DOWN";
  if (!shard.blocked_reason().empty()) return "BLOCKED";
  return is_under_replicated(shard) ? "DEGRADED" : "up";
}

/// Returns a table with a row per shard. `moves` adds the sizes and the progress of moves.
Table shard_table(const v1::ClusterStatusOk& cluster, bool moves) {
  constexpr auto kRight = Table::Align::kRight;
  const bool is_replicated = std::ranges::any_of(cluster.shards(), has_replicas);
  const bool has_pins =
      std::ranges::any_of(cluster.shards(), is_pinned, &v1::ShardDescription::placement);
  std::vector<Table::Column> columns{
      {"SHARD", kRight}, {is_replicated ? "LEADER" : "NODE"}, {"STATE"}, {"QUEUES", kRight}};
  if (is_replicated) columns.insert(columns.end(), {{"HOME"}, {"IN SYNC"}, {"LAG"}});
  columns.push_back({"LOAD", kRight});
  if (is_replicated) columns.push_back({"FOLLOWER LOAD", kRight});
  if (has_pins) columns.push_back({"PINNED"});
  if (moves) columns.insert(columns.end(), {{"SIZE", kRight}, {"MOVE"}});
  Table table(std::move(columns));
  for (const v1::ShardDescription& shard : cluster.shards()) {
    std::vector<std::string> row{std::to_string(shard.shard()), node_cell(shard.node()),
                                 shard_state(shard), grouped(shard.queues())};
    if (is_replicated) {
      row.push_back(node_cell(home_of(shard)));
      row.push_back(fmt::format("{}", fmt::join(in_sync_nodes(shard), ",")));
      row.push_back(lag_cell(cluster, shard));
    }
    row.push_back(shard.has_load() ? load_text(shard.load()) : "-");
    if (is_replicated)
      row.push_back(shard.has_follower_load() ? load_text(shard.follower_load()) : "-");
    if (has_pins) row.emplace_back(is_pinned(shard.placement()) ? "yes" : "no");
    if (moves) {
      row.push_back(shard.has_report() ? human_bytes(shard.report().bytes()) : "-");
      row.push_back(move_cell(shard));
    }
    table.add(std::move(row));
  }
  return table;
}

Table router_table(const v1::ClusterStatusOk& cluster) {
  Table table({{"ROUTER"},
               {"STATE"},
               {"ENDPOINT"},
               {"SESSIONS", Table::Align::kRight},
               {"MEMORY", Table::Align::kRight},
               {"LIMIT", Table::Align::kRight},
               {"UP"}});
  for (const v1::RouterDescription& router : cluster.routers()) {
    // The figures are known only for the routers that have answered the query.
    const bool is_known = router.self() || router.pid() != 0;
    table.add({router.id(), router_state(router), router.endpoint(),
               is_known ? grouped(router.sessions()) : "-",
               is_known ? human_bytes(router.memory_bytes()) : "-",
               is_known ? human_bytes(router.memory_limit()) : "-",
               is_known ? human_duration(router.uptime_ms()) : "-"});
  }
  return table;
}

Table node_table(const v1::ClusterStatusOk& cluster) {
  constexpr auto kRight = Table::Align::kRight;
  Table table({{"NODE"},
               {"STATE"},
               {"SHARDS", kRight},
               {"QUEUES", kRight},
               {"READY", kRight},
               {"UNACKED", kRight},
               {"LOAD", kRight},
               {"MEMORY", kRight},
               {"LIMIT", kRight},
               {"DISK FREE", kRight},
               {"UP"}});
  for (const v1::NodeDescription& node : cluster.nodes()) {
    const std::string silent = human_duration(node.silent_ms());
    if (!node.connected()) {
      table.add({node.id(), "DOWN for " + silent, grouped(node.shards()), "-", "-", "-", "-", "-",
                 "-", "-", "-"});
      continue;
    }
    std::string state = node.blocked_reason().empty() ? "up" : "BLOCKED";
    if (node.draining()) state += ", " + membership_state(cluster, node);
    if (node.silent_ms() > cluster.link_heartbeat_ms()) state += ", silent for " + silent;
    table.add({node.id(), std::move(state), grouped(node.shards()), grouped(node.queues()),
               message_count(cluster, node, node.ready()),
               message_count(cluster, node, node.unacked()), load_text(node.load()),
               human_bytes(node.memory_bytes()), human_bytes(node.memory_limit()),
               human_bytes(node.disk_free_bytes()), human_duration(node.uptime_ms())});
  }
  return table;
}

// Returns a line for each reason that blocks shards. A shard is omitted if it is blocked only
// because its node is.
std::string blocked_shards(const v1::ClusterStatusOk& cluster) {
  if (nodes_are_empty(cluster)) return fmt::format("\nNo shard is served: {}", kEmptyNodesProblem);
  struct Group {
    std::vector<std::uint32_t> shards;
    std::set<std::string> nodes;
  };
  std::map<std::string, Group> groups;
  for (const v1::ShardDescription& shard : cluster.shards()) {
    const std::string reason = obstacle_of(shard);
    const v1::NodeDescription* node = find_node(cluster, shard.node());
    const bool already_reported = node != nullptr && node->blocked_by() != v1::ALARM_NONE &&
                                  (shard.available() || reason == node->blocked_reason());
    if (reason.empty() || already_reported) continue;
    groups[reason].shards.push_back(shard.shard());
    groups[reason].nodes.insert(printable(node_cell(shard.node())));
  }
  std::string out;
  for (const auto& [reason, group] : groups) {
    out += fmt::format("\npublishes to {} {} on {} are blocked: {}",
                       group.shards.size() == 1 ? "shard" : "shards", ranges(group.shards),
                       fmt::join(group.nodes, ", "), printable(reason));
  }
  if (!cluster.catalog_available() && !cluster.shards().empty() &&
      !cluster.shards(kCatalogShard.value).problem().empty()) {
    out += fmt::format(
        "\nThe catalog has no leader until shard {}, which stores it, is served again. Until then, "
        "nothing can be declared, bound or deleted.",
        kCatalogShard.value);
  }
  return out;
}

/// Returns why publishes wait, and how to let them through.
std::string wait_cause(const v1::ClusterStatusOk& cluster, const v1::BlockedSessions& blocked) {
  const std::string node = printable(blocked.cause().node());
  const bool awaits_catalog = blocked.cause().reason() == v1::THROTTLE_CATALOG_UNAVAILABLE;
  if (blocked.cause().reason() == v1::THROTTLE_VHOST_QUOTA) {
    return fmt::format("virtual host {} is full. Consume its messages, or raise its max_bytes.",
                       in_quotes(blocked.vhost()));
  }
  if (blocked.cause().reason() == v1::THROTTLE_BACKLOG) {
    const std::string& queue = blocked.cause().queue();
    return fmt::format(
        "the backlog of {} in virtual host {} has nearly filled the disk of node {}.",
        queue.empty() ? "a queue" : "queue " + in_quotes(queue), in_quotes(blocked.vhost()), node);
  }
  if (blocked.cause().reason() == v1::THROTTLE_DISK_ALARM)
    return fmt::format("node {} is short of disk space.", node);
  if (blocked.cause().reason() == v1::THROTTLE_MEMORY_ALARM)
    return fmt::format("node {} is short of memory.", node);
  const v1::NodeDescription* const awaited =
      find_node(cluster, awaits_catalog ? cluster.catalog_leader() : blocked.cause().node());
  if (awaited == nullptr || awaited->connected()) {
    return awaits_catalog ? "their router cannot reach the catalog leader."
                          : "a shard is unavailable.";
  }
  const std::string down = fmt::format("node {} is down.", printable(awaited->id()));
  if (std::ranges::any_of(cluster.shards(), has_replicas)) return down;
  return fmt::format(
      "{} Start it. If its data is gone for good, first run `segue-node --config cluster.yaml "
      "{} --accept-data-loss` on its machine or the replacement.",
      down, shell_option("--id", awaited->id()));
}

/// Returns the command that closes only the connections that wait for this cause.
std::string close_command(const v1::BlockedSessions& blocked) {
  const v1::Throttle& cause = blocked.cause();
  std::string command = "segue connection close --blocked --cause " + throttle_name(cause.reason());
  if (!blocked.vhost().empty()) return command + " " + shell_option("--vhost", blocked.vhost());
  if (!cause.node().empty()) return command + " " + shell_option("--node", cause.node());
  if (cause.reason() != v1::THROTTLE_SHARD_UNAVAILABLE) return command;
  return command + " " + shell_option("--node", BlockedConnections::Filter::kNoNode);
}

/// Returns a line for each cause that keeps publishes waiting in the routers.
std::string waiting_publishes(const v1::ClusterStatusOk& cluster) {
  std::map<std::string, std::uint64_t> connections;  // by cause
  // A node that is down has two commands if it also leads the catalog.
  std::map<std::string, std::set<std::string>> commands;
  std::uint64_t held = 0;
  for (const v1::RouterDescription& router : cluster.routers()) {
    held += router.held_messages();
    for (const v1::BlockedSessions& blocked : router.blocked_sessions()) {
      const std::string cause = wait_cause(cluster, blocked);
      connections[cause] += blocked.count();
      commands[cause].insert(close_command(blocked));
    }
  }
  std::string out;
  if (held > 0) {
    out += fmt::format(
        "\nThe routers hold {} with MQTT's QoS 0 for a node that is down or blocked, for a stopped "
        "queue, or for a full virtual host.",
        counted(held, "message"));
  }
  for (const auto& [cause, count] : connections) {
    out += fmt::format(
        "\nPublishes wait on {}, because {}\n  To close these connections now and drop their "
        "waiting publishes, run `{}`.",
        counted(count, "connection"), cause, fmt::join(commands[cause], "` and `"));
  }
  return out;
}

std::string blocked_sessions_json(const v1::ClusterStatusOk& cluster) {
  JsonWriter json;
  json.begin_array();
  for (const v1::RouterDescription& router : cluster.routers()) {
    for (const v1::BlockedSessions& blocked : router.blocked_sessions()) {
      json.begin_object().field("router", router.id());
      json.field("reason", throttle_name(blocked.cause().reason()));
      json.field("node", blocked.cause().node()).field("vhost", blocked.vhost());
      json.field("connections", blocked.count()).end_object();
    }
  }
  return json.end_array().take();
}

// Returns the warnings that `segue status` prints below the node table: nodes and shards that block
// publishes, damaged messages and degraded replication.
std::string reasons(const v1::ClusterStatusOk& cluster) {
  std::string out;
  if (const std::string mixed = version_problem(cluster); !mixed.empty())
    out += "\n" + printable(mixed);
  for (const v1::RouterDescription& router : cluster.routers()) {
    if (router.unreachable_nodes().empty()) continue;
    out += fmt::format(
        "\nRouter {} has no connection to {}, so its clients cannot use the shards there. Fix the "
        "network, or stop that router so that its clients move to another one.",
        printable(router.id()),
        printable(fmt::format("{}", fmt::join(router.unreachable_nodes(), ", "))));
  }
  for (const v1::NodeDescription& node : cluster.nodes()) {
    if (!node.down_reason().empty()) {
      out +=
          fmt::format("\nNode {} is down: {}", printable(node.id()), printable(node.down_reason()));
    }
    if (!node.blocked_reason().empty()) {
      out += fmt::format("\n{} is blocking publishes: {}", printable(node.id()),
                         printable(node.blocked_reason()));
    }
  }
  for (const v1::NodeDescription& node : cluster.nodes()) {
    if (node.clock_skew_ms() != 0) {
      out += fmt::format(
          "\nthe clock of {} differs from the router's by {}; synchronize the clocks, because TTLs "
          "and delays depend on them",
          printable(node.id()), human_duration(std::abs(node.clock_skew_ms())));
    }
    if (!node.etcd_problem().empty()) {
      out += fmt::format("\nNode {}: {}", printable(node.id()), printable(node.etcd_problem()));
    }
    if (!node.slow_reason().empty()) {
      out += fmt::format("\nNode {}: {}", printable(node.id()), printable(node.slow_reason()));
    }
    if (const std::string problem = resize_problem(node); !problem.empty())
      out += fmt::format("\nNode {}: {}", printable(node.id()), problem);
    if (node.quarantined() == 0) continue;
    out += fmt::format("\n{} has quarantined {} in the file `quarantine` in its data directory",
                       printable(node.id()), counted(node.quarantined(), "damaged message"));
  }
  for (const Alarm& alarm : alarms_of(cluster)) {
    if (alarm.kind == v1::ALARM_CERTIFICATE || alarm.kind == v1::ALARM_KEYS_FULL ||
        alarm.kind == v1::ALARM_MEMORY_WAIT)
      out += fmt::format("\nWarning for {}: {}", printable(alarm.member), alarm.reason);
    if (alarm.kind == v1::ALARM_QUEUE_STOPPED)
      out += fmt::format("\nNode {}: {}", printable(alarm.member), alarm.reason);
    if (alarm.kind == v1::ALARM_CATALOG_FULL || alarm.kind == v1::ALARM_ETCD_MEMBER)
      out += "\nWarning: " + alarm.reason;
  }
  out += stopped_drains(cluster) + slow_declares(cluster) + blocked_shards(cluster);
  if (!cluster.catalog_available() && !cluster.shards().empty() && cluster.shards(0).available()) {
    out +=
        "\nIf the catalog stays unavailable, check the router's log for "
        "`catalog_leader_is_behind`. "
        "Routers refuse an older catalog until they are restarted";
  }
  if (const auto numbers = under_replicated_shards(cluster); !numbers.empty()) {
    out += fmt::format("\n{} under-replicated ({}); see `segue shard list`",
                       counted(numbers.size(), "shard"), ranges(numbers));
    const std::uint32_t factor = newest_replica_set(cluster.shards(0)).factor();
    if (factor > static_cast<std::uint32_t>(cluster.nodes_size())) {
      out += fmt::format(
          "\n{0} replicas need {0} nodes. Add the others with `segue cluster apply cluster.yaml`",
          factor);
    }
  }
  for (const v1::NodeDescription& node : cluster.nodes()) {
    const std::string left = progress_clause(progress_of_recovery(cluster, node));
    if (node.connected() && !left.empty()) {
      out += node.blocked_by() == v1::ALARM_DISK
                 ? fmt::format(
                       "\n{} is behind, and catches up by itself once its disk can hold the "
                       "messages that are left",
                       printable(node.id()))
                 : fmt::format("\n{} is catching up{}", printable(node.id()), left);
    }
    if (const std::string problem = set_aside_problem(node); !problem.empty())
      out += fmt::format("\nNode {}: {}", printable(node.id()), printable(problem));
  }
  out += waiting_publishes(cluster);
  return out.empty() ? out : out + "\n";
}

}  // namespace

std::string load_text(double load) {
  // Most shards have less than a hundredth, which must not look like nothing.
  return fmt::format("{:.{}f}%", 100 * load, load >= 0.0005 && load < 0.0995 ? 1 : 0);
}

std::string filling_advice(const v1::ClusterStatusOk& cluster) {
  if (std::ranges::all_of(cluster.nodes(), [](const auto& node) { return node.shards() < 2; }))
    return "no node has a shard to spare, so add some with `segue shard grow`";
  return cluster.balances_automatically()
             ? "the cluster will move shards there by itself, or at once if you run `segue "
               "rebalance --apply`"
             : "run `segue rebalance --apply` to move shards there";
}

MemberHealth member_health(const v1::ClusterStatusOk& cluster, const std::string& id) {
  std::string all;
  for (const v1::RouterDescription& router : cluster.routers()) {
    all += (all.empty() ? "" : ", ") + printable(router.id());
    if (router.id() != id) continue;
    if (router.down()) return {true, false, fmt::format("router {} is DOWN", printable(id))};
    if (!router.self())
      return {true, false,
              fmt::format("router {} is not the connected router; select it with --router",
                          printable(id))};
    return {
        true, true,
        fmt::format("router {} is up for {}", printable(id), human_duration(router.uptime_ms()))};
  }
  for (const v1::NodeDescription& node : cluster.nodes()) {
    all += (all.empty() ? "" : ", ") + printable(node.id());
    if (node.id() != id) continue;
    const std::string name = "node " + printable(id);
    if (!node.connected()) {
      return {true, false,
              fmt::format("{} is DOWN for {}", name, human_duration(node.silent_ms()))};
    }
    return {true, true,
            fmt::format("{} is up for {}{}", name, human_duration(node.uptime_ms()),
                        node.blocked_reason().empty()
                            ? ""
                            : "; it is blocking publishes: " + printable(node.blocked_reason()))};
  }
  return {false, false,
          fmt::format("unknown router or node '{}'; the members are {}", printable(id), all)};
}

std::string cluster_json(const v1::ClusterStatusOk& cluster) {
  JsonWriter json;
  json.begin_object().field("cluster_name", cluster.cluster());
  json.field("product_version", cluster.version());
  json.key("member_versions").begin_object();
  for (const auto& [id, version] : cluster.member_versions()) json.field(id, version);
  json.end_object();
  json.field("healthy", healthy(cluster) && !degraded(cluster));
  json.field("encrypted_links", cluster.encrypted_links());
  json.field("shard_count", cluster.shard_count());
  json.field("under_replicated_shards", under_replicated_shards(cluster).size());
  json.field("catalog_index", cluster.catalog_index());
  json.field("catalog_leader", cluster.catalog_leader());
  json.field("catalog_available", cluster.catalog_available());
  json.field("balances_automatically", cluster.balances_automatically());
  json.field("balance_advice", cluster.balance_advice());
  json.key("blocked_connections").raw(blocked_sessions_json(cluster));
  write_alarms(json, alarms_of(cluster));
  json.key("routers").raw(json_array(cluster.routers(), router_json));
  json.key("nodes").raw(nodes_json(cluster));
  return json.key("shards").raw(json_array(cluster.shards(), shard_json)).end_object().take() +
         "\n";
}

std::string cluster_text(const v1::ClusterStatusOk& cluster, bool shards) {
  const auto down = std::ranges::count(cluster.shards(), false, &v1::ShardDescription::available);
  std::string out =
      fmt::format("Cluster {}, version {}, {}{}\n{}Catalog index {}, leader {}{}\n",
                  printable(cluster.cluster()), printable(cluster.version()),
                  counted(cluster.shard_count(), "shard"),
                  down > 0 ? fmt::format(", {} of them DOWN", grouped(down)) : "",
                  replica_counts(cluster), grouped(cluster.catalog_index()),
                  cluster.catalog_leader().empty() ? "none" : printable(cluster.catalog_leader()),
                  cluster.catalog_available() ? "" : " (catalog UNAVAILABLE: declarations fail)");
  out += fmt::format("{}{}\n\n", healthy(cluster) && !degraded(cluster) ? "Healthy" : "NOT HEALTHY",
                     cluster.encrypted_links() ? ", links between members are encrypted" : "");
  out += fmt::format("{}\n{}{}", router_table(cluster).text(), node_table(cluster).text(),
                     reasons(cluster));
  out += move_summary(cluster);
  if (!cluster.balance_advice().empty()) out += "\n" + printable(cluster.balance_advice()) + "\n";
  if (shards) out += "\n" + shard_table(cluster, false).text();
  return out;
}

std::string nodes_text(const v1::ClusterStatusOk& cluster) {
  constexpr auto kRight = Table::Align::kRight;
  Table table({{"NODE"},
               {"STATE"},
               {"ENDPOINT"},
               {"SHARDS", kRight},
               {"SIZE", kRight},
               {"DISK FREE", kRight},
               {"LOAD", kRight},
               {"CATALOG"}});
  for (const v1::NodeDescription& node : cluster.nodes()) {
    const auto bytes = shard_bytes_on(cluster, node.id());
    table.add({node.id(), membership_state(cluster, node) + (node.connected() ? "" : ", DOWN"),
               node.endpoint(), grouped(node.shards()), bytes ? human_bytes(*bytes) : "-",
               node.connected() ? human_bytes(node.disk_free_bytes()) : "-",
               node.connected() ? load_text(node.load()) : "-",
               node.id() == cluster.catalog_leader() ? "leader" : ""});
  }
  const std::string stopped = stopped_drains(cluster);
  return table.text() + (stopped.empty() ? "" : stopped + "\n") + move_summary(cluster);
}

std::string nodes_json(const v1::ClusterStatusOk& cluster) {
  return json_array(cluster.nodes(), [&](const auto& node) { return node_json(node, cluster); });
}

std::string shards_text(const v1::ClusterStatusOk& cluster) {
  std::map<std::string, std::vector<std::uint32_t>> shards;
  const bool empty = nodes_are_empty(cluster);
  for (const v1::ShardDescription& shard : cluster.shards()) {
    std::string problem = problem_of(shard).empty() ? obstacle_of(shard) : problem_of(shard);
    if (empty) problem = kEmptyNodesProblem;
    if (!problem.empty()) shards[problem].push_back(shard.shard());
  }
  std::string notes = automatic_moves(cluster);
  for (const auto& [problem, numbers] : shards) {
    notes += fmt::format("{} {}: {}\n", numbers.size() == 1 ? "shard" : "shards", ranges(numbers),
                         printable(problem));
  }
  return shard_table(cluster, true).text() + (notes.empty() ? "" : "\n" + notes);
}

}  // namespace segue::cli
