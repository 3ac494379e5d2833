#include "common/catalog/packed_entries.h"

#include <google/protobuf/io/coded_stream.h>

#include <utility>

#include "common/base/check.h"
#include "common/catalog/catalog_memory.h"

namespace segue {
namespace {

// An entry of a snapshot ends once memory_of() its changes reaches this size.
constexpr std::uint64_t kSnapshotEntryMemory = 8 << 20;
// The records of catalog.db are parsed on their own, so they may reach Protobuf's limit of 100.
constexpr int kPackedNestingLimit = 128;

}  // namespace

v1::CatalogEntry PackedEntries::Iterator::operator*() const {
  google::protobuf::io::CodedInputStream input(
      reinterpret_cast<const std::uint8_t*>(position->data()), static_cast<int>(position->size()));
  input.SetRecursionLimit(kPackedNestingLimit);
  v1::CatalogEntry entry;
  SEGUE_CHECK(entry.ParseFromCodedStream(&input));
  return entry;
}

void PackedEntries::push_back(const v1::CatalogEntry& entry) {
  entries_.push_back(entry.SerializeAsString());
  last_index_ = CatalogIndex(entry.index());
}

SnapshotWriter::SnapshotWriter(CatalogIndex index, std::size_t changes_each)
    : changes_each_(changes_each) {
  open_.set_index(index.value);
}

v1::CatalogChange* SnapshotWriter::add() {
  if (open_.changes().empty()) return open_.add_changes();
  open_memory_ += memory_of(*open_.changes().rbegin());
  if (open_memory_ >= kSnapshotEntryMemory ||
      static_cast<std::size_t>(open_.changes_size()) >= changes_each_) {
    packed_.push_back(open_);
    open_.clear_changes();
    open_memory_ = 0;
  }
  return open_.add_changes();
}

PackedEntries SnapshotWriter::finish() {
  packed_.push_back(open_);
  return std::move(packed_);
}

}  // namespace segue
