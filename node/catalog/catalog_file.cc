#include "node/catalog/catalog_file.h"

#include <algorithm>
#include <iterator>
#include <utility>

namespace segue::node {
namespace {

// How long changes are collected before they are written to catalog.db in one transaction. Each
// transaction costs an fsync, which competes with the WAL for the disk.
constexpr Duration kCatalogBatchDelay = std::chrono::milliseconds(200);
// A batch of this size is written without that delay. After a crash, a node needs memory for two
// further copies of each entry that the file lacks.
constexpr std::size_t kCatalogBatchBytes = 512 << 10;
constexpr Duration kCatalogRetryDelay = std::chrono::seconds(1);
// The maximum number of unwritten changes kept in memory. Beyond this, they are discarded and
// catalog.db is rewritten from a full snapshot.
constexpr std::size_t kMaxWaitingChanges = 200'000;

}  // namespace

CatalogFile::CatalogFile(std::unique_ptr<storage::CatalogDb> db, const CatalogState& state,
                         storage::DiskMaintenance& disk, Logger& log, Durable durable)
    : db_(std::move(db)), state_(state), disk_(disk), log_(log), durable_(std::move(durable)) {}

void CatalogFile::add(const v1::CatalogEntry& entry) {
  if (replace_) return;  // the pending snapshot will include this entry
  if (waiting_.empty()) not_before_ = std::max(not_before_, now_ + kCatalogBatchDelay);
  // A restore reads the set of nodes from this file, so write changes to that set at once.
  for (const v1::CatalogChange& change : entry.changes()) {
    if (change.has_node_set()) not_before_ = now_;
  }
  waiting_.push_back(entry);
  batch_bytes_ += entry.ByteSizeLong();
  if (batch_bytes_ >= kCatalogBatchBytes) skip_batch_delay();
  waiting_changes_ += static_cast<std::size_t>(entry.changes_size());
  if (waiting_changes_ > kMaxWaitingChanges) replace();
}

void CatalogFile::replace() {
  replace_ = true;
  waiting_.clear();
  waiting_changes_ = 0;
}

void CatalogFile::on_iteration(TimePoint now, bool immediately) {
  now_ = now;
  if (writing_ || !is_dirty() || (now < not_before_ && !immediately)) return;
  write();
}

void CatalogFile::write() {
  struct Work {
    std::vector<v1::CatalogEntry> entries;
    PackedEntries snapshot;
    Status result;
  };
  auto work = std::make_shared<Work>();
  const bool replaces = std::exchange(replace_, false);
  const CatalogIndex index = state_.index();
  if (replaces) work->snapshot = state_.snapshot();
  work->entries = std::exchange(waiting_, {});
  waiting_changes_ = 0;
  batch_bytes_ = 0;
  writing_ = true;
  disk_.run_in_background(
      [&disk = disk_, catalog_id = state_.position().catalog_id, db = db_, work, replaces, index] {
        work->result = disk.set_catalog_id(catalog_id);
        if (!work->result) return;
        work->result = replaces ? db->replace_all(work->snapshot, index) : db->apply(work->entries);
      },
      [this, work, replaces, index] {
        on_written(work->result, replaces, index, std::move(work->entries));
      });
}

void CatalogFile::on_written(const Status& result, bool replaced, CatalogIndex index,
                             std::vector<v1::CatalogEntry> entries) {
  writing_ = false;
  if (result.is_ok()) return durable_(index);
  log_.error("catalog_write_failed", {{"index", index}, {"reason", result}});
  retry_at_ = now_ + kCatalogRetryDelay;
  not_before_ = retry_at_;
  if (replaced || replace_) return replace();
  // Retry the failed entries ahead of any that arrived during the write.
  for (const v1::CatalogEntry& entry : entries) {
    waiting_changes_ += static_cast<std::size_t>(entry.changes_size());
  }
  std::ranges::move(waiting_, std::back_inserter(entries));
  waiting_ = std::move(entries);
  if (waiting_changes_ > kMaxWaitingChanges) replace();
}

}  // namespace segue::node
