#pragma once

#include <cstdint>
#include <functional>
#include <optional>
#include <string>

#include "storage/check/check_report.h"
#include "storage/io/file_system.h"
#include "storage/wal/wal_recovery.h"

namespace segue::storage {

/// Verifies all WAL file headers and reads the WAL as recovery does, one group commit at a time.
/// Calls `record` for each record that startup would replay. Returns nothing if the WAL is corrupt
/// or unreadable.
std::optional<RecoveredWal> check_wal(FileSystem& files, CheckReport& report,
                                      const WalRecoveryOptions& options,
                                      const std::function<void(const ReplayedRecord&)>& record);

/// Identifies the node when its `identity` file is lost. Each WAL file header stores a hash of the
/// cluster name and node id. Returns the hash from the first readable header.
std::optional<std::uint64_t> node_hash_in_wal(FileSystem& files, const std::string& directory);

}  // namespace segue::storage
