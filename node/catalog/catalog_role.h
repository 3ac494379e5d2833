#pragma once

#include <memory>
#include <string>

#include "common/base/step.h"
#include "node/catalog/catalog_follower.h"
#include "node/catalog/catalog_leader.h"
#include "node/catalog/stale_leader_detector.h"
#include "node/shards/log/command_log.h"

namespace segue::node {

/// Decides when this node leads the catalog, whom it follows otherwise, and where a leader logs its
/// entries. NodeCatalog carries out the decisions. Each cluster mode has one implementation:
/// StandaloneRole and ReplicatedRole. Reactor thread only.
class CatalogRole {
 public:
  /// What a node that does not lead must do next.
  struct Decision {
    enum class Action { kWait, kLead, kFollow, kStopFollowing };
    Action action = Action::kWait;
    std::string source = {};  // the node to follow
    bool any_source = false;  // see CatalogFollower::accept_any_source()
  };

  virtual ~CatalogRole() = default;

  /// Call once, after the catalog is loaded. Returns kWait if the leader is not decided yet.
  virtual Decision::Action on_loaded(TimePoint now) = 0;
  /// `follower` may be null. `newer_node` is empty, or a reachable node that knows of a handover
  /// that this node has missed.
  virtual Decision next_step(const CatalogFollower* follower, const std::string& newer_node,
                             TimePoint now) = 0;
  /// Returns CORRUPTION if the node stores a queue that an up-to-date catalog would have to know.
  virtual Status check_stored_queues() const = 0;
  /// Call once per loop iteration. `leader` is null unless this node leads. Returns true if
  /// next_step() or step_down() may now have another result.
  virtual bool poll(CatalogLeader* /*leader*/, TimePoint /*now*/) { return false; }

  // ---- Leading

  /// Returns the log for a new leader, or CORRUPTION if this node has lost catalog entries.
  virtual Result<std::unique_ptr<CommandLog>> open_log() = 0;
  /// Call when `leader` has started on that log. Returns the detector that watches over it.
  virtual StaleLeaderDetector on_leading(CatalogLeader& leader, TimePoint now) = 0;
  /// Call on each tick while this node is draining and `successor` could take over from `leader`.
  virtual void on_draining(CatalogLeader& leader, const std::string& successor) = 0;
  /// Makes `leader` resign if it must. Returns kDone once it has resigned and has no entries left
  /// to wait for. The caller must then destroy it. `missed_handover` means that another node has a
  /// higher term.
  virtual Step step_down(CatalogLeader& leader, bool missed_handover) = 0;
};

}  // namespace segue::node
