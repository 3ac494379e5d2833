#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <vector>

#include "common/base/clock.h"

namespace segue::node {

/// Tracks how long each router has been disconnected, so the catalog leader can delete the
/// exclusive queues of dead routers. Not thread-safe.
class RouterIncarnations {
 public:
  /// A router that is disconnected for `grace` is considered dead.
  explicit RouterIncarnations(Duration grace) : grace_(grace) {}

  void up(const std::string& router) { down_since_.erase(router); }
  void down(const std::string& router, TimePoint now) { down_since_.emplace(router, now); }
  /// Gives every disconnected router the full grace period again.
  void restart_grace(TimePoint now) {
    for (auto& [router, since] : down_since_) since = now;
  }

  /// Returns the ids of the routers that have been disconnected long enough to count as dead. A
  /// router is returned only once per disconnection.
  std::vector<std::string> take_dead(TimePoint now) {
    std::vector<std::string> dead;
    for (auto at = down_since_.begin(); at != down_since_.end();) {
      if (now - at->second < grace_) {
        ++at;
        continue;
      }
      dead.push_back(at->first);
      at = down_since_.erase(at);
    }
    return dead;
  }

 private:
  Duration grace_;
  std::map<std::string, TimePoint> down_since_;
};

}  // namespace segue::node
