#pragma once

#include <algorithm>
#include <chrono>
#include <condition_variable>
#include <cstdint>
#include <map>
#include <memory>
#include <mutex>
#include <set>
#include <string>
#include <vector>

#include "segue/publisher.h"

namespace segue::conformance {

/// Records a publisher's confirms, rejections and returns by sequence number. Thread-safe.
class PublishRecorder {
 public:
  void listen(client::Publisher& publisher, const std::shared_ptr<PublishRecorder>& self) {
    publisher.on_confirm([self](const client::ConfirmEvent& event) { self->add(event); });
    publisher.on_return([self](const client::ReturnedMessage& returned) {
      const std::lock_guard lock(self->mutex_);
      self->returned_.insert(returned.seq);
    });
  }
  /// Waits until `seq` messages are confirmed or rejected. Returns false on timeout.
  bool wait_for(std::uint64_t seq, std::chrono::milliseconds timeout) {
    std::unique_lock lock(mutex_);
    return more_.wait_for(lock, timeout, [&] { return settled_ >= seq; });
  }
  bool is_returned(std::uint64_t seq) const {
    const std::lock_guard lock(mutex_);
    return returned_.contains(seq);
  }
  /// Returns the sorted names of the queues that rejected message `seq`.
  std::vector<std::string> refusing(std::uint64_t seq) const {
    const std::lock_guard lock(mutex_);
    const auto found = refused_.find(seq);
    return found == refused_.end() ? std::vector<std::string>{} : found->second;
  }

 private:
  void add(const client::ConfirmEvent& event) {
    const std::lock_guard lock(mutex_);
    for (const client::SeqRange& range : event.confirmed) settled_ += range.count();
    for (const client::Rejection& rejection : event.rejected) {
      settled_ += rejection.seqs.count();
      for (std::uint64_t seq = rejection.seqs.first; seq <= rejection.seqs.last; ++seq) {
        refused_[seq] = rejection.queues;
        std::sort(refused_[seq].begin(), refused_[seq].end());
      }
    }
    more_.notify_all();
  }

  mutable std::mutex mutex_;
  std::condition_variable more_;
  std::uint64_t settled_ = 0;  // number of confirmed or rejected messages
  std::set<std::uint64_t> returned_;
  std::map<std::uint64_t, std::vector<std::string>> refused_;
};

}  // namespace segue::conformance
