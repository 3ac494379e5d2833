#pragma once

#include <cstdint>
#include <map>
#include <utility>

#include "common/base/range_set.h"
#include "segue/v1/shared.pb.h"

namespace segue {

/// The point at which a scan of a queue continues.
struct ScanCursor {
  bool is_in_delayed = false;
  std::uint64_t partition = 0;  // see v1::Browse
  std::uint64_t after = 0;
  /// The lane that was read last, or 0, and the sequence number at which the scan ends it.
  std::uint64_t lane = 0;
  std::uint64_t lane_end = 0;
};

/// Decides which page a scan of a queue reads next. It sends no requests itself.
class BrowseCursor {
 public:
  using LaneEnds = std::map<std::uint64_t, std::uint64_t>;  // a sequence number for each lane

  /// See QueueScan::Options.
  struct Options {
    bool only_delayed = false;
    bool includes_new = false;
    LaneEnds skipped = {};
  };

  /// What the scan takes from a page.
  struct Step {
    NumberRange wanted;  // the sequence numbers that belong to the scan
    ScanCursor end;      // of the page, in the same part of the queue: delayed or not
  };

  BrowseCursor(const ScanCursor& start, Options options)
      : options_(std::move(options)), next_(start) {
    if (start.lane != 0) ends_[start.lane] = start.lane_end;
  }

  bool has_more() const { return has_more_; }
  /// Returns the start of the next page.
  const ScanCursor& next() const { return next_; }
  /// Returns the sequence number at which the scan has ended each lane.
  const LaneEnds& ends() const { return ends_; }

  /// Sets the fields of `browse` that select the next page.
  void select_page(v1::Browse& browse) const;
  /// Moves past `page`, which must be the answer to the request of select_page().
  Step advance(const v1::BrowseOk& page);
  /// Returns to a point within the last page.
  void rewind(const ScanCursor& start) {
    next_ = start;
    has_more_ = true;
  }

 private:
  Options options_;
  ScanCursor next_;
  bool has_more_ = true;
  LaneEnds ends_;
};

}  // namespace segue
