#pragma once

#include <cstdint>

#include "common/base/step.h"
#include "node/catalog/catalog_leadership.h"
#include "node/catalog/catalog_role.h"
#include "node/shards/host/memory_data_center.h"

namespace segue::node {

/// Decides whether this node leads or follows the catalog in a replicated cluster
/// (docs/decisions/0039). Catalog entries are commands in the log of kCatalogShard. That shard's
/// leader is also the catalog leader, so both fail over together and no committed entry is lost.
class ReplicatedRole final : public CatalogRole {
 public:
  /// The references must outlive this object.
  ReplicatedRole(const CatalogLeadership::Options& options, CatalogCopy& copy,
                 MemoryDataCenter& memory)
      : options_(options), copy_(copy), memory_(memory) {}

  /// See NodeCatalog::set_catalog_shard_leader(). Returns true if either node has changed.
  bool set_catalog_shard_leader(const std::string& node, const std::string& source);
  /// Returns the last known catalog leader, which may be down. Also works without replication.
  std::string leader_id() const;

  Decision::Action on_loaded(TimePoint now) override;
  Decision next_step(const CatalogFollower* follower, const std::string& newer_node,
                     TimePoint now) override;
  /// Never fails. A replica's log may refer to queues that this node's catalog does not have yet.
  /// That is safe, because the shard is not served until the catalog has caught up.
  Status check_stored_queues() const override { return {}; }
  /// Applies the catalog entries that have committed in the shard's log.
  bool poll(CatalogLeader* leader, TimePoint now) override;
  Result<std::unique_ptr<CommandLog>> open_log() override;
  StaleLeaderDetector on_leading(CatalogLeader& leader, TimePoint now) override;
  /// Does nothing. Draining moves kCatalogShard, and the catalog's leadership with it.
  void on_draining(CatalogLeader& /*leader*/, const std::string& /*successor*/) override {}
  Step step_down(CatalogLeader& leader, bool missed_handover) override;

 private:
  /// Returns the index of the last catalog entry that has committed in the shard's log. Returns 0
  /// if the log has released all its catalog entries.
  std::uint64_t last_committed() const;
  /// Returns true while a restarted node waits for its own shard log to commit the entries that
  /// catalog.db lacks. Other nodes may have restarted too, and could then only send a snapshot.
  bool awaits_own_log(TimePoint now) const {
    return copy_.state().index() < own_log_end_ && now < own_log_due_;
  }

  const CatalogLeadership::Options& options_;
  CatalogCopy& copy_;
  MemoryDataCenter& memory_;
  std::string shard_leader_;
  std::string source_;
  CatalogIndex own_log_end_;  // the last catalog entry in the shard's log at startup
  TimePoint own_log_due_;
  std::uint64_t epoch_ = 0;  // the shard's epoch when this node last began to lead the catalog
};

}  // namespace segue::node
