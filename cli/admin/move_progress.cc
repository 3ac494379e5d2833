#include "cli/admin/move_progress.h"

#include <fmt/format.h>

#include <algorithm>
#include <map>
#include <utility>

#include "cli/terminal/table_output.h"
#include "common/monitoring/cluster_health.h"

namespace segue::cli {

namespace {

/// Returns the average speed of the running moves in bytes per second, or 0 if it is not known yet.
std::uint64_t measured_move_rate(const v1::ClusterStatusOk& cluster) {
  std::uint64_t sum = 0;
  std::uint64_t count = 0;
  for (const v1::ShardDescription& shard : cluster.shards()) {
    const v1::ShardReport& report = shard.report();
    if (report.phase() != v1::ShardReport::PHASE_COPYING || report.bytes_per_second() == 0)
      continue;
    sum += report.bytes_per_second();
    ++count;
  }
  return count == 0 ? 0 : sum / count;
}

/// Returns the move's own speed, or else `measured` as far as the move's rate limit allows.
std::uint64_t expected_rate(const v1::ShardDescription& shard, std::uint64_t measured) {
  if (shard.report().bytes_per_second() > 0) return shard.report().bytes_per_second();
  const std::uint64_t limit = shard.placement().move().bytes_per_second();
  return limit > 0 && measured > 0 ? std::min(limit, measured) : std::max(limit, measured);
}

void wait_if_down(const v1::ClusterStatusOk& cluster, const std::string& id,
                  MoveProgress& progress) {
  const v1::NodeDescription* node = find_node(cluster, id);
  if (node == nullptr || node->connected()) return;
  progress.running = true;
  progress.obstacle = fmt::format("node {} is not connected", id);
}

/// Adds a move that is still queued or running. Returns the number of bytes left to copy.
std::uint64_t add_unfinished_move(const v1::PlannedMove& move, const v1::ClusterStatusOk& cluster,
                                  MoveProgress& progress) {
  const v1::ShardDescription& shard = cluster.shards()[move.shard()];
  const v1::ShardReport& report = shard.report();
  const std::uint64_t total = report.total_bytes() > 0 ? report.total_bytes() : move.bytes();
  const std::uint64_t copied =
      move_phase(shard) < MovePhase::kSwitching ? std::min(total, report.copied_bytes()) : total;
  progress.running = true;
  progress.bytes += total;
  progress.copied_bytes += copied;
  if (!report.problem().empty())
    progress.obstacle = fmt::format("shard {}: {}", move.shard(), report.problem());
  wait_if_down(cluster, shard.node(), progress);
  wait_if_down(cluster, shard.placement().move().target(), progress);
  return total - copied;
}

void add_ended_move(const v1::ClusterChange& change, const v1::PlannedMove& move,
                    const v1::ShardDescription& shard, MoveProgress& progress) {
  // Any target satisfies a drain, and a later drain may have chosen another one.
  const bool drained =
      std::ranges::count(change.drain(), move.source()) > 0 && home_of(shard) != move.source();
  // Only a named move pins its shard, so the cluster may have moved any other one again.
  const bool moved_again = change.move().empty() && !shard.placement().move_reason().empty() &&
                           !shard.placement().has_move();
  progress.bytes += move.bytes();
  if (home_of(shard) == move.target() || drained || moved_again) {
    ++progress.finished_moves;
    progress.copied_bytes += move.bytes();
    return;
  }
  progress.failures.push_back(
      fmt::format("shard {} did not move to {}: {}", move.shard(), move.target(),
                  shard.placement().move_failure().empty() ? "the move was cancelled"
                                                           : shard.placement().move_failure()));
}

/// Adds the work other than moves that must finish before the node can be removed.
void add_drain(const v1::ClusterStatusOk& cluster, const std::string& id, MoveProgress& progress) {
  const v1::NodeDescription* node = find_node(cluster, id);
  if (node == nullptr) return;
  if (!node->draining())
    return progress.failures.push_back(fmt::format("the drain of {} was cancelled", id));
  for (const v1::ShardDescription& shard : cluster.shards())
    progress.running |=
        shard.placement().previous_node() == id || (home_of(shard) == id && is_moving(shard));
  if (progress.running) return;
  if (const std::string problem = drain_problem(cluster, *node); !problem.empty())
    progress.failures.push_back(fmt::format("node {}: {}", id, problem));
  if (!progress.failures.empty()) return;
  const std::size_t replicas = replicas_on(cluster, id);
  if (replicas > 0) {
    progress.running = true;
    progress.obstacle = fmt::format("node {} still has {}", id, counted(replicas, "replica"));
  } else if (cluster.catalog_leader() == id) {
    progress.running = true;
    progress.obstacle = fmt::format("node {} is handing over the catalog", id);
  }
}

}  // namespace

std::string MoveProgress::text() const {
  std::string line =
      fmt::format("{} of {} moved, {} of {}", finished_moves, counted(moves, "shard"),
                  human_bytes(copied_bytes), human_bytes(bytes));
  if (!obstacle.empty()) return (moves > 0 ? line + "; " : "") + "waiting: " + printable(obstacle);
  if (seconds_left.value_or(0) > 0)
    line += fmt::format(", about {} left", human_duration(*seconds_left * 1000));
  return line;
}

MoveProgress progress_of(const v1::ClusterChange& change, const std::vector<v1::PlannedMove>& moves,
                         const v1::ClusterStatusOk& cluster) {
  MoveProgress progress{.moves = moves.size()};
  const std::uint64_t measured = measured_move_rate(cluster);
  std::vector<v1::PlannedMove> remaining;
  for (v1::PlannedMove move : moves) {
    if (std::cmp_greater_equal(move.shard(), cluster.shards_size())) continue;
    const v1::ShardDescription& shard = cluster.shards()[move.shard()];
    // Do not wait for an automatic move that has started after the change's own.
    const bool is_superseded = !shard.placement().move_reason().empty() &&
                               shard.placement().move().target() != move.target();
    if (!is_moving(shard) || is_superseded) {
      add_ended_move(change, move, shard, progress);
      continue;
    }
    move.set_bytes(add_unfinished_move(move, cluster, progress));
    move.set_bytes_per_second(expected_rate(shard, measured));
    remaining.push_back(std::move(move));
  }
  progress.seconds_left = estimate_seconds(remaining);
  for (const v1::NodeMember& node : change.add()) wait_if_down(cluster, node.id(), progress);
  for (const std::string& id : change.drain()) add_drain(cluster, id, progress);
  if (!cluster.catalog_available()) {
    // The router's copy of the catalog may be outdated, so nothing above is final.
    progress.running = true;
    progress.obstacle = "the catalog leader is not connected";
  }
  return progress;
}

std::vector<v1::PlannedMove> pending_moves(const v1::ClusterStatusOk& cluster) {
  std::vector<v1::PlannedMove> moves;
  for (const v1::ShardDescription& shard : cluster.shards()) {
    if (!shard.placement().has_move()) continue;
    v1::PlannedMove& move = moves.emplace_back();
    move.set_shard(shard.shard());
    move.set_source(home_of(shard));
    move.set_target(shard.placement().move().target());
    move.set_bytes(shard.report().total_bytes());
    move.set_bytes_per_second(shard.placement().move().bytes_per_second());
  }
  return moves;
}

std::optional<std::uint64_t> estimate_seconds(const std::vector<v1::PlannedMove>& moves) {
  // A node sends one shard and receives one shard at a time, so the busiest node finishes last.
  std::map<std::string, std::uint64_t> sending_ms;
  std::map<std::string, std::uint64_t> receiving_ms;
  std::uint64_t longest_ms = 0;
  for (const v1::PlannedMove& move : moves) {
    if (move.bytes() == 0) continue;
    if (move.bytes_per_second() == 0) return std::nullopt;
    const std::uint64_t milliseconds = move.bytes() * 1000 / move.bytes_per_second();
    sending_ms[move.source()] += milliseconds;
    receiving_ms[move.target()] += milliseconds;
    longest_ms = std::max({longest_ms, sending_ms[move.source()], receiving_ms[move.target()]});
  }
  return (longest_ms + 999) / 1000;
}

}  // namespace segue::cli
