#pragma once

#include <memory>
#include <optional>

#include "common/base/clock.h"
#include "storage/engine/scrub_policy.h"
#include "storage/io/background_thread.h"
#include "storage/segment/segment_context.h"
#include "storage/store/segment_store.h"

namespace segue::storage {

/// Verifies the checksums of unsettled messages in sealed segments, at idle priority and a limited
/// rate, so that damage is found before a consumer reaches it. A damaged message is copied to the
/// quarantine file and stays in its queue until it is read.
///
/// Call only from the reactor thread.
class SegmentScrubber {
 public:
  /// The arguments must outlive the scrubber. Stop the executor before destroying the scrubber.
  SegmentScrubber(SegmentContext& context, BackgroundExecutor& executor, SegmentStore& store,
                  const ScrubOptions& options);
  ~SegmentScrubber();

  /// Starts a background job that verifies the next slice of a segment, if the rate limit and
  /// schedule allow it. Call frequently.
  void poll(TimePoint now);
  /// Stops poll() from starting further verification jobs.
  void stop() { stopped_ = true; }
  ScrubStats stats(TimePoint now) const { return policy_.stats(now); }

 private:
  class Scan;

  /// Selects the next segment to verify. Returns false once all queues have been scrubbed. Also
  /// returns false after searching kMaxScrubQueuesPerPoll queues; the next call continues the
  /// search.
  bool select_segment(TimePoint now);
  void begin_slice();

  SegmentContext& context_;
  BackgroundExecutor& executor_;
  SegmentStore& store_;
  ScrubPolicy policy_;
  SegmentStore::Position queue_;  // the queue being scrubbed
  /// Marks the progress within `queue_`. Scrubbing continues after the segment that starts at this
  /// sequence number.
  std::optional<Sequence> after_;
  std::shared_ptr<Scan> scan_;  // the segment being verified
  bool running_ = false;        // a background job is verifying part of a segment
  bool stopped_ = false;
};

}  // namespace segue::storage
