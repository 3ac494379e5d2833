#include "node/catalog/carried_log.h"

#include <utility>

#include "common/catalog/replica_sets.h"
#include "node/host/replica_host.h"
#include "node/host/shard_host.h"

namespace segue::node {

bool is_catalog_replicated(const CatalogState& catalog) {
  return catalog.shard_count() > 0 && is_replicated(catalog.placement(kCatalogCarrier));
}

CarriedLog::CarriedLog(MemoryDataCenter& memory, LogIndex end)
    : memory_(memory),
      epoch_(memory.replicas().log(kCatalogCarrier)->leading_epoch()),
      last_(end) {}

Result<LogIndex> CarriedLog::propose(Proposal proposal) {
  ReplicaLog* log = memory_.replicas().log(kCatalogCarrier);
  if (log == nullptr || log->leading_epoch() != epoch_.value ||
      !memory_.shards().status(kCatalogCarrier)->serving) {
    return Status(Code::kCatalogUnavailable, "its leader is changing");
  }
  SEGUE_RETURN_IF_ERROR(log->propose(
      CatalogCommand{last_.next().value, std::move(proposal.command)}, proposal.uses_reserve));
  return last_ = last_.next();
}

}  // namespace segue::node
