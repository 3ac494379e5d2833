#pragma once

#include <cstddef>
#include <cstdint>
#include <deque>
#include <functional>
#include <map>
#include <string>
#include <vector>

#include "tests/simulation/amqp_publisher.h"
#include "tests/simulation/amqp_reader.h"
#include "tests/simulation/simulation.h"

namespace segue::simulation {

/// The time from publish to delivery for a message that must not wait for other sessions.
inline constexpr Duration kPrompt = 1500ms;

/// A simulation without random faults, in which AMQP clients overload routers with little memory.
/// The native clients run beside them, in the default virtual host.
class FlowRun : public Simulation {
 public:
  static constexpr std::size_t kMaxMessageBytes = 3 << 20;
  /// The virtual hosts of the AMQP clients. Only the second has a quota.
  static constexpr const char* kShop = "shop";
  static constexpr const char* kTenant = "tenant";

  /// Returns a layout for large messages. Consecutive seeds have 1, 3, 8 and a random number of
  /// nodes. A third of the clusters with at least three nodes are replicated.
  static Layout layout_for(std::uint64_t seed, std::uint64_t router_memory_limit);

  /// Starts the cluster.
  FlowRun(std::uint64_t seed, const Layout& layout);

  /// Returns the router that a test overloads.
  SimulatedRouter& busy_router() { return cluster().routers().front(); }
  /// Returns the router for the clients that only prepare or observe a test.
  SimulatedRouter& quiet_router() { return cluster().routers().back(); }
  std::uint64_t router_memory_limit() const { return router_memory_limit_; }
  AmqpLedger& messages() { return messages_; }
  /// Returns a random number from `low` to `high`, including both.
  std::size_t between(std::size_t low, std::size_t high) {
    return low + world().below(high - low + 1);
  }
  ShardId any_shard() {
    return ShardId(static_cast<std::uint16_t>(world().below(Cluster::kShards)));
  }

  /// Sets the max-bytes of kTenant.
  void set_quota(std::uint64_t bytes);
  /// Returns an unused name of a queue on `shard`.
  std::string new_name(const std::string& vhost, ShardId shard);
  /// Declares a durable queue.
  AmqpQueue declare(const std::string& vhost, ShardId shard);
  /// Declares the queue again, and returns the number of its ready messages.
  std::uint64_t count_ready(const AmqpQueue& queue);
  void purge(const AmqpQueue& queue);
  /// Stores `count` messages of `bytes` each, through the quiet router.
  void fill(const AmqpQueue& queue, std::size_t count, std::size_t bytes);

  /// These start a client, which lives as long as this object.
  AmqpPublisher& start_publisher(SimulatedRouter& target, const AmqpPublisher::Plan& plan);
  AmqpReader& start_reader(SimulatedRouter& target, const AmqpReader::Plan& plan);

  /// Runs until `done` returns true. Fails the run with `failure` if that takes more than `limit`.
  void expect_within(Duration limit, const std::string& failure, const std::function<bool()>& done);
  /// Replaces the readers with prompt ones, and checks that all publishers finish and that no
  /// message is lost. Then ends all AMQP sessions, and checks that their memory is returned.
  void drain_and_finish();

 private:
  void declare_vhost(const v1::VhostDefinition& definition);
  /// Makes a call in the queue's virtual host, and returns the message count of the reply.
  std::uint64_t call(const AmqpQueue& queue, AmqpClient::MethodId method,
                     AmqpClient::Arguments arguments);
  /// Checks the routers' memory, now and then every 25 ms.
  void watch_memory();
  /// Returns true if the routers hold no memory for the AMQP sessions, all of which have ended.
  bool is_memory_returned();

  const std::uint64_t router_memory_limit_;
  AmqpLedger messages_{world()};
  std::map<std::string, AmqpClient> admins_;                // by virtual host
  std::map<std::string, std::vector<AmqpQueue>> declared_;  // by virtual host
  std::deque<AmqpPublisher> publishers_;
  std::deque<AmqpReader> readers_;
  int queue_names_ = 0;
};

/// Publishes the messages, and runs until the last has arrived or one has missed its deadline.
void expect_arrival(FlowRun& run, SimulatedRouter& target, const AmqpPublisher::Plan& plan);

}  // namespace segue::simulation
