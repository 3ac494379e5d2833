#pragma once

#include <compare>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

namespace segue::node {

/// Names one entry of a replicated log, on all replicas and for ever. Of two logs, the one whose
/// last position compares higher is the more recent.
struct LogPosition {
  std::uint64_t epoch = 0;
  std::uint64_t index = 0;

  // NOLINTNEXTLINE(modernize-use-nullptr): false positive on a defaulted comparison
  auto operator<=>(const LogPosition&) const = default;
};

/// The start of each command in a replicated log. See ShardCommand.header in shard_log.proto.
struct EntryHeader {
  LogPosition position;
  std::uint64_t committed = 0;
  std::uint64_t catalog_index = 0;

  /// Returns the bytes to put before a serialized ShardCommand.
  std::string encode() const;
  /// Returns nullopt unless `command` starts with a valid header. Does not read the rest.
  static std::optional<EntryHeader> read(std::string_view command);
};

}  // namespace segue::node
