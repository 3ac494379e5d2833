#include "node/etcd/etcd_store.h"

#include <pthread.h>
#include <signal.h>

#include <utility>

#include "common/base/check.h"

namespace segue::node {

EtcdStore::EtcdStore(EtcdConfig config, std::string cluster, std::function<void()> wakeup)
    : client_(std::move(config), std::move(cluster)),
      wakeup_(std::move(wakeup)),
      thread_([this] { run(); }) {}

EtcdStore::~EtcdStore() {
  {
    const std::lock_guard lock(mutex_);
    stopping_ = true;
  }
  requested_.notify_one();
  client_.cancel();
  thread_.join();
}

void EtcdStore::exchange(std::vector<RecordSwap> swaps) {
  SEGUE_CHECK(!exchanging_);
  exchanging_ = true;
  const std::lock_guard lock(mutex_);
  request_ = std::move(swaps);
  requested_.notify_one();
}

std::optional<Result<StoredRecords>> EtcdStore::take_result() {
  if (!exchanging_) return std::nullopt;
  const std::lock_guard lock(mutex_);
  exchanging_ = !result_.has_value();
  return std::exchange(result_, std::nullopt);
}

std::optional<std::vector<RecordSwap>> EtcdStore::next_request() {
  std::unique_lock lock(mutex_);
  requested_.wait(lock, [this] { return stopping_ || request_.has_value(); });
  if (stopping_) return std::nullopt;
  return std::exchange(request_, std::nullopt);
}

void EtcdStore::run() {
  // Leave all signals to the reactor thread. This also keeps SIGPIPE from ending the process.
  sigset_t signals;
  sigfillset(&signals);
  ::pthread_sigmask(SIG_BLOCK, &signals, nullptr);
  ::pthread_setname_np(::pthread_self(), "segue-etcd");
  while (const auto swaps = next_request()) {
    Result<StoredRecords> result = client_.exchange(*swaps);
    {
      const std::lock_guard lock(mutex_);
      result_ = std::move(result);
    }
    wakeup_();
  }
}

}  // namespace segue::node
