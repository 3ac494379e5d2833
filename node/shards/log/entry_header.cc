#include "node/shards/log/entry_header.h"

#include "segue/v1/shard_log.pb.h"

namespace segue::node {
namespace {

// The protobuf tag of the length-delimited field ShardCommand.header. Its length takes one byte.
constexpr char kHeaderTag = v1::ShardCommand::kHeaderFieldNumber << 3 | 2;

}  // namespace

std::string EntryHeader::encode() const {
  v1::EntryHeader header;
  header.set_epoch(position.epoch);
  header.set_index(position.index);
  header.set_committed(committed);
  header.set_catalog_index(catalog_index);
  std::string bytes{kHeaderTag, static_cast<char>(header.ByteSizeLong())};
  (void)header.AppendToString(&bytes);
  return bytes;
}

std::optional<EntryHeader> EntryHeader::read(std::string_view command) {
  if (command.size() < 2 || command[0] != kHeaderTag) return std::nullopt;
  const std::string_view bytes = command.substr(2, static_cast<unsigned char>(command[1]));
  v1::EntryHeader header;
  if (!header.ParseFromArray(bytes.data(), static_cast<int>(bytes.size())) || header.epoch() == 0 ||
      header.committed() >= header.index()) {
    return std::nullopt;
  }
  return EntryHeader{{header.epoch(), header.index()}, header.committed(), header.catalog_index()};
}

}  // namespace segue::node
