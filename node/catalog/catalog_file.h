#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <vector>

#include "common/base/clock.h"
#include "common/catalog/catalog_state.h"
#include "common/process/logging.h"
#include "storage/api/disk_maintenance.h"
#include "storage/catalog/catalog_db.h"

namespace segue::node {

/// Writes applied entries to catalog.db asynchronously. Entries are batched briefly and written in
/// one transaction on the disk's background thread. A failed write is retried; if the backlog grows
/// too large, a snapshot replaces it. Reactor thread only. Stop the disk before destroying this
/// object.
class CatalogFile {
 public:
  /// Called when every entry through the given index is in the file.
  using Durable = std::function<void(CatalogIndex)>;

  /// `state` is the catalog that entries are applied to. The references must outlive this object.
  CatalogFile(std::unique_ptr<storage::CatalogDb> db, const CatalogState& state,
              storage::DiskMaintenance& disk, Logger& log, Durable durable);

  /// Queues an applied entry for writing.
  void add(const v1::CatalogEntry& entry);
  /// Schedules a rewrite of the entire file from the current state.
  void replace();
  /// Starts a write if one is due. `immediately` skips the batching delay.
  void on_iteration(TimePoint now, bool immediately = false);
  /// Makes the queued changes due now, unless a failed write is waiting for its retry.
  void skip_batch_delay() { not_before_ = retry_at_; }
  /// Returns true if some changes have not been written yet.
  bool is_dirty() const { return writing_ || replace_ || !waiting_.empty(); }

 private:
  void write();
  void on_written(const Status& result, bool replaced, CatalogIndex index,
                  std::vector<v1::CatalogEntry> entries);

  const std::shared_ptr<storage::CatalogDb> db_;
  const CatalogState& state_;
  storage::DiskMaintenance& disk_;
  Logger& log_;
  Durable durable_;
  std::vector<v1::CatalogEntry> waiting_;
  std::size_t waiting_changes_ = 0;
  std::size_t batch_bytes_ = 0;  // of the entries added since the last write began
  bool replace_ = false;
  bool writing_ = false;
  TimePoint now_{};
  TimePoint not_before_{};
  TimePoint retry_at_{};
};

}  // namespace segue::node
