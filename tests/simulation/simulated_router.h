#pragma once

#include <memory>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "common/base/running_clock.h"
#include "router/node_links.h"
#include "router/router.h"
#include "tests/simulation/network.h"

namespace segue::simulation {

/// Runs a real router on a simulated machine.
class SimulatedRouter final : public Host, private router::ClientOutput {
 public:
  /// Starts the process. Each restart reads `config` again.
  SimulatedRouter(World& world, Network& network, const ClusterConfig& config, std::string name);

  bool is_up() const override { return router_ != nullptr; }
  /// Ends the process at once, and restarts it later.
  void crash(bool power_loss);

 private:
  void start();
  Duration iterate() override;
  bool send(std::string_view peer, std::string header, const std::vector<SharedBytes>& bodies,
            bool /*with_bodies*/, ZmqSocket::Bound /*bound*/) override {
    return network_.reply(std::string(peer), std::move(header), bodies);
  }

  Network& network_;
  const ClusterConfig& config_file_;
  ClusterConfig config_;
  RunningClock clock_{*this};
  TimePoint next_tick_{};
  std::unique_ptr<router::Router> router_;
  std::unique_ptr<router::NodeLinks> links_;
};

}  // namespace segue::simulation
