#include "common/proto_helpers/packed_entries.h"

#include <google/protobuf/io/coded_stream.h>

#include <utility>

#include "common/base/check.h"

namespace segue {
namespace {

// An entry of a snapshot ends once its parsed changes take this much memory. Sending or loading it
// then takes a few milliseconds.
constexpr std::size_t kSnapshotEntryMemory = 512 << 10;
// The records of catalog.db are parsed on their own, so they may reach Protobuf's limit of 100.
constexpr int kPackedNestingLimit = 128;

}  // namespace

PackedEntries::PackedEntries(CatalogIndex index, int changes_each)
    : last_index_(index), changes_each_(changes_each) {
  items_.push_back({index, [](v1::CatalogEntry& /*to*/) {}});  // an empty snapshot has one entry
}

void PackedEntries::push_back(const v1::CatalogEntry& entry) {
  last_index_ = CatalogIndex(entry.index());
  auto parse = [bytes = entry.SerializeAsString()](v1::CatalogEntry& to) {
    google::protobuf::io::CodedInputStream input(
        reinterpret_cast<const std::uint8_t*>(bytes.data()), static_cast<int>(bytes.size()));
    input.SetRecursionLimit(kPackedNestingLimit);
    SEGUE_CHECK(to.MergeFromCodedStream(&input));
  };
  items_.push_back({last_index_, std::move(parse)});
}

void PackedEntries::pack(v1::CatalogChange change) {
  v1::CatalogEntry entry;
  entry.set_index(last_index_.value);
  *entry.add_changes() = std::move(change);
  push_back(entry);
}

v1::CatalogEntry PackedEntries::read(std::size_t& position) const {
  v1::CatalogEntry entry;
  entry.set_index(items_[position].index.value);
  std::size_t memory = 0;
  while (position < items_.size() && items_[position].index.value == entry.index() &&
         memory < kSnapshotEntryMemory && entry.changes_size() < changes_each_) {
    int measured = entry.changes_size();
    items_[position++].add_changes(entry);
    while (measured < entry.changes_size()) memory += entry.changes(measured++).SpaceUsedLong();
  }
  return entry;
}

v1::CatalogEntry PackedEntries::pop_front() {
  std::size_t count = 0;
  v1::CatalogEntry entry = read(count);
  items_.erase(items_.begin(), items_.begin() + static_cast<std::ptrdiff_t>(count));
  return entry;
}

}  // namespace segue
