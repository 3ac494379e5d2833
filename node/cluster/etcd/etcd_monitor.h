#pragma once

#include <condition_variable>
#include <mutex>
#include <thread>

#include "common/config/config.h"
#include "node/cluster/replication/record_store.h"

namespace segue::node {

/// Checks every few seconds that each etcd member is healthy, and reads the node's certificate,
/// which can be renewed without a reload. It has its own thread, so that a member that hangs cannot
/// delay a failover. Thread-safe.
class EtcdMonitor {
 public:
  explicit EtcdMonitor(EtcdConfig config);

  /// Returns the result of the latest check.
  StoreHealth health() const;

 private:
  void run(const std::stop_token& stop);

  const EtcdConfig config_;
  mutable std::mutex mutex_;  // guards health_
  StoreHealth health_;
  std::condition_variable_any sleep_;
  std::jthread thread_;  // last, so that it stops before the other members are destroyed
};

}  // namespace segue::node
