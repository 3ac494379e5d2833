#pragma once

#include <chrono>
#include <cstdint>
#include <functional>
#include <string>
#include <vector>

#include "common/config/automatic_moves.h"
#include "common/config/config.h"
#include "common/process/machine.h"
#include "router/catalog/catalog_view.h"
#include "router/memory/memory_governor.h"
#include "router/nodes/catalog_leader_tracker.h"
#include "router/publish/publish_path.h"
#include "router/session/session_table.h"
#include "segue/v1/client.pb.h"

namespace segue::router {

/// Builds the cluster status reply from this router's state. Not thread-safe.
class ClusterReport {
 public:
  ClusterReport(const ClusterConfig& config, std::string router_id, const CatalogView& catalog,
                const ShardLeaders& leaders, const CatalogLeaderTracker& catalog_leader,
                NodeTable& nodes, const PublishPath& publish, const MemoryGovernor& memory,
                SessionTable& sessions, const LoopTime& time)
      : router_id_(std::move(router_id)),
        routers_(config.routers),
        memory_limit_(config.find_router(router_id_)->memory_limit),
        configured_shards_(config.shards),
        configured_cluster_(config.cluster),
        configured_leader_(config.catalog_leader),
        link_heartbeat_(config.timeouts.link_heartbeat),
        encrypted_links_(!config.security.cluster_key_files.empty()),
        automatic_moves_(segue::automatic_moves(config)),
        catalog_(catalog),
        leaders_(leaders),
        catalog_leader_(catalog_leader),
        nodes_(nodes),
        publish_(publish),
        memory_(memory),
        sessions_(sessions),
        time_(time) {}

  const std::string& router_id() const { return router_id_; }
  /// Names no queue and no topic, so every user may read the result.
  v1::ClusterStatusOk report() const;
  /// Adds the names behind the alarms, if the session's user may see everything.
  v1::ClusterStatusOk report_for(SessionId reader) const;
  /// Adds the statistics of this router.
  void add_statistics(v1::RouterDescription& description) const;
  void set_resident_bytes(std::uint64_t bytes) { resident_bytes_ = bytes; }
  void set_listeners(std::vector<v1::Listener> listeners) { listeners_ = std::move(listeners); }
  void set_automatic_moves(AutomaticMoves setting) { automatic_moves_ = setting; }
  /// Returns the setting moves.automatic, with its default resolved for this cluster.
  AutomaticMoves automatic_moves() const;

 private:
  bool is_down(const std::string& router) const;
  void add_unreachable_nodes(v1::RouterDescription& router) const;
  std::uint64_t milliseconds_since(TimePoint start) const;
  /// Returns this router and those in the catalog, starting with the configured ones.
  std::vector<RouterConfig> current_routers() const;
  void add_routers(v1::ClusterStatusOk& status) const;
  void add_nodes(v1::ClusterStatusOk& status) const;
  void add_versions(v1::ClusterStatusOk& status) const;
  void add_shards(v1::ClusterStatusOk& status) const;
  bool is_catalog_nearly_full() const;
  void add_largest_queues(v1::ClusterStatusOk& status) const;
  void describe_lost_catalog(v1::ClusterStatusOk& status) const;

  const std::string router_id_;
  const std::vector<RouterConfig> routers_;
  const std::uint64_t memory_limit_;
  const std::uint32_t configured_shards_;
  const std::string configured_cluster_;
  const std::string configured_leader_;
  const std::chrono::milliseconds link_heartbeat_;
  const bool encrypted_links_;
  const std::string machine_ = machine_name();
  std::uint64_t resident_bytes_ = 0;
  std::vector<v1::Listener> listeners_;
  AutomaticMoves automatic_moves_;
  const CatalogView& catalog_;
  const ShardLeaders& leaders_;
  const CatalogLeaderTracker& catalog_leader_;
  NodeTable& nodes_;
  const PublishPath& publish_;
  const MemoryGovernor& memory_;
  SessionTable& sessions_;
  const LoopTime& time_;
  const TimePoint started_ = time_.now;
};

}  // namespace segue::router
