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

/// Returns the hash of the cluster name and node id that is stored in the first readable WAL file
/// header. Used when the `identity` file, which holds those names, is lost.
std::optional<std::uint64_t> node_hash_in_wal(FileSystem& files, const std::string& directory);

}  // namespace segue::storage
