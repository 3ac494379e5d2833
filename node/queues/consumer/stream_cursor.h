#pragma once

#include <algorithm>
#include <cstdint>
#include <optional>
#include <string_view>
#include <utility>

#include "common/base/ids.h"
#include "common/messages/message_ids.h"
#include "segue/v1/peer.pb.h"

namespace segue::node {

// Sequences start at 1, and the offsets that clients see at 0.

constexpr std::uint64_t offset_of(Sequence sequence) {
  return sequence.value - 1;
}
constexpr Sequence sequence_at(std::uint64_t offset) {
  return Sequence{std::min<std::uint64_t>(offset, INT64_MAX) + 1};
}

/// Keeps a named reader's stored position from passing messages that it may not have processed.
///
/// A stream does not redeliver, so only the reader's next subscription gets such a message again. A
/// pin therefore lasts for good if the reader is stopping, but ends if the reader carries on.
/// Needs constant memory, at the price that a pin may last until the next one ends too.
class PositionPins {
 public:
  struct Pin {
    Sequence at;
    Sequence until;  // processing this message or a later one ends the pin
  };

  void add(Pin pin) {
    if (!older_) {
      older_ = pin;
    } else {
      newer_ = newer_ ? merge(*newer_, pin) : pin;
    }
  }
  /// Ends the pins that the acknowledgement or rejection of `sequence` ends.
  void on_processed(Sequence sequence) {
    while (older_ && older_->until <= sequence) older_ = std::exchange(newer_, std::nullopt);
  }
  /// Returns one pin that covers all of them, or nullopt if there is none.
  std::optional<Pin> combined() const { return newer_ ? merge(*older_, *newer_) : older_; }

 private:
  static Pin merge(Pin a, Pin b) { return {std::min(a.at, b.at), std::max(a.until, b.until)}; }

  // Later pins are merged apart from the oldest, so that frequent requeues cannot prolong it.
  std::optional<Pin> older_;
  std::optional<Pin> newer_;
};

/// The position and the filter of one consumer of a stream.
struct StreamCursor {
  v1::StreamTerms terms;
  Sequence next{1};  // the next message to examine
  /// While the consumer is searching for terms.time_ms(), its start is in [next, search_end].
  std::optional<Sequence> search_end{};
  /// True once a delivery was returned unprocessed. The stored position must then stay before it.
  bool has_skipped = false;
  PositionPins pins{};
  /// The stored position as this consumer last read or wrote it.
  Sequence stored{};

  /// Returns true if the filter passes a message with this serialized MessageHeader.
  bool matches(std::string_view header) const {
    const std::string_view value = find_header(header, "x-stream-filter-value");
    if (value.empty()) return terms.match_unfiltered();
    return std::binary_search(terms.filters().begin(), terms.filters().end(), value);
  }
  /// Returns the terms under which a new subscription continues this one.
  v1::StreamTerms continuation() const {
    v1::StreamTerms saved = terms;
    if (!search_end) saved.set_offset(offset_of(next));
    saved.set_resumes(true);
    if (has_skipped) saved.clear_reader();
    const PositionPins::Pin pin = pins.combined().value_or(PositionPins::Pin{});
    saved.mutable_pin()->set_first(pin.at.value);
    saved.mutable_pin()->set_last(pin.until.value);
    return saved;
  }
};

}  // namespace segue::node
