#include "tests/simulation/faults.h"

#include <fmt/format.h>

#include <algorithm>
#include <string_view>

namespace segue::simulation {

std::vector<Faults::Kind> Faults::all_kinds() {
  using Node = SimulatedNode;
  return {
      {"kill", [](Node& node, Duration) { node.crash(false); }},
      {"power_loss", [](Node& node, Duration) { node.crash(true); }},
      {"torn_write",
       [this](Node& node, Duration) {
         // Most writes fit into one sector, so a random call would hardly ever be torn.
         if (world_.one_in(2)) return node.tear_write_within(300);
         node.cut_power_at(1 + world_.below(100));
       }},
      {"blackout",
       [this](Node&, Duration) {
         for (Node& node : cluster_.nodes()) node.crash(true);
       }},
      {"shutdown", [](Node& node, Duration) { node.shut_down(); }},
      {"full_disk", [](Node& node, Duration time) { node.fill_disk(time); }},
      {"stalled_disk", [](Node& node, Duration time) { node.stall_disk(time); }},
      {"clock_jump",
       [this](Node& node, Duration time) {
         node.set_wall_clock_error(world_.one_in(2) ? time : -time);
       }},
      {"router_crash",
       [this](Node&, Duration) {
         world_.record("router_disturbed");
         world_.pick(cluster_.routers()).crash(world_.one_in(2));
       }},
      {"router_stop",
       [this](Node&, Duration) {
         world_.record("router_disturbed");
         world_.pick(cluster_.routers()).shut_down();
         end_ = std::max(end_, world_.now() + cluster_.config().timeouts.shutdown + 3s);
       }},
      {"pause", [this](Node&, Duration time) { any_server().pause(time); }},
      {"bad_connections",
       [this](Node&, Duration) {
         world_.record("router_disturbed");
         network_.disturb(any_server());
       }},
      {"partition", [this](Node&, Duration time) { isolate(any_server(), time); }},
  };
}

std::vector<Faults::Kind> Faults::replication_kinds() {
  using Node = SimulatedNode;
  Etcd& etcd = cluster_.etcd();
  return {
      {"outage",
       [this](Node& node, Duration time) {
         node.crash(world_.one_in(2));
         node.keep_down(time);
       }},
      // A leader that still reaches the routers logs entries that its successor will not have.
      {"cut_off_from_nodes",
       [this](Node& node, Duration time) {
         for (const Host& other : cluster_.nodes()) network_.partition(node, other, time + 1s);
         end_ += 1s;
       }},
      {"wiped_disk",
       [this](Node& node, Duration) {
         if (cluster_.may_lose_a_disk()) node.replace_disk();
       }},
      {"old_disk_image", [this](Node& node, Duration) { restore_old_image(node); }},
      {"damaged_file",
       [this](Node& node, Duration) {
         if (!cluster_.may_lose_a_disk()) return;
         node.damage_file(world_.random().next_u64(), world_.one_in(3));
       }},
      {"etcd_outage", [&etcd](Node&, Duration time) { etcd.stop(time); }},
      {"etcd_partition", [&etcd](Node& node, Duration time) { etcd.partition(node, time); }},
      {"etcd_lost_replies", [&etcd](Node&, Duration time) { etcd.lose_replies(time); }},
      {"etcd_late_swaps", [&etcd](Node&, Duration time) { etcd.delay_swaps(time); }},
      {"etcd_rollback",
       [this, &etcd](Node&, Duration) {
         if (world_.happened("records_lost")) return;  // the operator needs time to recover
         // A lost disk may have held the only other evidence of the newest record.
         if (!cluster_.may_lose_a_disk()) return;
         etcd.roll_back(world_.one_in(3) ? 0 : world_.below(etcd.revision()));
       }},
  };
}

std::vector<Faults::Kind> Faults::slow_kinds() {
  using Node = SimulatedNode;
  return {
      {"slow_disk",
       [this](Node& node, Duration time) {
         const Duration delay = any_delay();
         const Duration duration = prolong(time);
         const bool all = world_.one_in(4);
         for (Node& other : cluster_.nodes()) {
           if (all || &other == &node) other.slow_down_disk(delay, duration);
         }
       }},
      {"slow_link",
       [this](Node& node, Duration time) {
         const Duration delay = any_delay();
         const Duration duration = prolong(time);
         const Node* only = world_.one_in(3) ? &world_.pick(cluster_.nodes()) : nullptr;
         for (const Node& other : cluster_.nodes()) {
           if (only == nullptr || only == &other) network_.slow_down(node, other, delay, duration);
         }
       }},
      {"slow_etcd",
       [this](Node&, Duration time) {
         const Duration delay = any_delay();
         cluster_.etcd().slow_down(delay, prolong(time));
       }},
  };
}

Duration Faults::any_delay() {
  const Duration least = 20ms * (1 << world_.below(8));
  const Duration delay = least + Duration(world_.below(static_cast<std::uint64_t>(least.count())));
  world_.trace("fault", fmt::format("delays by {} ms", delay / 1ms));
  return delay;
}

Duration Faults::prolong(Duration duration) {
  end_ = std::max(end_, world_.now() + duration + 3s);
  return duration + 3s;
}

/// Takes an image of the disk now, and goes back to it later.
void Faults::restore_old_image(SimulatedNode& node) {
  if (!cluster_.may_lose_a_disk()) return;
  world_.after(world_.up_to(4s), [this, &node, image = node.disk_image()] {
    if (!kinds_.empty() && cluster_.may_lose_a_disk()) node.replace_disk(image);
  });
}

void Faults::start() {
  std::vector<Kind> candidates = all_kinds();
  if (replicated_) {
    std::ranges::copy(replication_kinds(), std::back_inserter(candidates));
    std::ranges::copy(slow_kinds(), std::back_inserter(candidates));
  }
  while (kinds_.empty()) {
    for (const Kind& kind : candidates) {
      if (world_.one_in(3)) kinds_.push_back(kind);
    }
  }
  max_interval_ = 2s + world_.up_to(15s);
  if (cluster_.layout().provokes_claims) {
    max_interval_ = 3s;
    std::ranges::copy_if(candidates, std::back_inserter(kinds_), [](const Kind& kind) {
      return std::string_view(kind.name).starts_with("router_");
    });
  }
  schedule();
  // A move or takeover takes only milliseconds, so faults at random times would rarely hit one.
  world_.on_event([this](std::string_view event) {
    const bool critical =
        event == "shard_sealed" || event == "catalog_handover" || event == "shard_claimed";
    const bool notable =
        event.starts_with("shard_") || event == "catalog_taken_over" || event == "swap_sent";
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
  const Duration duration = world_.up_to(max_duration_);
  end_ = std::max(end_, world_.now() + std::max<Duration>(duration, 3s));
  world_.record("fault");
  world_.record(kind.name);
  world_.trace("fault", fmt::format("{} node={} ms={}", kind.name, node.id(), duration / 1ms));
  kind.inject(node, duration);
}

Host& Faults::any_server() {
  Host* host = &world_.pick(cluster_.nodes());
  if (world_.one_in(3)) {
    host = &world_.pick(cluster_.routers());
    world_.record("router_disturbed");
  }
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
  world_.record("router_disturbed");
}

}  // namespace segue::simulation
