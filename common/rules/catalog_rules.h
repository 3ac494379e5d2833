#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "common/base/random.h"
#include "common/base/status.h"
#include "common/catalog/catalog_state.h"
#include "common/rules/quota_rules.h"
#include "common/rules/refusing_nodes.h"
#include "segue/v1/catalog.pb.h"

namespace segue {

/// The result of validating a metadata operation, such as a declare, bind or delete.
struct CatalogDecision {
  /// An error if the operation is rejected, in which case there are no changes.
  Status status;
  /// Name of the object that `status` refers to.
  std::string entity;
  /// The changes to apply, in order. Empty if the operation has no effect.
  std::vector<v1::CatalogChange> changes;
  bool created = false;
  bool updated = false;
  /// For a queue declare, the resulting definition.
  v1::QueueDefinition queue;
  /// For a cluster change, the moves that it needs.
  v1::ClusterChangeOk plan;
  /// The cost of matching policies and of preparing a refused change, in the units of
  /// Pattern::Work.
  std::int64_t matching_work = 0;
};

/// Validates operations against the catalog and computes their changes, without applying them. Not
/// thread-safe.
class CatalogRules {
 public:
  /// `random` generates queue names and must outlive this object.
  explicit CatalogRules(Random& random) : random_(random) {}

  /// Validates `operation`, and checks each of its changes against the quotas and `limits`.
  CatalogDecision decide(const CatalogState& state, const v1::CatalogOperation& operation,
                         CatalogLimits limits = {});
  /// Returns the changes that delete a queue, its bindings, and any auto-delete exchanges left
  /// without bindings.
  static std::vector<v1::CatalogChange> deletion(const CatalogState& state,
                                                 const v1::QueueDefinition& queue);

 private:
  std::string new_queue_name(const CatalogState& state, const std::string& vhost);
  /// Adds the changes of `operation` to `decision`, or returns an error and adds none.
  Status dispatch(const CatalogState& state, const v1::CatalogOperation& operation,
                  CatalogDecision& decision);
  Status change_cluster(const CatalogState& state, const v1::ChangeClusterOp& operation,
                        CatalogDecision& decision);
  Status declare_queue(const CatalogState& state, const v1::DeclareQueueOp& operation,
                       const v1::SessionOwner& asker, CatalogDecision& decision);
  static Status redeclare(const v1::QueueDefinition& current, const v1::QueueDefinition& wanted,
                          const v1::DeclareQueueOp& operation, CatalogDecision& decision);

  Random& random_;
  /// From the latest operation of a client. A node's request for a resize has no list of its own,
  /// but usually follows a declare or a policy that had one.
  RefusingNodes refusing_;
  /// When an operator last asked to change the cluster, in Unix milliseconds.
  std::int64_t operator_change_ms_ = 0;
};

/// Returns PRECONDITION_FAILED if the operation's tables and arrays are nested so deeply that a
/// frame or log entry which contains them could not be parsed, if they are far too large, or if a
/// string is not UTF-8.
Status check_nesting(const v1::CatalogOperation& operation);

}  // namespace segue
