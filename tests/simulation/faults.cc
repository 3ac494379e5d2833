#include "tests/simulation/faults.h"

#include <fmt/core.h>

#include <string_view>

namespace segue::simulation {

std::vector<Faults::Kind> Faults::all_kinds() {
  using Node = SimulatedNode;
  return {
      {"kill", [](Node& node, Duration) { node.crash(false); }},
      {"power_loss", [](Node& node, Duration) { node.crash(true); }},
      {"torn_write", [this](Node& node, Duration) { node.cut_power_at(1 + world_.below(100)); }},
      {"blackout",
       [this](Node&, Duration) {
         for (Node& node : cluster_.nodes()) node.crash(true);
       }},
      {"shutdown", [](Node& node, Duration) { node.shut_down(); }},
      {"full_disk", [](Node& node, Duration time) { node.fill_disk(time); }},
      {"slow_disk", [](Node& node, Duration time) { node.stall_disk(time); }},
      {"clock_jump",
       [this](Node& node, Duration time) {
         node.set_wall_clock_error(world_.one_in(2) ? time : -time);
       }},
      {"router_crash",
       [this](Node&, Duration) { world_.pick(cluster_.routers()).crash(world_.one_in(2)); }},
      {"pause", [this](Node&, Duration time) { any_server().pause(time); }},
      {"bad_connections", [this](Node&, Duration) { network_.disturb(any_server()); }},
      {"partition", [this](Node&, Duration time) { isolate(any_server(), time); }},
  };
}

void Faults::start() {
  while (kinds_.empty()) {
    for (const Kind& kind : all_kinds()) {
      if (world_.one_in(3)) kinds_.push_back(kind);
    }
  }
  max_interval_ = 2s + world_.up_to(15s);
  schedule();
  // A move takes only milliseconds, so faults at random times would rarely interrupt one.
  world_.on_event([this](std::string_view event) {
    const bool critical = event == "shard_sealed" || event == "catalog_handover";
    const bool notable = event.starts_with("shard_") || event == "catalog_taken_over";
    if (!(critical || notable) || !world_.one_in(critical ? 2 : 15)) return;
    world_.after(world_.up_to(30ms), [this] { inject(); });
  });
}

void Faults::stop() {
  kinds_.clear();
  for (SimulatedNode& node : cluster_.nodes()) node.heal();
}

void Faults::schedule() {
  world_.after(world_.up_to(max_interval_), [this] {
    inject();
    if (!kinds_.empty()) schedule();
  });
}

void Faults::inject() {
  if (kinds_.empty()) return;
  const Kind& kind = world_.pick(kinds_);
  SimulatedNode& node = world_.pick(cluster_.nodes());
  const Duration duration = world_.up_to(kMaxDuration);
  world_.record("fault");
  world_.record(kind.name);
  world_.trace("fault", fmt::format("{} node={} ms={}", kind.name, node.id(), duration / 1ms));
  kind.inject(node, duration);
}

Host& Faults::any_server() {
  Host* host = &world_.pick(cluster_.nodes());
  if (world_.one_in(3)) host = &world_.pick(cluster_.routers());
  world_.trace("fault", "affects " + host->id());
  return *host;
}

/// Cuts a random subset of the host's paths, each in one direction or both.
void Faults::isolate(const Host& host, Duration duration) {
  const auto cut = [&](const Host& other) {
    if (!world_.one_in(3)) network_.partition(host, other, duration);
    if (!world_.one_in(3)) network_.partition(other, host, duration);
  };
  for (const Host& other : cluster_.nodes()) cut(other);
  for (const Host& other : cluster_.routers()) cut(other);
}

}  // namespace segue::simulation
