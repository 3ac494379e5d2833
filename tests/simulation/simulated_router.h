#pragma once

#include <memory>
#include <optional>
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
  /// Drains the process as SIGTERM would, and restarts it later.
  void shut_down();
  /// Makes a running router adopt the settings of moves, as SIGHUP would.
  void reload();
  /// Requires is_up().
  const router::Router& process() const { return *router_; }
  /// Returns how often the process has started.
  std::uint64_t starts() const { return starts_; }
  std::uint64_t next_socket_id() { return ++last_socket_id_; }
  /// Passes an event of a TCP socket to the next loop iteration.
  void post(tcp::SocketEvent event) {
    socket_events_.push_back(std::move(event));
    wake();
  }

 private:
  void start();
  void continue_shutdown();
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
  std::optional<TimePoint> shutdown_deadline_;
  bool has_closed_sessions_ = false;  // except those that are leaving
  std::uint64_t starts_ = 0;
  std::uint64_t last_socket_id_ = 0;
  std::vector<tcp::SocketEvent> socket_events_;
  std::unique_ptr<router::Router> router_;
  std::unique_ptr<router::NodeLinks> links_;
};

}  // namespace segue::simulation
