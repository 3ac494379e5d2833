#include "router/requests/cluster_report.h"

#include <unistd.h>

#include <algorithm>
#include <chrono>

#include "common/catalog/catalog_memory.h"
#include "common/catalog/membership.h"
#include "common/catalog/user_tags.h"
#include "common/monitoring/cluster_health.h"
#include "common/rules/quota_rules.h"
#include "common/zmq/cluster_protocol.h"
#include "router/catalog/access.h"

namespace segue::router {

namespace {

// Routers get this many link heartbeats to reconnect to a node that has just started.
constexpr int kReconnectHeartbeats = 5;

/// Sets `node.stopped_queues`. Names only the queues that `reader` may see, and none if it is null.
void describe_stopped_queues(const v1::NodeState& state, const CatalogState& catalog,
                             const Principal* reader, v1::NodeDescription& node) {
  node.clear_stopped_queues();
  for (const v1::Backlog& backlog : state.backlogs()) {
    const v1::QueueDefinition* const queue = catalog.find_queue(QueueId(backlog.queue_id()));
    if (backlog.allowance_bytes() > 0 || queue == nullptr) continue;
    v1::QueueSize& size = *node.add_stopped_queues();
    if (reader == nullptr) continue;
    const Visibility visible(catalog, *reader, queue->vhost());
    if (!visible.vhost(queue->vhost()) || !visible.queue(queue->name())) continue;
    size.set_vhost(queue->vhost());
    size.set_queue(queue->name());
    size.set_bytes(backlog.bytes());
  }
  std::sort(node.mutable_stopped_queues()->begin(), node.mutable_stopped_queues()->end(),
            [](const auto& one, const auto& other) { return one.bytes() > other.bytes(); });
}

/// A node does not count the queues of its paused shards, so take their number from the catalog.
void count_paused_queues(v1::ClusterStatusOk& status) {
  for (v1::NodeDescription& node : *status.mutable_nodes()) {
    std::uint64_t queues = 0;
    bool paused = false;
    for (const v1::ShardDescription& shard : status.shards()) {
      if (shard.node() != node.id()) continue;
      queues += shard.queues();
      paused |= !shard.available();
    }
    if (paused && node.connected()) node.set_queues(queues);
  }
}

}  // namespace

v1::ClusterStatusOk ClusterReport::report() const {
  v1::ClusterStatusOk status;
  status.set_cluster(catalog_.state().cluster());
  status.set_version(SEGUE_VERSION);
  status.set_shard_count(catalog_.state().shard_count());
  status.set_catalog_index(catalog_.index().value);
  status.set_catalog_leader(catalog_leader_.leader_id(configured_leader_));
  status.set_catalog_available(catalog_leader_.leader() != nullptr && catalog_.complete());
  status.set_link_heartbeat_ms(static_cast<std::uint32_t>(link_heartbeat_.count()));
  status.set_queues(catalog_.state().queue_count());
  status.set_exchanges(catalog_.state().exchange_count());
  status.set_wall_ms(time_.wall_ms);
  status.set_encrypted_links(encrypted_links_);
  status.set_catalog_nearly_full(is_catalog_nearly_full());
  status.set_balances_automatically(automatic_moves().is_on == true);
  add_routers(status);
  add_nodes(status);
  add_versions(status);
  add_shards(status);
  count_paused_queues(status);
  if (leaders_.catalog_is_lost()) describe_lost_catalog(status);
  return status;
}

v1::ClusterStatusOk ClusterReport::report_for(SessionId reader) const {
  v1::ClusterStatusOk status = report();
  const Session* const session = sessions_.find(reader);
  if (session == nullptr) return status;
  for (v1::NodeDescription& node : *status.mutable_nodes()) {
    if (node.stopped_queues().empty()) continue;
    describe_stopped_queues(nodes_.find(node.id())->state, catalog_.state(), &session->principal(),
                            node);
  }
  if (!Rights(catalog_.state().users(), session->principal()).has_role(kMonitoringTag))
    return status;
  if (status.catalog_nearly_full()) add_largest_queues(status);
  for (v1::NodeDescription& node : *status.mutable_nodes()) {
    if (node.vhosts_out_of_keys() > 0)
      *node.mutable_largest_key_prefixes() = nodes_.find(node.id())->state.largest_key_prefixes();
  }
  return status;
}

AutomaticMoves ClusterReport::automatic_moves() const {
  const auto& placements = catalog_.state().placements();
  const bool has_replicas = !placements.empty() && placements.front().replica_set().factor() > 1;
  return {automatic_moves_.is_on.value_or(has_replicas), automatic_moves_.period};
}

bool ClusterReport::is_catalog_nearly_full() const {
  // Every process holds the whole catalog, so the one with the least memory limits its size.
  std::uint64_t least = memory_limit_;
  bool has_little_memory = false;
  for (const auto& [id, node] : nodes_.all()) {
    if (!node->up || node->state.memory_limit() == 0) continue;
    least = std::min(least, node->state.memory_limit());
    has_little_memory |= node->state.has_little_memory();
  }
  return is_nearly_full(catalog_.state(), {kMaxClusterQueues, catalog_memory_limit(least)},
                        has_little_memory);
}

void ClusterReport::add_largest_queues(v1::ClusterStatusOk& status) const {
  constexpr std::size_t kNamedQueues = 3;
  const auto& sizes = catalog_.state().memory_by_queue();
  std::vector<std::pair<std::pair<std::string, std::string>, std::uint64_t>> largest(
      std::min(kNamedQueues, sizes.size()));
  const auto bytes_of = [](const auto& queue) { return queue.second; };
  std::ranges::partial_sort_copy(sizes, largest, std::greater(), bytes_of, bytes_of);
  for (const auto& [queue, bytes] : largest) {
    v1::QueueSize& size = *status.add_largest_queues();
    size.set_vhost(queue.first);
    size.set_queue(queue.second);
    size.set_bytes(bytes);
  }
}

void ClusterReport::describe_lost_catalog(v1::ClusterStatusOk& status) const {
  status.set_cluster(configured_cluster_);
  status.set_shard_count(configured_shards_);
  status.clear_catalog_leader();
  for (std::uint32_t number = 0; number < configured_shards_; ++number) {
    v1::ShardDescription& description = *status.add_shards();
    description.set_shard(number);
    description.mutable_placement()->set_mode(v1::ShardPlacement::MODE_REPLICATED);
    description.set_problem(std::string(kEmptyNodesProblem));
    description.set_blocked_reason(description.problem());
  }
}

std::uint64_t ClusterReport::milliseconds_since(TimePoint start) const {
  const auto since = std::chrono::duration_cast<std::chrono::milliseconds>(time_.now - start);
  return static_cast<std::uint64_t>(std::max<std::int64_t>(0, since.count()));
}

// Routers do not connect to each other, so this relies on the nodes' lists of connected routers.
// A list without even this router is from before its handshake, so it proves nothing.
bool ClusterReport::is_down(const std::string& router) const {
  bool missing = false;
  for (const auto& [id, node] : nodes_.all()) {
    const auto& connected = node->state.routers();
    if (!node->up || connected.empty()) continue;
    if (std::find(connected.begin(), connected.end(), router) != connected.end()) return false;
    missing = true;
  }
  return missing;
}

void ClusterReport::add_unreachable_nodes(v1::RouterDescription& router) const {
  for (const auto& [id, node] : nodes_.all()) {
    const auto& connected = node->state.routers();
    const std::chrono::milliseconds uptime(node->state.uptime_ms());
    if (!node->up || connected.empty() || uptime < kReconnectHeartbeats * link_heartbeat_) continue;
    if (std::ranges::count(connected, router.id()) == 0) router.add_unreachable_nodes(id);
  }
}

std::vector<RouterConfig> ClusterReport::current_routers() const {
  const auto& endpoints = catalog_.state().routers().endpoints();
  if (endpoints.empty()) return routers_;
  EndpointMap recorded(endpoints.begin(), endpoints.end());
  std::vector<RouterConfig> routers;
  for (const RouterConfig& router : routers_) {
    if (recorded.erase(router.id) > 0 || router.id == router_id_) routers.push_back(router);
  }
  for (const auto& [id, endpoint] : recorded) routers.push_back({id, endpoint, endpoint});
  return routers;
}

void ClusterReport::add_routers(v1::ClusterStatusOk& status) const {
  for (const RouterConfig& router : current_routers()) {
    // A stopped router stays in the catalog for a moment. Omit it, or it would be reported as down.
    const bool has_left = std::ranges::any_of(nodes_.all(), [&](const auto& node) {
      const v1::LostRouter* lost = node.second->find_lost_router(router.id);
      return lost != nullptr && lost->ending() == v1::LostRouter::ENDING_LEFT;
    });
    if (has_left && router.id != router_id_ && !nodes_.any_reaches_router(router.id)) continue;
    v1::RouterDescription& description = *status.add_routers();
    description.set_id(router.id);
    description.set_endpoint(router.endpoint);
    if (router.id != router_id_) {
      description.set_down(is_down(router.id));
      if (!description.down()) add_unreachable_nodes(description);
      continue;
    }
    description.set_self(true);
    add_statistics(description);
  }
}

void ClusterReport::add_statistics(v1::RouterDescription& description) const {
  description.set_memory_bytes(resident_bytes_);
  description.set_memory_limit(memory_limit_);
  description.set_sessions(static_cast<std::uint32_t>(sessions_.open_count()));
  description.mutable_listeners()->Assign(listeners_.begin(), listeners_.end());
  description.set_channels(sessions_.size() - sessions_.active_count());  // one per idle session
  sessions_.for_each_active([&](const Session& session) {
    if (!session.open() || session.identity().management) return;
    description.set_channels(description.channels() + session.output().channel_count());
  });
  description.set_unconfirmed(publish_.unconfirmed());
  description.set_held_messages(publish_.held().messages());
  description.set_memory_wait_ms(milliseconds_since(time_.now - memory_.longest_wait()));
  description.set_memory_wait_is_upload(memory_.upload_waits_longest());
  description.set_uptime_ms(milliseconds_since(started_));
  description.set_pid(static_cast<std::uint32_t>(::getpid()));
  description.set_machine(machine_);
}

void ClusterReport::add_nodes(v1::ClusterStatusOk& status) const {
  for (const auto& [id, node] : nodes_.all()) {
    v1::NodeDescription& description = *status.add_nodes();
    description.set_id(id);
    description.set_endpoint(node->endpoint);
    description.set_connected(node->up);
    description.set_down_reason(node->down_reason);
    description.set_silent_ms(milliseconds_since(node->last_frame_at));
    std::uint32_t shards = 0;
    for (std::uint32_t shard = 0; shard < catalog_.state().shard_count(); ++shard) {
      if (leaders_.of(ShardId(static_cast<std::uint16_t>(shard))).node == id) ++shards;
    }
    description.set_shards(shards);
    const v1::NodeMember* member = catalog_.state().find_member(id);
    description.set_draining(member != nullptr &&
                             member->state() == v1::NodeMember::STATE_DRAINING);
    description.set_drained_automatically(member != nullptr && member->drained_automatically());
    description.set_zone(node->state.zone());
    // A node whose catalog has diverged closes the link, so report its last state.
    description.set_catalog_diverged(node->state.catalog_diverged());
    *description.mutable_set_aside_shards() = node->state.set_aside_shards();
    if (!node->up) continue;
    description.set_etcd_problem(node->state.etcd_problem());
    *description.mutable_unhealthy_etcd_members() = node->state.unhealthy_etcd_members();
    description.set_certificate_issued_ms(node->state.certificate_issued_ms());
    description.set_certificate_expires_ms(node->state.certificate_expires_ms());
    description.set_slow_reason(node->state.slow_reason());
    description.set_resize_ms(node->state.resize_ms());
    description.set_vhosts_out_of_keys(node->state.vhosts_out_of_keys());
    *description.mutable_declare_waits_ms() = node->state.declare_waits_ms();
    description.set_clock_skew_ms(node->clock_skew_ms);
    description.set_pid(node->hello.pid());
    description.set_machine(node->hello.machine());
    const v1::NodeState& state = node->state;
    description.set_queues(state.queues());
    description.set_memory_bytes(state.memory_bytes());
    description.set_memory_limit(state.memory_limit());
    description.set_disk_free_bytes(state.disk_free_bytes());
    *description.mutable_capacity() = state.capacity();
    description.set_wal_bytes(state.wal_bytes());
    description.set_blocked_reason(state.blocked_reason());
    description.set_blocked_by(state.blocked_by());
    describe_stopped_queues(state, catalog_.state(), nullptr, description);
    description.set_uptime_ms(state.uptime_ms());
    description.set_ready(state.ready());
    description.set_unacked(state.unacked());
    description.set_quarantined(state.quarantined());
    *description.mutable_traffic() = state.traffic();
    *description.mutable_client_publishes() = state.client_publishes();
    description.set_consumers(state.consumers());
    description.set_load(state.load());
  }
}

void ClusterReport::add_versions(v1::ClusterStatusOk& status) const {
  auto& versions = *status.mutable_member_versions();
  for (const auto& [id, node] : nodes_.all()) {
    const std::string version = node->channel->node_version();
    if (!version.empty()) versions[id] = version;
    if (!node->up) continue;
    for (const auto& [router, reported] : node->state.router_versions())
      versions[router] = reported;
  }
  versions[router_id_] = member_version();
}

void ClusterReport::add_shards(v1::ClusterStatusOk& status) const {
  const std::vector<std::uint64_t> queues = catalog_.queues_by_shard();
  for (std::uint32_t number = 0; number < catalog_.state().shard_count(); ++number) {
    const ShardId shard(static_cast<std::uint16_t>(number));
    v1::ShardDescription& description = *status.add_shards();
    description.set_shard(number);
    *description.mutable_placement() = catalog_.state().placement(shard);
    const ShardLeader leader = leaders_.of(shard);
    description.set_node(leader.node);
    description.mutable_placement()->set_node(leader.node);
    description.mutable_placement()->set_epoch(leader.epoch);
    description.set_elected_epoch(leaders_.elected_epoch(shard));
    description.set_available(leaders_.is_available(shard));
    description.set_problem(leaders_.problem(shard));
    description.set_queues(number < queues.size() ? queues[number] : 0);
    description.set_blocked_reason(
        publish_.shards().unavailable_reason(shard, nodes_.find(leader.node)));
    if (description.blocked_reason().empty()) description.set_blocked_reason(description.problem());
  }
}

}  // namespace segue::router
