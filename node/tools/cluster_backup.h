#pragma once

#include <string>
#include <vector>

#include "common/base/clock.h"
#include "common/base/status.h"
#include "storage/backup/offline_backup.h"

namespace segue::node {

/// A node's directory that a backup or restore has written.
struct CopiedNode {
  std::string directory;
  storage::BackupManifest manifest;
};

/// Like storage::back_up(), but `directory` may also be the parent of several data directories.
/// Each is then copied to the subdirectory of `target` that has the same name. A failure removes
/// all copies.
Result<std::vector<CopiedNode>> back_up_nodes(storage::FileSystem& files, const Clock& clock,
                                              const std::string& directory,
                                              const std::string& target,
                                              const storage::BackupProgress& progress);

/// Like storage::restore(), but `source` may also be the parent of a cluster's backups. Each is
/// then restored to the subdirectory of `directory` that has the same name. A failure removes all
/// copies.
///
/// Returns CORRUPTION if a cluster's backup lacks the catalog leader or a node that owns shards.
Result<std::vector<CopiedNode>> restore_nodes(storage::FileSystem& files, const std::string& source,
                                              const std::string& directory,
                                              const storage::BackupProgress& progress);

}  // namespace segue::node
