#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <string>

#include "common/base/step.h"
#include "common/process/logging.h"
#include "node/catalog/catalog_copy.h"
#include "node/shards/host/memory_data_center.h"

namespace segue::node {

/// Drives the resizes of this node's queues. Only a queue's node knows its effective x-partitions,
/// so it asks the catalog for the change. Each sealed partition's node reports its remaining keys,
/// and when it has drained. The requests follow from the current state alone, so they survive any
/// crash or failover. Also records exclusive consumers in the catalog, because they rule out a
/// policy's partitions. Reactor thread only.
class PartitionKeeper {
 public:
  using Submit = std::function<void(const v1::CatalogOperation&)>;

  /// The references must outlive this object.
  PartitionKeeper(const CatalogCopy& catalog, MemoryDataCenter& memory, Logger& log, Submit submit)
      : catalog_(catalog), memory_(memory), log_(log), submit_(std::move(submit)) {}

  /// Call with the effective settings whenever a queue or partition is defined.
  void on_defined(const v1::QueueDefinition& queue);
  void on_tick(TimePoint now);
  /// Call when the leader has no room for a split of the queue. It is requested again later.
  void on_refused(QueueId id, const v1::Error& error, TimePoint now);
  /// Returns why the queue's pending split was refused, or an empty string.
  std::string refusal(QueueId id) const;
  /// Returns the longest time for which a partition on this node has been draining, or 0.
  Duration longest_drain(TimePoint now) const;

 private:
  struct Resize {
    v1::PartitionOp request;
    TimePoint due{};
    std::string refusal = {};
  };
  struct Sealed {
    CatalogIndex seen_at;  // an index that includes the seal
    LogIndex sync{};
    TimePoint due{};
    TimePoint keys_due{};
    std::optional<TimePoint> draining_since = {};  // set at the first tick
    bool warned = false;
  };
  struct Exclusive {
    TimePoint due{};
  };

  /// These return kDone once nothing is left to do.
  Step advance(QueueId id, Exclusive& exclusive, TimePoint now);
  Step advance(QueueId id, Resize& resize, TimePoint now);
  Step advance(QueueId id, Sealed& sealed, TimePoint now);
  /// Reports the keys that a draining partition of `queue` still has, if the catalog lists others.
  void report_keys(const v1::QueueDefinition& queue, QueueId id, Sealed& sealed, TimePoint now);
  /// Logs one warning if the partition's backlog delays a resize for 10 s.
  void warn_if_delayed(const v1::QueueDefinition& partition, Sealed& sealed, TimePoint now);
  void send(const v1::PartitionOp& request, TimePoint now, TimePoint& due);

  const CatalogCopy& catalog_;
  MemoryDataCenter& memory_;
  Logger& log_;
  const Submit submit_;
  std::map<QueueId, Exclusive> exclusives_;  // the consumers that the catalog has yet to record
  std::map<QueueId, Resize> resizes_;
  std::map<QueueId, Sealed> sealed_;
  std::size_t resize_requests_ = 0;  // sent so far
  std::size_t tick_limit_ = 0;  // the value of `resize_requests_` at which this tick stops sending
  TimePoint refusal_warning_due_{};
};

}  // namespace segue::node
