#pragma once

#include <cstdint>
#include <memory>

#include "common/base/status.h"
#include "storage/segment/segment_expiry.h"
#include "storage/segment/segment_reader.h"
#include "storage/segment/segment_table.h"

namespace segue::storage {

/// Walks one segment's index on the background thread and passes the entry of each unsettled
/// message to visit().
class IndexScan {
 public:
  virtual ~IndexScan() = default;
  /// Scans the next batch of entries. Returns true when the scan has finished or failed.
  bool step(SegmentFiles& open_files, SegmentReader& reader);

  std::shared_ptr<QueueFiles> files;
  ExpiryPlan plan;
  std::uint32_t scanned = 0;  // entries visited or skipped, counted from plan.first
  bool index_rebuilt = false;
  Status status;

 private:
  /// Returns false to end the scan early.
  virtual bool visit(std::uint32_t ordinal, const IndexEntry& entry) = 0;
  /// Returns false if visit() needs no data from the index file. The scan then skips the read and
  /// passes default-constructed entries.
  virtual bool needs_index() const { return true; }
  virtual void finish() {}
};

/// Collects up to `request.max_ranges` ranges of expired messages.
struct ExpiredIndexScan final : IndexScan {
  ExpiryScan request;
  ExpiryFindings findings;

  bool visit(std::uint32_t ordinal, const IndexEntry& entry) override;
  bool needs_index() const override { return plan.timed; }
};

/// Collects the delayed messages that are due first.
struct DueIndexScan final : IndexScan {
  /// The scan lowers the cutoff `request.below` once it has found enough messages.
  DueScan request;
  FoundDue found;
  SegmentExpiry remaining;

  bool visit(std::uint32_t ordinal, const IndexEntry& entry) override;
  /// Trims `found` to the requested number of earliest messages.
  void finish() override;
};

}  // namespace segue::storage
