#include "client/cli/admin/move_progress.h"

#include <fmt/core.h>

#include <algorithm>
#include <chrono>
#include <map>
#include <utility>

#include "client/cli/admin/cluster_report.h"
#include "client/cli/terminal/table_output.h"

namespace segue::cli {

namespace {

/// Returns the average speed of the running moves in bytes per second, or 0 if it is not known yet.
std::uint64_t measured_move_rate(const client::ClusterDescription& cluster) {
  std::uint64_t bytes = 0;
  std::uint64_t milliseconds = 0;
  for (const client::ShardDescription& shard : cluster.shards) {
    if (!shard.report || shard.report->phase != client::ShardReport::Phase::kCopying) continue;
    if (shard.report->elapsed < std::chrono::seconds(1)) continue;
    bytes += shard.report->copied_bytes;
    milliseconds += static_cast<std::uint64_t>(shard.report->elapsed.count());
  }
  return milliseconds == 0 ? 0 : bytes * 1000 / milliseconds;
}

void wait_if_down(const client::ClusterDescription& cluster, const std::string& id,
                  MoveProgress& progress) {
  const client::NodeDescription* node = find_node(cluster, id);
  if (node == nullptr || node->connected) return;
  progress.running = true;
  progress.obstacle = fmt::format("node {} is not connected", id);
}

/// Adds a move that is still queued or running. Returns the number of bytes left to copy.
std::uint64_t add_unfinished_move(const client::PlannedMove& move,
                                  const client::ClusterDescription& cluster,
                                  MoveProgress& progress) {
  const client::ShardDescription& shard = cluster.shards[move.shard];
  const client::ShardReport report = shard.report.value_or(client::ShardReport{});
  const std::uint64_t total = report.total_bytes > 0 ? report.total_bytes : move.bytes;
  const std::uint64_t copied =
      shard.move_target.empty() ? total : std::min(total, report.copied_bytes);
  progress.running = true;
  progress.bytes += total;
  progress.copied_bytes += copied;
  if (!report.problem.empty())
    progress.obstacle = fmt::format("shard {}: {}", move.shard, report.problem);
  wait_if_down(cluster, shard.node, progress);
  wait_if_down(cluster, shard.move_target, progress);
  return total - copied;
}

void add_ended_move(const client::ClusterChange& change, const client::PlannedMove& move,
                    const client::ShardDescription& shard, MoveProgress& progress) {
  // Any target satisfies a drain, and a later drain may have chosen another one.
  const bool drained =
      std::ranges::count(change.drain, move.source) > 0 && shard.home() != move.source;
  progress.bytes += move.bytes;
  if (shard.home() == move.target || drained) {
    ++progress.finished_moves;
    progress.copied_bytes += move.bytes;
    return;
  }
  progress.failures.push_back(
      fmt::format("shard {} did not move to {}: {}", move.shard, move.target,
                  shard.move_failure.empty() ? "the move was cancelled" : shard.move_failure));
}

/// Adds the work other than moves that must finish before the node can be removed.
void add_drain(const client::ClusterDescription& cluster, const std::string& id,
               MoveProgress& progress) {
  const client::NodeDescription* node = find_node(cluster, id);
  if (node == nullptr) return;
  if (!node->draining)
    return progress.failures.push_back(fmt::format("the drain of {} was cancelled", id));
  for (const client::ShardDescription& shard : cluster.shards)
    progress.running |= shard.previous_node == id || (shard.home() == id && shard.moving());
  if (progress.running || !progress.failures.empty()) return;
  const std::size_t replicas = replicas_on(cluster, id);
  if (std::ranges::count(cluster.shards, id, &client::ShardDescription::home) > 0) {
    progress.failures.push_back(fmt::format("node {} still owns shards; repeat the command", id));
  } else if (replicas > 0) {
    progress.running = true;
    progress.obstacle = fmt::format("node {} still has {}", id, counted(replicas, "replica"));
  } else if (cluster.catalog_leader == id) {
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

MoveProgress progress_of(const client::ClusterChange& change,
                         const std::vector<client::PlannedMove>& moves,
                         const client::ClusterDescription& cluster) {
  MoveProgress progress{.moves = moves.size()};
  const std::uint64_t measured = measured_move_rate(cluster);
  std::vector<client::PlannedMove> remaining;
  for (client::PlannedMove move : moves) {
    if (move.shard >= cluster.shards.size()) continue;
    const client::ShardDescription& shard = cluster.shards[move.shard];
    if (!shard.moving()) {
      add_ended_move(change, move, shard, progress);
      continue;
    }
    move.bytes = add_unfinished_move(move, cluster, progress);
    move.bytes_per_second = measured > 0 ? measured : shard.move_bytes_per_second;
    remaining.push_back(std::move(move));
  }
  progress.seconds_left = estimate_seconds(remaining);
  for (const auto& [id, endpoint] : change.add) wait_if_down(cluster, id, progress);
  for (const std::string& id : change.drain) add_drain(cluster, id, progress);
  if (!cluster.catalog_available) {
    // The router's copy of the catalog may be outdated, so nothing above is final.
    progress.running = true;
    progress.obstacle = "the catalog leader is not connected";
  }
  return progress;
}

std::vector<client::PlannedMove> pending_moves(const client::ClusterDescription& cluster) {
  std::vector<client::PlannedMove> moves;
  for (const client::ShardDescription& shard : cluster.shards) {
    if (shard.move_target.empty()) continue;
    moves.push_back({shard.shard, shard.home(), shard.move_target,
                     shard.report ? shard.report->bytes : 0, shard.move_bytes_per_second});
  }
  return moves;
}

std::optional<std::uint64_t> estimate_seconds(const std::vector<client::PlannedMove>& moves) {
  // A node sends one shard and receives one shard at a time, so the busiest node finishes last.
  std::map<std::string, std::uint64_t> sending_ms;
  std::map<std::string, std::uint64_t> receiving_ms;
  std::uint64_t longest_ms = 0;
  for (const client::PlannedMove& move : moves) {
    if (move.bytes == 0) continue;
    if (move.bytes_per_second == 0) return std::nullopt;
    const std::uint64_t milliseconds = move.bytes * 1000 / move.bytes_per_second;
    sending_ms[move.source] += milliseconds;
    receiving_ms[move.target] += milliseconds;
    longest_ms = std::max({longest_ms, sending_ms[move.source], receiving_ms[move.target]});
  }
  return (longest_ms + 999) / 1000;
}

}  // namespace segue::cli
