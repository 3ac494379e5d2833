#pragma once

#include <cstddef>
#include <cstdint>
#include <list>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <unordered_map>

#include "common/base/cluster_clock.h"
#include "common/base/status.h"
#include "segue/v1/peer.pb.h"

namespace segue::node {

/// Knows the newest epoch of each MQTT client id, and refuses the writes of older connections. See
/// docs/design/mqtt.md.
///
/// The epochs are only in memory, and the routers report them again after a restart. Beyond a fixed
/// number, the oldest are forgotten. Reactor thread only.
class FenceKeeper {
 public:
  /// The approximate memory of one epoch.
  static constexpr std::uint64_t kEntryBytes = 192;
  /// How long a node that has started waits for the reports of the remaining routers. Longer than a
  /// router's maximum reconnect backoff.
  static constexpr Duration kReportWait = std::chrono::seconds(3);

  /// `clock` must outlive this object.
  FenceKeeper(const Clock& clock, std::size_t capacity)
      : clock_(clock), cluster_clock_(clock), capacity_(capacity) {}

  ClusterClock& cluster_clock() { return cluster_clock_; }

  /// Returns true if a newer connection has displaced the one with this epoch. `id` is a fence key
  /// or a producer id. Returns false if it is not fenced.
  bool is_outdated(std::string_view id, std::uint64_t epoch) const;
  /// Records the connection, which makes the earlier ones outdated. Returns STALE_EPOCH if it is
  /// outdated itself.
  Status raise(const v1::Fence& fence);
  /// Raises the fences that a router reports, and adds the outdated ones to `reply`.
  void on_report(const v1::RaiseFences& report, v1::QueueReply& reply);
  /// Records that a router has reported all the fences that it had when its link began.
  void on_router_resumed(const std::string& router);
  /// Returns true if one of `routers` may be about to report a connection that has displaced the
  /// one with this epoch before the node started.
  bool awaits_reports(std::uint64_t epoch, const v1::RouterMembers& routers) const;

 private:
  struct Entry {
    std::string name;  // see fence_names()
    std::uint64_t epoch;
  };
  struct FirstReport {
    TimePoint time;
    std::uint64_t cluster_time;
  };

  const Clock& clock_;
  ClusterClock cluster_clock_;
  const std::size_t capacity_;
  std::list<Entry> entries_;  // least recently raised first
  /// Each key is a view of the name in its entry.
  std::unordered_map<std::string_view, std::list<Entry>::iterator> by_name_;
  std::optional<FirstReport> first_report_;
  std::set<std::string> reported_;  // the routers that have reported within kReportWait
};

}  // namespace segue::node
