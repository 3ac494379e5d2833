#include "router/requests/cluster_balancer.h"

#include <algorithm>
#include <chrono>
#include <utility>

#include "common/catalog/replica_sets.h"
#include "common/monitoring/balance_advice.h"
#include "common/rules/balance_rules.h"
#include "router/catalog/access.h"

namespace segue::router {
namespace {

constexpr int kRoundsPerPeriod = 10;
// A node reports a new shard's load after two samples, which it takes once a second.
constexpr Duration kMaxMeasuringWait = std::chrono::seconds(3);
constexpr Duration kMeasuringRetry = std::chrono::milliseconds(250);

bool has_mixed_versions(const v1::ClusterStatusOk& status) {
  const auto& versions = status.member_versions();
  return std::ranges::any_of(
      versions, [&](const auto& member) { return member.second != versions.begin()->second; });
}

void add_shard_loads(const v1::NodeLoad& report, v1::ClusterStatusOk& status) {
  for (const v1::NodeLoad::Shard& measured : report.shards()) {
    if (std::cmp_greater_equal(measured.shard(), status.shards_size())) continue;
    v1::ShardDescription& shard = *status.mutable_shards(static_cast<int>(measured.shard()));
    const float load = std::min(measured.recent_work() * report.recent_cost(), 1.0F);
    if (measured.leads()) {
      shard.set_load(load);
    } else if (is_replicated(shard.placement())) {
      shard.set_follower_load(std::max(shard.follower_load(), load));
    }
  }
}

}  // namespace

ClusterBalancer::ClusterBalancer(const ClusterConfig& config, std::string router_id, Parts parts)
    : router_id_(std::move(router_id)),
      default_bytes_per_second_(config.moves.bytes_per_second),
      parts_(parts) {}

void ClusterBalancer::collect(Collected done) {
  v1::QueueRequest query;
  query.mutable_report_shards();
  const auto on_replies = [this, finish = std::move(done)](NodeRequests::Replies& replies) {
    v1::ChangeClusterOp operation;
    for (auto& [id, reply] : replies) {
      const Node* const node = parts_.nodes.find(id);
      if (reply.has_error() || node == nullptr) continue;
      reply.mutable_shard_reports()->set_zone(node->state.zone());
      (*operation.mutable_reports())[id] = std::move(*reply.mutable_shard_reports());
    }
    operation.set_default_bytes_per_second(default_bytes_per_second_);
    operation.set_now_ms(parts_.time.wall_ms);
    operation.set_period_ms(period().count());
    if (has_mixed_versions(parts_.report.report()))
      operation.set_disturbance("the routers and nodes run different versions");
    finish(operation);
  };
  parts_.node_requests.send_to_all(parts_.nodes, query, on_replies);
}

void ClusterBalancer::collect_measured(Collected done) {
  collect_measured_until(parts_.time.now + kMaxMeasuringWait, std::move(done));
}

void ClusterBalancer::collect_measured_until(TimePoint deadline, Collected done) {
  collect([this, deadline, finish = std::move(done)](v1::ChangeClusterOp& collected) {
    if (parts_.time.now >= deadline || !awaits_measurements(parts_.catalog.state(), collected))
      return finish(collected);
    retries_.push_back({parts_.time.now + kMeasuringRetry, deadline, finish});
  });
}

void ClusterBalancer::describe(const v1::ChangeClusterOp& collected, const Principal* reader,
                               v1::ClusterStatusOk& status) const {
  for (const auto& [id, reports] : collected.reports()) add_shard_loads(reports.load(), status);
  const CatalogState& state = parts_.catalog.state();
  const auto may_see = [&](const v1::QueueDefinition& queue) {
    if (reader == nullptr) return false;
    const Visibility visible(state, *reader, queue.vhost());
    return visible.vhost(queue.vhost()) && visible.queue(queue.name());
  };
  status.set_balance_advice(
      balance_advice({state, collected, refusing_nodes(parts_.nodes), is_on(), may_see}));
}

void ClusterBalancer::on_tick(const std::function<bool()>& is_in_charge) {
  while (!retries_.empty() && retries_.front().due <= parts_.time.now) {
    Retry retry = std::move(retries_.front());
    retries_.pop_front();
    collect_measured_until(retry.deadline, std::move(retry.done));
  }
  if (runs_round_ || parts_.time.now < last_round_ + period() / kRoundsPerPeriod) return;
  last_round_ = parts_.time.now;
  if (!parts_.catalog.ready() || parts_.nodes.all().size() < 2 || !is_in_charge()) return;
  const auto& placements = parts_.catalog.state().placements();
  if (!is_on() && std::ranges::none_of(placements, has_automatic_move)) return;
  runs_round_ = true;
  collect(std::bind_front(&ClusterBalancer::submit_round, this));
}

void ClusterBalancer::submit_round(v1::ChangeClusterOp& collected) {
  collected.set_is_automatic(true);
  if (!is_on()) collected.set_disturbance("automatic moves are off");
  for (auto& [id, reports] : *collected.mutable_reports()) reports.clear_replicas();
  v1::CatalogOperation operation;
  operation.mutable_asker()->set_router_id(router_id_);
  *operation.mutable_change_cluster() = std::move(collected);
  // A failed round needs no report, because the next one repeats it.
  parts_.catalog_requests.send(std::move(operation), [this](const v1::CatalogOutcome& outcome) {
    runs_round_ = false;
    for (const v1::PlannedMove& move : outcome.plan().moves()) {
      parts_.catalog.when_reached(CatalogIndex(outcome.index()), parts_.time.now + period(),
                                  [this, move](bool /*reached*/) { log_move(move); });
    }
  });
}

void ClusterBalancer::log_move(const v1::PlannedMove& move) const {
  const auto& placements = parts_.catalog.state().placements();
  if (move.shard() >= placements.size()) return;
  parts_.log.info("automatic_move", {{"shard", move.shard()},
                                     {"source", move.source()},
                                     {"target", move.target()},
                                     {"bytes", move.bytes()},
                                     {"reason", placements[move.shard()].move_reason()}});
}

}  // namespace segue::router
