#pragma once

#include <chrono>
#include <cstdint>
#include <map>
#include <memory>
#include <string>

#include "common/base/loop_time.h"

namespace segue::router {

/// Limits the large headers that a virtual host has in flight to the nodes, if they go to several
/// queues. Each shard searches its copy of a header for its queues' keys, which takes a node far
/// longer than the router needs to send it. Other tenants' publishes would wait behind that work.
/// Not thread-safe.
class HeaderWindow {
 public:
  explicit HeaderWindow(const LoopTime& time) : time_(time) {}

  bool has_room(const std::string& vhost) {
    const auto found = windows_.find(vhost);
    if (found == windows_.end() || found->second->bytes < kWindowBytes) return true;
    if (time_.now < found->second->sent_at + kMaxWait) return false;
    windows_.erase(found);
    return true;
  }

  /// Counts the headers of one shard's publish for as long as the result exists.
  std::shared_ptr<const void> reserve(const std::string& vhost, std::uint64_t bytes) {
    if (!windows_.contains(vhost)) {
      std::erase_if(windows_, [](const auto& entry) { return entry.second->bytes == 0; });
      windows_[vhost] = std::make_shared<Window>();
    }
    const std::shared_ptr<Window> window = windows_[vhost];
    window->bytes += bytes;
    window->sent_at = time_.now;
    return {window.get(), [window, bytes](const void*) { window->bytes -= bytes; }};
  }

 private:
  /// In the worst case, a node needs about 40 ms for these bytes.
  static constexpr std::uint64_t kWindowBytes = 1 << 20;
  /// A full window is replaced after this time, so that a node that is down or blocked delays
  /// neither the other nodes nor the session's acknowledgements.
  static constexpr Duration kMaxWait = std::chrono::milliseconds(250);

  struct Window {
    std::uint64_t bytes = 0;
    TimePoint sent_at;
  };

  const LoopTime& time_;
  std::map<std::string, std::shared_ptr<Window>> windows_;  // by virtual host
};

}  // namespace segue::router
