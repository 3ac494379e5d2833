#pragma once

#include <cstdint>
#include <optional>
#include <vector>

#include "common/base/ids.h"

namespace segue::v1 {
class QueueState;
}  // namespace segue::v1

namespace segue::node {

/// Remembers roughly when a lane's messages arrived, because segment files store that time only for
/// messages that can expire. Times are Unix milliseconds.
///
/// Older messages are remembered less precisely, so the size grows with the logarithm of the age:
/// to about 100 entries for a backlog of a day.
class ArrivalTimes {
 public:
  /// Records the arrival of the messages from `first` up to those of the next call. A call that
  /// repeats earlier messages has no effect.
  void add(Sequence first, std::int64_t arrived_ms);
  /// Returns the arrival time, which may be too early by a second or by an eighth of the message's
  /// age, whichever is more. Returns nullopt for a message before the first one added.
  std::optional<std::int64_t> find(Sequence sequence) const;
  std::size_t size() const { return spans_.size(); }

  void save(v1::QueueState& state) const;
  void restore(const v1::QueueState& state);

 private:
  /// The messages from `first` up to those of the next span.
  struct Span {
    Sequence first;
    std::int64_t earliest_ms = 0;
    std::int64_t latest_ms = 0;
  };
  std::vector<Span> spans_;
};

}  // namespace segue::node
