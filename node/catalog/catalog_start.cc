#include "node/catalog/catalog_start.h"

#include <fmt/format.h>

#include "common/catalog/replica_sets.h"
#include "node/catalog/catalog_leader.h"

namespace segue::node {

bool CatalogStart::is_leader_of(const CatalogState& catalog) const {
  if (is_replicated(catalog.placement(kCatalogShard))) return false;
  return catalog.members().empty() ? leads : catalog.leader().id() == node_id;
}

Status check_catalog_start(const PackedEntries& stored, const CatalogStart& start) {
  CatalogState state;
  state.reset(stored, stored.last_index());
  SEGUE_RETURN_IF_ERROR(
      replay_catalog(state, start.logged, [&state](const v1::CatalogEntry& entry) {
        if (entry.index() != state.index().value + 1) return false;
        state.apply(entry);
        return true;
      }));
  SEGUE_RETURN_IF_ERROR(check_catalog_matches(state, start.cluster));
  SEGUE_RETURN_IF_ERROR(check_same_catalog(state, start.catalog_id, start.highest_queue));
  // Only the leader's catalog must be complete. A follower fetches missing entries from the leader.
  if (!start.is_leader_of(state)) return {};
  SEGUE_RETURN_IF_ERROR(check_reaches_durable_end(state, start.durable_end));
  return check_knows_queues(state, start.highest_queue);
}

Status replay_catalog(const CatalogState& state, const PackedEntries& entries,
                      const std::function<bool(const v1::CatalogEntry&)>& apply) {
  for (const v1::CatalogEntry& entry : entries) {
    if (entry.index() <= state.index().value) continue;
    if (apply(entry)) continue;
    return Status(
        Code::kCorruption,
        fmt::format("catalog entries are missing: catalog.db ends at {}, but the log continues at "
                    "{}. Restore catalog.db, or run the node once with --recover-catalog",
                    state.index().value, entry.index()));
  }
  return {};
}

Status check_reaches_durable_end(const CatalogState& state, LogIndex durable_end) {
  if (state.index().value >= durable_end.value) return {};
  return Status(
      Code::kCorruption,
      fmt::format(
          "catalog.db and the log in wal/ end at catalog index {}, but index {} was durable: "
          "catalog.db or log files were removed, truncated or replaced by older copies. Nothing "
          "was changed. Restore them, or run the node once with --recover-catalog. To "
          "accept the loss, back up the directory and remove its log_ends file",
          state.index().value, durable_end.value));
}

Status check_knows_queues(const CatalogState& state, QueueId highest_queue) {
  if (state.assigned(highest_queue)) return {};
  return Status(Code::kCorruption,
                fmt::format("this node has messages for queue id {}, which its catalog never "
                            "assigned: catalog.db is missing, empty or from an older copy. Restore "
                            "it, or run the node once with --recover-catalog",
                            highest_queue.value));
}

Status check_same_catalog(const CatalogState& state, std::uint64_t catalog_id,
                          QueueId highest_queue) {
  const CatalogPosition messages{highest_queue.value == 0 ? 0 : catalog_id, {}};
  if (state.position().fits(messages)) return {};
  return Status(
      Code::kCorruption,
      "catalog.db belongs to a different catalog than this node's messages, so its queue ids refer "
      "to other queues. Nothing was changed. Restore the original catalog.db, or run the node "
      "once with --recover-catalog (docs/how-to/recover-the-catalog.md)");
}

}  // namespace segue::node
