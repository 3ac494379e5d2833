#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "common/metrics/snapshot.h"
#include "router/catalog/catalog_view.h"
#include "router/delivery/delivery_path.h"
#include "router/login/authenticator.h"
#include "router/memory/memory_governor.h"
#include "router/nodes/node_table.h"
#include "router/publish/publish_path.h"
#include "router/session/session_table.h"
#include "segue/v1/client.pb.h"

namespace segue::router {

/// The metrics of a router. The constructor copies all of them, except for a histogram that may be
/// read on any thread.
class RouterSnapshot final : public metrics::Snapshot {
 public:
  /// `publish` must stay valid until write() has returned.
  RouterSnapshot(const PublishPath& publish, const DeliveryPath& delivery,
                 const SessionTable& sessions, const MemoryGovernor& memory,
                 const CatalogView& catalog, NodeTable& nodes, const Authenticator& logins,
                 const v1::ClusterStatusOk& status);

  bool collect() override { return false; }
  void write(metrics::Report& report) const override;

 private:
  struct LinkedNode {
    std::string id;
    bool up = false;
    std::int64_t clock_skew_ms = 0;
  };

  const metrics::Histogram& confirm_times_;
  const PublishPath::Counts publishes_;
  const std::uint64_t unconfirmed_;
  const std::uint64_t consumers_;
  const std::uint64_t sessions_;
  const std::uint64_t shed_sessions_;
  const std::uint64_t waiting_logins_;
  const std::uint64_t failed_logins_;
  const std::uint64_t memory_limit_;
  const bool memory_alarm_;
  const bool catalog_complete_;
  const std::int64_t available_shards_;
  const std::int64_t shards_;
  std::vector<LinkedNode> nodes_;
};

}  // namespace segue::router
