#pragma once

#include <cstdint>
#include <deque>
#include <string>
#include <string_view>

#include "storage/io/file_system.h"
#include "storage/wal/wal_recovery.h"

namespace segue::storage {

// A WAL file that is kept only for other nodes is renamed, so that recovery ignores it. A small
// text file beside it, its summary, replaces what recovery would have learned by reading it.

std::string held_wal_name(std::uint64_t number);
std::string held_summary_name(std::uint64_t number);
/// Returns true for the names of both kinds of file.
bool is_held_wal_name(std::string_view name);

std::string encode_held_summary(const WalFileUse& file);

/// Returns the held files in `options.directory`, oldest first. Deletes those that lack an intact
/// summary, or do not precede `log` and the checkpoints. A repair can leave such files.
Result<std::deque<WalFileUse>> load_held_wal(FileSystem& files, const WalRecoveryOptions& options,
                                             const RecoveredWal& log);

}  // namespace segue::storage
