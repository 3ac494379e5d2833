#pragma once

#include <cstdint>
#include <functional>
#include <string>
#include <vector>

#include "common/base/ids.h"
#include "common/base/status.h"
#include "common/catalog/catalog_state.h"

namespace segue::node {

/// Facts gathered at startup, against which catalog.db is validated.
struct CatalogStart {
  std::vector<v1::CatalogEntry> logged;  // entries in the log; may overlap catalog.db
  LogIndex durable_end;                  // the catalog was durable at least up to this index
  bool leads = false;                    // this node leads the catalog
  std::string cluster;                   // from the configuration
  std::uint32_t shard_count = 0;
  QueueId highest_queue;      // highest queue id with messages on this node
  std::uint64_t history = 0;  // random id of the catalog that the stored messages belong to
};

/// Checks that the node can start with `stored`, the contents of catalog.db. Returns CORRUPTION if
/// part of the catalog is lost, or INVALID_CONFIG if it belongs to another cluster. Read-only, so a
/// refused start leaves the data untouched.
Status check_catalog_start(const v1::CatalogEntry& stored, const CatalogStart& start);

// ---- Individual checks. Each fails with CORRUPTION and a recovery hint.

/// Calls `apply` for each entry that is newer than `state`. `apply` must return false if earlier
/// entries are missing. The replay then fails with CORRUPTION.
Status replay_catalog(const CatalogState& state, const std::vector<v1::CatalogEntry>& entries,
                      const std::function<bool(const v1::CatalogEntry&)>& apply);
Status check_reaches_durable_end(const CatalogState& state, LogIndex durable_end);
/// Detects a lost or outdated catalog. Fails if the node stores a queue whose id is higher than any
/// id that the catalog has assigned.
Status check_knows_queues(const CatalogState& state, QueueId highest_queue);
/// Fails if the stored messages belong to a different catalog, in which the same queue ids meant
/// other queues. `history` is the catalog id that was saved with the messages.
Status check_same_history(const CatalogState& state, std::uint64_t history, QueueId highest_queue);

}  // namespace segue::node
