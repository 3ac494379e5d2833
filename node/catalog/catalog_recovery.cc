#include "node/catalog/catalog_recovery.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstdint>
#include <string>

#include "common/text/number_format.h"
#include "storage/catalog/catalog_db.h"

namespace segue::node {
namespace {

/// Returns true if the id of a queue on `node` refers to a different queue in `other`.
bool queue_ids_collide(const CatalogState& own, const CatalogState& other,
                       const std::string& node) {
  const auto queues = own.queues_on(node);
  return std::any_of(queues.begin(), queues.end(), [&](const v1::QueueDefinition* queue) {
    const v1::QueueDefinition* same_id = other.find_queue(QueueId(queue->id()));
    return same_id != nullptr &&
           (same_id->vhost() != queue->vhost() || same_id->name() != queue->name());
  });
}

Status discarded_changes_error(const CatalogState& own, const FetchedCatalog& source,
                               const std::string& node) {
  std::uint64_t queues = 0;
  for (const v1::QueueDefinition* queue : own.queues_on(node)) {
    if (!source.state.assigned(QueueId(queue->id()))) ++queues;
  }
  return Status(Code::kInvalidConfig,
                fmt::format("node {} has catalog changes that node {} lacks{}. Nothing was "
                            "changed. To discard them, including the messages of queues that they "
                            "created, use --accept-data-loss (docs/how-to/recover-the-catalog.md)",
                            node, source.node,
                            queues == 0 ? "" : ", with " + counted(queues, "local queue")));
}

/// Advances `catalog` to index `end` without changing any object. The added indexes form a new
/// epoch, so that nobody mistakes them for the entries that had these indexes before.
void skip_catalog_indexes(CatalogState& catalog, std::uint64_t end, Random& random) {
  v1::CatalogEntry entry;
  entry.set_index(end);
  v1::CatalogEpoch& epoch = *entry.add_changes()->mutable_epoch_started();
  epoch.set_id(random.next_u64() | 1);
  epoch.set_first_index(catalog.index().value + 1);
  catalog.apply(entry);
}

}  // namespace

Status install_catalog(storage::FileSystem& files, const NodeConfig& node,
                       const CatalogStart& start, FetchedCatalog source, bool accept_loss,
                       Random& random) {
  const std::string path = node.data_dir + "/catalog.db";
  const Result<PackedEntries> stored = storage::CatalogDb::peek(files, path);
  if (!stored && stored.status().code() != Code::kCorruption) return stored.status();
  CatalogState own;
  if (stored) own.reset(*stored, stored->last_index());
  std::uint64_t log_end = start.durable_end.value;
  for (const v1::CatalogEntry& entry : start.logged) {
    if (entry.index() == own.index().value + 1) own.apply(entry);
    log_end = std::max(log_end, entry.index());
  }

  CatalogState& catalog = source.state;
  // The next start would replay the WAL's later entries over the new catalog. Only the leader can
  // prevent that, by skipping their indexes.
  const bool log_is_longer = log_end > catalog.index().value;
  if (!check_same_catalog(catalog, start.catalog_id, start.highest_queue) ||
      (start.highest_queue.value > 0 && queue_ids_collide(own, catalog, node.id)) ||
      (log_is_longer && !start.is_leader_of(catalog))) {
    return Status(
        Code::kInvalidConfig,
        fmt::format(
            "the data in {} cannot be used with the catalog of node {}. Nothing was changed. Move "
            "the directory away, and use --accept-data-loss (docs/how-to/recover-the-catalog.md)",
            node.data_dir, source.node));
  }
  if (!accept_loss && (log_is_longer || !catalog.contains(own.position()) ||
                       !catalog.assigned(start.highest_queue))) {
    return discarded_changes_error(own, source, node.id);
  }
  if (log_is_longer) skip_catalog_indexes(catalog, log_end, random);

  if (!stored) {
    for (const char* const suffix : {"-wal", "-shm", ""}) {
      SEGUE_RETURN_IF_ERROR(files.remove(path + suffix));
    }
  }
  SEGUE_ASSIGN_OR_RETURN(db, storage::CatalogDb::open(path));
  return db->replace_all(catalog.snapshot(), catalog.index());
}

}  // namespace segue::node
