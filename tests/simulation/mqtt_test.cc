#include <fmt/format.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <deque>

#include "tests/fakes/environment.h"
#include "tests/fakes/sanitized.h"
#include "tests/simulation/mqtt_device.h"
#include "tests/simulation/simulation.h"

namespace segue::simulation {
namespace {

/// Adds three MQTT devices to a random run, and returns its failure.
std::string run_with_devices(std::uint64_t seed, Layout layout) {
  layout.floods = false;
  Simulation simulation(seed, layout);
  std::deque<MqttDevice> devices;
  for (const char* name : {"d1", "d2", "d3"})
    devices.emplace_back(simulation.world(), simulation.cluster(), name);
  simulation.run_until("the devices subscribe",
                       [&] { return std::ranges::all_of(devices, &MqttDevice::is_subscribed); });
  for (MqttDevice& device : devices) device.publish_for(6s);
  simulation.run_random();
  for (const MqttDevice& receiver : devices) {
    for (const MqttDevice& sender : devices) {
      simulation.run_until(receiver.id() + " has all messages of " + sender.id(),
                           [&] { return receiver.has_all_of(sender); });
    }
  }
  fmt::print("seed {}: d1 has published {} messages\n", seed, devices[0].published());
  const std::string& failure = simulation.world().failure();
  // A node that is short of memory forgets producers early, which ends the guarantee for resends.
  if (simulation.world().happened("producer_window_shortened") && failure.starts_with("repeated"))
    return "";
  // A known limit of restoring etcd from a snapshot.
  const bool is_forked = simulation.world().happened("record_forked");
  return is_forked && failure.starts_with("no progress") ? "" : failure;
}

TEST(MqttSimulation, Qos2IsExactlyOnceAndInOrder) {
  const std::uint64_t first = number_from_environment("SEGUE_SIMULATION_SEED", 1);
  const std::uint64_t count = number_from_environment(
      "SEGUE_SIMULATION_SEEDS", is_soak() ? 2000 : 40 / (SEGUE_SANITIZED ? 8 : 1));
  for (std::uint64_t seed = first; seed < first + count; ++seed) {
    const Layout layout = seed % 3 == 0 ? Layout::random_replicated(seed) : Layout();
    EXPECT_EQ(run_with_devices(seed, layout), "") << "seed " << seed;
  }
}

}  // namespace
}  // namespace segue::simulation
