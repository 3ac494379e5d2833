#pragma once

#include <string>

#include "common/base/status.h"
#include "storage/backup/offline_backup.h"

namespace segue::node {

/// Reads one queue from the backup of a cluster or a node, as it was when the backup was taken.
/// Does not change the backup, opens no socket and runs no timer.
///
/// Writes the file `queue` in the existing directory `scratch`, which also gets a copy of the
/// backup of each node that has messages of the queue. The file is a sequence of length-delimited
/// messages: a CatalogEntry with the queue and its bindings, and then for each page a BrowseOk and
/// a BytesValue with its bodies. It is not a stable format.
///
/// Returns NOT_FOUND if the backup lacks the queue, or the node that has its messages. Also returns
/// the errors of check_cluster_backup() and storage::restore().
Status extract_queue(storage::FileSystem& files, const std::string& backup,
                     const std::string& vhost, const std::string& name, const std::string& scratch,
                     const storage::BackupProgress& progress);

}  // namespace segue::node
