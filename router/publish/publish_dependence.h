#pragma once

#include <cstdint>
#include <functional>
#include <string_view>

#include "common/routing/routing_budget.h"
#include "router/catalog/catalog_view.h"
#include "router/publish/partition_router.h"
#include "router/publish/publish_queues.h"

namespace segue::router {

/// The objects through which an operation and a publish can affect each other.
struct OperationScope {
  /// The queue that the operation reads, declares, purges or deletes, if any.
  std::string_view queue = {};
  /// The exchange that it declares or deletes, or whose bindings it changes, if any.
  std::string_view exchange = {};
  /// True if it may remove a binding, and with that an auto-delete exchange.
  bool may_unbind = false;
};

/// Finds out whether an operation depends on a publish that has not been stored.
///
/// A routed publish keeps its queues, so only an operation on one of those depends on it. For a
/// publish that is not routed yet, the exchanges on its path count too. It refers to the publish
/// path's state, so create one for each check.
class PublishDependence {
 public:
  /// Returns true for the sequence numbers of the publishes to examine.
  using Selection = std::function<bool(std::uint64_t seq)>;

  PublishDependence(CatalogView& catalog, const PublishQueues& queues,
                    const PartitionRouter& partitions)
      : catalog_(catalog), queues_(queues), partitions_(partitions) {}

  /// Returns true if an operation with `scope` may depend on a selected publish that the session
  /// has admitted. That includes the case that routing the publishes would exceed `budget`.
  bool exists(const Session& session, const OperationScope& scope, const Selection& selects,
              RoutingBudget& budget) const;

 private:
  bool on_routed(const Session& session, const v1::QueueDefinition& queue, const Selection& selects,
                 RoutingBudget& budget) const;
  /// `previous` is the last header that was examined. Its successors often have the same path.
  bool on_unrouted(const IncomingBatch& incoming, const OperationScope& scope,
                   const Selection& selects, std::string_view& previous,
                   RoutingBudget& budget) const;
  bool has_current_catalog(const IncomingBatch& incoming) const;
  /// Returns true if two serialized headers are certain to take the same path.
  bool have_same_path(std::string_view vhost, std::string_view one, std::string_view other) const;
  /// Examines the path that a message with `header` would take now.
  bool on_path(const IncomingBatch& incoming, const v1::MessageHeader& header,
               const OperationScope& scope, RoutingBudget& budget) const;

  CatalogView& catalog_;
  const PublishQueues& queues_;
  const PartitionRouter& partitions_;
};

}  // namespace segue::router
