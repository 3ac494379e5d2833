#pragma once

#include "common/base/random.h"
#include "common/base/status.h"
#include "common/config/config.h"
#include "node/catalog/catalog_fetcher.h"
#include "node/catalog/catalog_start.h"
#include "storage/io/file_system.h"

namespace segue::node {

/// Replaces `node`'s catalog.db, which may be missing or damaged, with `source`. `start` describes
/// the node's data after WAL replay. Requires the lock on the data directory.
///
/// Returns INVALID_CONFIG and changes nothing if stored messages would appear in another queue.
/// Unless `accept_loss` is set, does the same if the node has changes or queues that `source`
/// lacks.
Status install_catalog(storage::FileSystem& files, const NodeConfig& node,
                       const CatalogStart& start, FetchedCatalog source, bool accept_loss,
                       Random& random);

}  // namespace segue::node
