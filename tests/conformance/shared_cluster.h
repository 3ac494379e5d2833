#pragma once

#include <chrono>
#include <map>
#include <memory>
#include <string>

#include "tests/fakes/test_cluster.h"

namespace segue::conformance {

/// A router and two nodes, reused by successive test programs. Not thread-safe.
class SharedCluster {
 public:
  /// `yaml` has additional settings.
  explicit SharedCluster(const std::string& yaml = "")
      : cluster_({.routers = 1, .nodes = 2, .shards = 4, .yaml = yaml}) {}

  /// Starts the cluster. Returns false if it does not become ready.
  bool start();
  TestCluster& cluster() { return cluster_; }
  client::Admin& admin() { return connection_->admin(); }
  client::Connection connect(const std::string& name, const std::string& vhost = "") const;

  /// Waits until every node has applied all earlier catalog changes.
  client::Status sync_catalogs();
  /// Waits until every node has synced all earlier WAL records.
  client::Status sync_logs();

 private:
  TestCluster cluster_;
  std::unique_ptr<client::Connection> connection_;
  std::map<std::string, std::string> queues_;  // node id -> a queue on that node
  int changes_ = 0;
};

}  // namespace segue::conformance
