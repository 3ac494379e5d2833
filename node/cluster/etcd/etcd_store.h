#pragma once

#include <condition_variable>
#include <functional>
#include <mutex>
#include <optional>
#include <string>
#include <thread>
#include <utility>
#include <vector>

#include "node/cluster/etcd/etcd_client.h"
#include "node/cluster/etcd/etcd_monitor.h"
#include "node/cluster/replication/record_store.h"

namespace segue::node {

/// Stores the records in etcd, by running an EtcdClient on its own thread.
class EtcdStore final : public RecordStore {
 public:
  /// Does not connect yet. Requires at least one endpoint. `wakeup` is called on the store's thread
  /// when a result is ready, and never after the destructor has returned.
  EtcdStore(EtcdConfig config, std::string cluster, std::function<void()> wakeup);
  /// Cancels a running request. Its swaps may still take effect.
  ~EtcdStore() override { client_.cancel(); }

  void exchange(std::vector<RecordSwap> swaps, Duration timeout) override;
  std::optional<Result<StoredRecords>> take_result() override;
  StoreHealth health() const override { return monitor_.health(); }

 private:
  void run(const std::stop_token& stop);

  EtcdMonitor monitor_;
  EtcdClient client_;
  const std::function<void()> wakeup_;
  bool exchanging_ = false;  // true until the result is taken; reactor thread only

  std::mutex mutex_;  // guards the next two members, which pass between the two threads
  std::optional<std::pair<std::vector<RecordSwap>, Duration>> request_;
  std::optional<Result<StoredRecords>> result_;
  std::condition_variable_any requested_;
  std::jthread thread_;  // last, so that it stops before the other members are destroyed
};

}  // namespace segue::node
