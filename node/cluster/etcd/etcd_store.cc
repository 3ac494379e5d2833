#include "node/cluster/etcd/etcd_store.h"

#include <pthread.h>
#include <signal.h>

#include <utility>

#include "common/base/check.h"
#include "common/certificates/certificate_expiry.h"
#include "common/process/regular_file.h"

namespace segue::node {

EtcdStore::EtcdStore(EtcdConfig config, std::string cluster, std::function<void()> wakeup)
    : certificate_file_(config.certificate_file),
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
  // Leave all signals to the reactor thread. This also keeps SIGPIPE from ending the process.
  sigset_t signals;
  sigfillset(&signals);
  ::pthread_sigmask(SIG_BLOCK, &signals, nullptr);
  ::pthread_setname_np(::pthread_self(), "segue-etcd");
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
    check_certificate();
  }
}

void EtcdStore::check_certificate() {
  const TimePoint now = SystemClock().now();
  if (certificate_file_.empty() || now < next_certificate_check_) return;
  next_certificate_check_ = now + std::chrono::seconds(5);
  const Result<std::string> pem = read_regular_file(certificate_file_, kMaxConfigBytes);
  certificate_expires_ms_ = pem ? certificate_expiry_ms(*pem) : 0;
}

}  // namespace segue::node
