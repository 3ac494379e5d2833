#pragma once

#include "common/base/step.h"
#include "node/catalog/catalog_leadership.h"
#include "node/catalog/catalog_role.h"
#include "node/shards/host/memory_data_center.h"

namespace segue::node {

/// The catalog's role without replication (docs/decisions/0033). The member with the highest
/// catalog term leads, and logs to its own WAL. Only the leader itself can pass the leadership on.
/// Nothing guarantees that its disk is intact, so it is checked against the other nodes.
class StandaloneRole final : public CatalogRole {
 public:
  /// `durable_end` is the last catalog entry known to be durable before the restart. The references
  /// must outlive this object.
  StandaloneRole(const CatalogLeadership::Options& options, LogIndex durable_end, CatalogCopy& copy,
                 storage::DiskDataCenter& disk, const MemoryDataCenter& memory, Logger& log)
      : options_(options),
        durable_end_(durable_end),
        copy_(copy),
        disk_(disk),
        memory_(memory),
        log_(log) {}

  /// Returns true from on_leading() until step_down() succeeds.
  bool leads() const { return leads_; }
  /// Makes a leader resign at the next step_down(), because etcd has named another one.
  void supersede() { superseded_ = true; }

  Decision::Action on_loaded(TimePoint now) override;
  Decision next_step(const CatalogFollower* follower, const std::string& newer_node,
                     TimePoint now) override;
  Status check_stored_queues() const override;
  Result<std::unique_ptr<CommandLog>> open_log() override;
  StaleLeaderDetector on_leading(CatalogLeader& leader, TimePoint now) override;
  void on_draining(CatalogLeader& leader, const std::string& successor) override {
    leader.hand_over(successor);
  }
  Step step_down(CatalogLeader& leader, bool missed_handover) override;

 private:
  std::string leader_id() const;

  const CatalogLeadership::Options& options_;
  const LogIndex durable_end_;
  CatalogCopy& copy_;
  storage::DiskDataCenter& disk_;
  const MemoryDataCenter& memory_;
  Logger& log_;
  bool leads_ = false;
  bool superseded_ = false;
};

}  // namespace segue::node
