#pragma once

#include <string>

#include "common/base/clock.h"
#include "common/config/config.h"
#include "common/process/logging.h"
#include "storage/io/file_system.h"

namespace segue::node {

/// Empties the data directory of a stopped node, so that its next start rebuilds all its replicas.
/// The files are kept in a subdirectory. `reason` is for the log.
///
/// First blocks until etcd shows that `node` is in no shard's in-sync set. Returns false, and
/// changes nothing, if the cluster is not replicated or that does not happen within 20 failure
/// timeouts. Also returns false after logging an I/O error.
bool discard_damaged_data(const ClusterConfig& config, const NodeConfig& node,
                          const std::string& reason, storage::FileSystem& files, const Clock& clock,
                          Logger& log);

}  // namespace segue::node
