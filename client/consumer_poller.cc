#include "segue/consumer_poller.h"

#include <atomic>
#include <condition_variable>
#include <mutex>
#include <utility>

#include "client/consumer_core.h"
#include "client/link/fork_safety.h"

namespace segue::client {

struct ConsumerPoller::Watch {
  std::weak_ptr<ConsumerCore> consumer;
  std::uint64_t key = 0;
};

/// Shared with the I/O threads, which may add to it after the poller is gone.
struct ConsumerPoller::ReadyList {
  const ForkGuard fork;
  std::atomic<std::uint64_t> last_key{0};  // the only key that a forked child can read safely
  std::mutex mutex;
  std::condition_variable added;
  std::vector<Watch> watches;
};

ConsumerPoller::ConsumerPoller() : ready_(share_within_process(new ReadyList())) {}

ConsumerPoller::~ConsumerPoller() = default;

Status ConsumerPoller::add(Consumer& consumer, std::uint64_t key) {
  ConsumerCore& core = *consumer.core_;
  if (core.is_inherited() || ready_->fork.is_inherited()) return inherited_error();
  if (core.has_handler()) {
    return Error{ErrorCode::kNotAllowed, core.queue(), "cannot poll a consumer that has a handler"};
  }
  if (!core.claim_for_poller()) {
    return Error{ErrorCode::kNotAllowed, core.queue(),
                 "the consumer has already been added to a poller"};
  }
  ready_->last_key = key;
  arm({consumer.core_, key});
  return {};
}

void ConsumerPoller::arm(const Watch& watch) {
  const auto consumer = watch.consumer.lock();
  if (consumer == nullptr) return;
  consumer->call_when_ready([ready = ready_, watch] {
    {
      const std::lock_guard lock(ready->mutex);
      ready->watches.push_back(watch);
    }
    ready->added.notify_one();
  });
}

std::vector<std::uint64_t> ConsumerPoller::wait(std::chrono::milliseconds timeout) {
  if (ready_->fork.is_inherited()) return {ready_->last_key};
  const TimePoint deadline = std::chrono::steady_clock::now() + bounded_timeout(timeout);
  std::vector<std::uint64_t> keys;
  while (keys.empty()) {
    for (const Watch& watch : std::exchange(reported_, {})) arm(watch);
    {
      std::unique_lock lock(ready_->mutex);
      if (!ready_->added.wait_until(lock, deadline, [&] { return !ready_->watches.empty(); }))
        break;
      reported_.swap(ready_->watches);
    }
    // A consumer may have been drained or closed since it became ready.
    for (const Watch& watch : reported_) {
      const auto consumer = watch.consumer.lock();
      if (consumer != nullptr && consumer->is_ready()) keys.push_back(watch.key);
    }
  }
  return keys;
}

}  // namespace segue::client
