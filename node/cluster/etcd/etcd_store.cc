#include "node/cluster/etcd/etcd_store.h"

#include <utility>

#include "common/base/check.h"
#include "node/cluster/etcd/etcd_thread.h"

namespace segue::node {

EtcdStore::EtcdStore(EtcdConfig config, std::string cluster, std::function<void()> wakeup)
    : monitor_(config),
      client_(std::move(config), std::move(cluster)),
      wakeup_(std::move(wakeup)),
      thread_([this](const std::stop_token& stop) { run(stop); }) {}

void EtcdStore::exchange(std::vector<RecordSwap> swaps, Duration timeout) {
  SEGUE_CHECK(!exchanging_);
  exchanging_ = true;
  const std::lock_guard lock(mutex_);
  request_.emplace(std::move(swaps), timeout);
  requested_.notify_one();
}

std::optional<Result<StoredRecords>> EtcdStore::take_result() {
  if (!exchanging_) return std::nullopt;
  const std::lock_guard lock(mutex_);
  exchanging_ = !result_.has_value();
  return std::exchange(result_, std::nullopt);
}

void EtcdStore::run(const std::stop_token& stop) {
  prepare_etcd_thread();
  for (;;) {
    std::unique_lock lock(mutex_);
    if (!requested_.wait(lock, stop, [this] { return request_.has_value(); })) return;
    const auto [swaps, timeout] = *std::exchange(request_, std::nullopt);
    lock.unlock();
    Result<StoredRecords> result = client_.exchange(swaps, timeout);
    lock.lock();
    result_ = std::move(result);
    lock.unlock();
    wakeup_();
  }
}

}  // namespace segue::node
