#pragma once

#include <functional>
#include <string>
#include <vector>

#include "demo/demo_cluster.h"
#include "segue/client.h"

namespace segue::demo {

/// The steps of the demo that change the cluster's size. Each step reports its own error and
/// returns false if the demo cannot continue. Not thread-safe.
class ResizeSteps {
 public:
  /// The services of the surrounding run.
  class Runner {
   public:
    virtual ~Runner() = default;
    /// Waits until `done` returns true. Returns false on an interrupt, a timeout or a process exit.
    virtual bool wait_until(const std::string& waiting_for, const std::function<bool()>& done) = 0;
    /// Ends the run with `exit_code`, and returns false.
    virtual bool give_up(int exit_code, const std::string& why) = 0;
    virtual void print_step(const std::string& line) = 0;
  };

  /// The arguments must outlive this object.
  ResizeSteps(Runner& runner, DemoCluster& cluster, client::Connection& connection)
      : runner_(runner), cluster_(cluster), connection_(connection) {}

  /// Starts `count` more nodes and adds them to the cluster.
  bool add_nodes(std::uint32_t count);
  /// Moves `shard` to `target`, and kills and restarts the source while it is copying.
  bool move_with_kill(std::uint32_t shard, const std::string& target);
  bool rebalance();
  /// Drains and removes the nodes, and waits for their processes to exit.
  bool remove_nodes(const std::vector<std::string>& ids);

 private:
  bool succeeded(const Status& status);
  bool request(const client::ClusterChange& change);
  bool wait_until_settled(const std::string& waiting_for);

  Runner& runner_;
  DemoCluster& cluster_;
  client::Connection& connection_;
};

}  // namespace segue::demo
