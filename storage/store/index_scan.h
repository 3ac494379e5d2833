#pragma once

#include <cstdint>
#include <memory>

#include "common/base/status.h"
#include "common/base/step.h"
#include "storage/segment/segment_expiry.h"
#include "storage/segment/segment_reader.h"
#include "storage/segment/segment_table.h"

namespace segue::storage {

/// Walks one segment's index on the background thread and passes the entry of each unsettled
/// message to visit().
class IndexScan {
 public:
  virtual ~IndexScan() = default;
  /// Scans the next batch of entries. Returns kDone when the scan has finished or failed.
  Step step(SegmentFiles& open_files, SegmentReader& reader);

  std::shared_ptr<QueueFiles> files;
  ExpiryPlan plan;
  std::uint32_t scanned = 0;  // number of index entries processed so far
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

/// Finds the delayed messages with the earliest delivery times.
struct DueIndexScan final : IndexScan {
  /// The search parameters. Once the scan has enough messages, it lowers the upper bound
  /// `request.below` to ignore those that are due later.
  DueScan request;
  FoundDue found;
  SegmentExpiry remaining;

  bool visit(std::uint32_t ordinal, const IndexEntry& entry) override;
  /// Reduces `found` to at most `request.max_messages` messages, keeping those that are due
  /// soonest.
  void finish() override;
};

}  // namespace segue::storage
