#include "node/cluster/transfer/transfer_encoding.h"

#include <fmt/format.h>

namespace segue::node {

std::vector<SharedBytes> encode_entries(const std::vector<storage::ReplayedRecord>& entries,
                                        v1::TransferEntries& header) {
  std::vector<SharedBytes> parts;
  for (const storage::ReplayedRecord& entry : entries) {
    v1::TransferEntries::Entry& described = *header.add_entries();
    described.set_epoch(entry.epoch.value);
    described.set_index(entry.index.value);
    described.set_command_bytes(static_cast<std::uint32_t>(entry.command.size()));
    described.set_body_bytes(static_cast<std::uint32_t>(entry.bodies.size()));
    parts.push_back(entry.command);
    if (!entry.bodies.empty()) parts.push_back(entry.bodies);
  }
  return parts;
}

Result<std::vector<storage::ReplayedRecord>> decode_entries(ShardId shard,
                                                            const v1::TransferEntries& header,
                                                            const SharedBytes& bytes) {
  std::vector<storage::ReplayedRecord> entries;
  std::uint64_t end = 0;
  for (const v1::TransferEntries::Entry& entry : header.entries()) {
    const std::uint64_t command = end;
    const std::uint64_t bodies = command + entry.command_bytes();
    end = bodies + entry.body_bytes();
    if (end > bytes.size()) break;
    entries.push_back({shard, Epoch(entry.epoch()), LogIndex(entry.index()),
                       bytes.slice(command, entry.command_bytes()),
                       bytes.slice(bodies, entry.body_bytes())});
  }
  if (end == bytes.size()) return entries;
  return Status(
      Code::kFrameError,
      fmt::format("log entries declare {} bytes, but their frame has {}", end, bytes.size()));
}

}  // namespace segue::node
