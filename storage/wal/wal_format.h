#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "common/base/status.h"

namespace segue::storage {

// The on-disk layout of the WAL. A "group" is one group commit: a batch of records written
// together. The structs below describe the fields. All numbers are little-endian. The recovery
// rules are in docs/reference/storage-format.md.
//
//   <16 decimal digits>.wal:  [file header, 1 block][group][group]...
//   <anything>.spare:         a file kept for recycling; its content is ignored
//
//   file header            group (starts at a block)       record
//    0  u64 magic           0  u32 magic                    0  u32 magic
//    8  u32 version         4  u32 records                  4  u16 shard
//   12  u32 blocks          8  u64 sequence                 6  u16 type (1: command)
//   16  u64 file number    16  u64 synced                   8  u32 command bytes
//   24  u64 node hash      24  u64 first                   12  u32 body bytes
//   32  u64 salt           32  u64 bytes                   16  u64 epoch
//   40  u64 checksum       40  u64 checksum                24  u64 index
//                          48  records, back to back       32  u64 group sequence
//                              zeros up to the next block  40  u64 checksum of command and bodies
//                                                          48  u64 checksum
//                                                          56  command, bodies
//
// Each `checksum` is the XXH3-64 of the preceding header bytes. Group and record checksums use a
// seed that is unique to the file and changes when the file is recycled. The seed keeps recovery
// from mistaking leftover data or a message body for a valid record.

/// The alignment required by O_DIRECT. Every group commit starts at a multiple of it.
inline constexpr std::uint64_t kWalBlock = 4096;
inline constexpr std::uint32_t kWalVersion = 1;
/// The maximum size of one group commit, unless a single record is larger. 1 MiB was fastest in
/// measurements.
inline constexpr std::uint64_t kWalGroupBytes = 1u << 20;
/// The maximum size of one WAL record in bytes, including its message bodies.
inline constexpr std::uint64_t kWalMaxPayload = 1u << 30;

inline constexpr std::uint64_t wal_round_up(std::uint64_t bytes) {
  return (bytes + kWalBlock - 1) / kWalBlock * kWalBlock;
}

struct WalFileHeader {
  static constexpr std::size_t kBytes = 48;

  std::uint64_t number = 0;
  std::uint64_t node_hash = 0;
  std::uint64_t salt = 0;  // randomizes the checksums; changes each time the file is recycled
  /// The preallocated size in units of kWalBlock, or 0 if unknown. An intact file is never shorter.
  std::uint32_t blocks = 0;

  void encode(char* to) const;
  /// Returns CORRUPTION for a checksum mismatch and INVALID_CONFIG for an unsupported version.
  static Result<WalFileHeader> decode(const char* from, const std::string& path);
  /// Returns the hash seed for checksumming the group commits and records in this file.
  std::uint64_t seed() const;
};

/// The header of a group: a batch of records written together (group commit).
struct WalGroupHeader {
  static constexpr std::size_t kBytes = 48;

  std::uint32_t records = 0;
  /// The sequence number of this group commit. Numbering continues from one WAL file to the next.
  std::uint64_t sequence = 0;
  /// The sequence number of the newest group commit known to be durable when this one was written.
  /// Recovery uses it to distinguish lost durable data from a write that a crash interrupted.
  std::uint64_t synced = 0;
  /// The sequence number of the first group commit in this WAL file.
  std::uint64_t first = 0;
  std::uint64_t bytes = 0;  // size of the header and records, without padding

  void encode(char* to, std::uint64_t seed) const;
  /// Parses the header at `from`. Returns nullopt if it is invalid. `seed` is the WAL file's
  /// checksum seed.
  static std::optional<WalGroupHeader> decode(const char* from, std::uint64_t seed);
};

struct WalRecordHeader {
  static constexpr std::size_t kBytes = 56;
  static constexpr std::uint16_t kCommand = 1;

  std::uint16_t shard = 0;
  std::uint16_t type = kCommand;
  std::uint32_t command_bytes = 0;
  std::uint32_t body_bytes = 0;
  std::uint64_t epoch = 0;
  std::uint64_t index = 0;
  std::uint64_t group = 0;
  std::uint64_t payload_checksum = 0;

  std::uint64_t payload_bytes() const { return std::uint64_t{command_bytes} + body_bytes; }
  void encode(char* to, std::uint64_t seed) const;
  static std::optional<WalRecordHeader> decode(const char* from, std::uint64_t seed);
};

/// Returns a name such as "0000000000000042.wal".
std::string wal_file_name(std::uint64_t number);
/// Returns the number in a WAL file name, or nullopt for any other name.
std::optional<std::uint64_t> parse_wal_file_name(std::string_view name);
bool is_wal_spare_name(std::string_view name);
/// Returns the number in a name produced by wal_spare_name(), or nullopt for any other name.
std::optional<std::uint64_t> parse_wal_spare_name(std::string_view name);
std::string wal_spare_name(std::uint64_t number);

}  // namespace segue::storage
