#include "tests/simulation/simulated_router.h"

#include <algorithm>

#include "router/protocols/amqp/protocol.h"
#include "router/protocols/mqtt/protocol.h"

namespace segue::simulation {

SimulatedRouter::SimulatedRouter(World& world, Network& network, const ClusterConfig& config,
                                 std::string name)
    : Host(world, std::move(name)), network_(network), config_file_(config) {
  start();
}

void SimulatedRouter::start() {
  log_.info("process_started");
  config_ = config_file_;
  router::ClientOutput& clients = *this;
  router_ = std::make_unique<router::Router>(config_, id(), clients, clock_, world_.random(), log_);
  router_->add_protocol<router::amqp::Protocol>("amqp");
  router_->add_protocol<router::mqtt::Protocol>("mqtt");
  ++starts_;
  links_ = std::make_unique<router::NodeLinks>(
      config_, id(), *router_,
      [this](const std::string& to) { return network_.connect(*this, to); }, clock_,
      world_.random(), log_);
  network_.listen(*this);
  wake();
}

void SimulatedRouter::crash(bool power_loss) {
  if (!is_up()) return;
  network_.detach(*this, power_loss);
  shutdown_deadline_.reset();
  has_closed_sessions_ = false;
  socket_events_.clear();
  links_.reset();
  router_.reset();
  world_.after(world_.up_to(2s), [this] { start(); });
}

void SimulatedRouter::shut_down() {
  if (!is_up() || shutdown_deadline_) return;
  log_.info("router_stopping");
  shutdown_deadline_ = clock_.now() + config_.timeouts.shutdown;
  router_->begin_drain();
  wake();
}

void SimulatedRouter::reload() {
  if (!is_up()) return;
  config_.moves = config_file_.moves;
  router_->set_limits(config_);
}

/// Imitates RouterProcess, except that it does not wait for TCP clients to read their last frames.
void SimulatedRouter::continue_shutdown() {
  const bool is_late = clock_.now() >= *shutdown_deadline_;
  if (!router_->drained() && !is_late) return;
  if (!std::exchange(has_closed_sessions_, true)) router_->close_sessions();
  if (router_->has_leaving_sessions() && !is_late) return;
  router_->end_grace_period();
  router_->close_sessions();
  links_->close(clock_.now());
  crash(/*power_loss=*/false);
}

Duration SimulatedRouter::iterate() {
  if (!is_up()) return 1h;
  for (WireMessage message; network_.receive(*this, message);) router_->on_client_message(message);
  const TimePoint time = clock_.now();
  const bool more = links_->poll(time);
  for (tcp::SocketEvent& event : std::exchange(socket_events_, {})) router_->on_socket_event(event);
  if (time >= next_tick_) {
    next_tick_ = time + 50ms;
    router_->on_tick();
  }
  router_->end_iteration();
  if (shutdown_deadline_) continue_shutdown();
  if (!is_up()) return 1h;
  if (router_->socket_count() > 0 && router_->has_pending_work()) return 0ns;
  return more ? 0ns : std::min(next_tick_, links_->next_timer()) - time;
}

}  // namespace segue::simulation
