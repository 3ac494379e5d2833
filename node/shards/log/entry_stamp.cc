#include "node/shards/log/entry_stamp.h"

#include "segue/v1/shard_log.pb.h"

namespace segue::node {
namespace {

// The protobuf tag of the length-delimited field ShardCommand.stamp. Its length takes one byte.
constexpr char kStampTag = v1::ShardCommand::kStampFieldNumber << 3 | 2;

}  // namespace

std::string EntryStamp::encode() const {
  v1::EntryStamp stamp;
  stamp.set_epoch(position.epoch);
  stamp.set_index(position.index);
  stamp.set_committed(committed);
  stamp.set_catalog_index(catalog_index);
  std::string bytes{kStampTag, static_cast<char>(stamp.ByteSizeLong())};
  (void)stamp.AppendToString(&bytes);
  return bytes;
}

std::optional<EntryStamp> EntryStamp::read(std::string_view command) {
  if (command.size() < 2 || command[0] != kStampTag) return std::nullopt;
  const std::string_view bytes = command.substr(2, static_cast<unsigned char>(command[1]));
  v1::EntryStamp stamp;
  if (!stamp.ParseFromArray(bytes.data(), static_cast<int>(bytes.size())) || stamp.epoch() == 0 ||
      stamp.committed() >= stamp.index()) {
    return std::nullopt;
  }
  return EntryStamp{{stamp.epoch(), stamp.index()}, stamp.committed(), stamp.catalog_index()};
}

}  // namespace segue::node
