#pragma once

#include <cstdint>
#include <map>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "segue/v1/client.pb.h"

namespace segue::router {

/// Derives failovers, moves and alarms by comparing each report of the cluster's status with the
/// previous one. Not thread-safe.
class ClusterEvents {
 public:
  /// Returns the events to log, without their times. Only one router, the recorder, logs events.
  /// Another one still reports the end of an alarm that it has logged.
  std::vector<v1::ClusterEvent> observe(const v1::ClusterStatusOk& status, bool is_recorder);

 private:
  struct Shard {
    std::string leader;
    std::uint64_t epoch = 0;
    std::string home;
    std::set<std::string> replicas;  // their nodes
  };

  void compare_alarms(const v1::ClusterStatusOk& status, bool is_recorder,
                      std::vector<v1::ClusterEvent>& events);
  void compare_shards(const v1::ClusterStatusOk& status, std::vector<v1::ClusterEvent>& events);

  std::map<std::string, bool> alarms_;  // whether this router has logged each, by its title
  std::vector<Shard> shards_;
};

}  // namespace segue::router
