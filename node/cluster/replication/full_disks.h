#pragma once

#include <map>
#include <string>

#include "common/base/clock.h"

namespace segue::node {

/// Tracks how long the disk of each node has been full. A disk that hovers around its limit counts
/// as full throughout, so that the substitutes of its replicas are not added and removed in turn.
/// Does no I/O. Reactor thread only.
class FullDisks {
 public:
  enum class Space {
    kFull,    // the node has a disk alarm for lack of space
    kScarce,  // less than twice free_disk_limit is free
    kAmple,
  };

  /// A disk with scarce space stops counting as full after this long without an alarm.
  static constexpr Duration kProbation = std::chrono::seconds(30);

  /// Records the present state of the node's disk. Call on every tick.
  void update(const std::string& node, Space space, TimePoint now) {
    if (space == Space::kFull) {
      shortages_.try_emplace(node, Shortage{now, now}).first->second.last_alarm = now;
    } else if (const auto found = shortages_.find(node); found != shortages_.end()) {
      if (space == Space::kAmple || now - found->second.last_alarm >= kProbation)
        shortages_.erase(found);
    }
  }

  /// Returns how long the node's disk has been full, or zero.
  Duration full_for(const std::string& node, TimePoint now) const {
    const auto found = shortages_.find(node);
    return found != shortages_.end() ? now - found->second.began : Duration::zero();
  }

 private:
  struct Shortage {
    TimePoint began;
    TimePoint last_alarm;
  };

  std::map<std::string, Shortage> shortages_;
};

}  // namespace segue::node
