#pragma once

#include <cstdint>
#include <memory>
#include <string>
#include <vector>

#include "common/service/service.h"
#include "node/node_process.h"
#include "router/router_process.h"

namespace segue::server {

/// Runs a router and a node on one thread. A message passes through both in a single iteration of
/// the event loop. A shutdown stops the router first, so that the node can still confirm its last
/// publishes. See docs/decisions/0083-one-process-for-one-machine.md.
class SingleNodeBroker final : public Service {
 public:
  /// Requires that both have been started, and that `config` lists only them. The references must
  /// outlive this object.
  SingleNodeBroker(const ClusterConfig& config, std::unique_ptr<router::RouterProcess> router,
                   node::NodeProcess& node)
      : config_(config), router_(std::move(router)), node_(node) {}

  void run_iteration() override;
  Duration idle_time() const override;
  void stop(int signal) override;
  bool is_finished() const override { return router_ == nullptr && node_.is_finished(); }
  Status reload(const ClusterConfig& config) override;
  void on_memory_measured(MemoryUse use) override;
  std::uint64_t load_bytes() const override;
  std::string why_not_ready() override;
  std::unique_ptr<metrics::Snapshot> snapshot() override;

 private:
  /// Destroys the router, which has finished, and passes the signals on to the node.
  void stop_node();
  /// Returns the node's part of `bytes`, which is a measurement of the whole process.
  std::uint64_t node_share(std::uint64_t bytes) const;

  const ClusterConfig& config_;
  std::unique_ptr<router::RouterProcess> router_;  // null once it has stopped
  node::NodeProcess& node_;
  std::vector<int> signals_;  // those that arrived while the router existed
};

}  // namespace segue::server
