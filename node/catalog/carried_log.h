#pragma once

#include "common/catalog/catalog_state.h"
#include "node/host/memory_data_center.h"
#include "node/log/command_log.h"

namespace segue::node {

/// Returns true if the catalog's log continues in the log of kCatalogCarrier.
bool is_catalog_replicated(const CatalogState& catalog);

/// Appends the catalog's entries to the replicated log of kCatalogCarrier (docs/decisions/0039).
/// Reactor thread only.
class CarriedLog final : public CommandLog {
 public:
  /// Requires that the node serves the shard. `end` is the catalog's index. `memory` must outlive
  /// the log.
  CarriedLog(MemoryDataCenter& memory, LogIndex end);

  /// Returns CATALOG_UNAVAILABLE unless the node still serves the shard in the same epoch.
  Result<LogIndex> propose(Proposal proposal) override;
  Epoch epoch() const override { return epoch_; }
  LogIndex last_index() const override { return last_; }

 private:
  MemoryDataCenter& memory_;
  const Epoch epoch_;
  LogIndex last_;
};

}  // namespace segue::node
