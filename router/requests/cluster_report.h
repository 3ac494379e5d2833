#pragma once

#include <chrono>
#include <cstdint>
#include <functional>
#include <string>
#include <vector>

#include "common/config/config.h"
#include "router/catalog/catalog_view.h"
#include "router/nodes/catalog_leader_tracker.h"
#include "router/publish/inflight_publishes.h"
#include "router/session/session_table.h"
#include "segue/v1/client.pb.h"

namespace segue::router {

/// Builds the cluster status reply from this router's state. Not thread-safe.
class ClusterReport {
 public:
  struct Self {
    std::string router_id;
    std::vector<RouterConfig> routers;
    std::string catalog_leader;
    std::chrono::milliseconds link_heartbeat{};
    TimePoint started{};
    std::uint32_t pid = 0;
    std::string machine;
  };

  ClusterReport(Self self, const CatalogView& catalog, const ShardLeaders& leaders,
                const CatalogLeaderTracker& catalog_leader, NodeTable& nodes,
                const InflightPublishes& shards, const SessionTable& sessions, const LoopTime& time)
      : self_(std::move(self)),
        catalog_(catalog),
        leaders_(leaders),
        catalog_leader_(catalog_leader),
        nodes_(nodes),
        shards_(shards),
        sessions_(sessions),
        time_(time) {}

  v1::ClusterStatusOk report() const;
  void set_resident_bytes(std::uint64_t bytes) { resident_bytes_ = bytes; }

 private:
  bool is_down(const std::string& router) const;
  std::uint64_t milliseconds_since(TimePoint start) const;
  /// Returns this router and those in the catalog, starting with the configured ones.
  std::vector<RouterConfig> current_routers() const;
  void add_routers(v1::ClusterStatusOk& status) const;
  void add_nodes(v1::ClusterStatusOk& status) const;
  void add_shards(v1::ClusterStatusOk& status) const;

  Self self_;
  std::uint64_t resident_bytes_ = 0;
  const CatalogView& catalog_;
  const ShardLeaders& leaders_;
  const CatalogLeaderTracker& catalog_leader_;
  NodeTable& nodes_;
  const InflightPublishes& shards_;
  const SessionTable& sessions_;
  const LoopTime& time_;
};

}  // namespace segue::router
