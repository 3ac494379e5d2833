#pragma once

// What a removal would take from a queue. The command, the HTTP API and the console all use this.

#include <cstdint>
#include <string>

#include "common/json/writer/json_output.h"
#include "common/selection/queue_scan.h"

namespace segue {

enum class QueueRemoval { kPurge, kDelete };

/// The messages that a purge or the deletion of a queue would remove.
struct RemovalPreview {
  std::uint64_t ready = 0;
  std::uint64_t unacked = 0;
  std::uint64_t in_backoff = 0;
  std::uint64_t delayed = 0;
  std::uint64_t dead_lettering = 0;
  std::uint64_t kept_unacked = 0;  // the messages that a purge leaves with their consumers
  bool is_known = true;            // false if the queue's node does not answer

  static RemovalPreview of(const v1::QueueDescription& queue, QueueRemoval removal);
  std::uint64_t total() const { return ready + unacked + in_backoff + delayed + dead_lettering; }
  /// Returns a phrase such as "8 messages (3 ready, 5 in retry backoff)".
  std::string text() const;
  /// Writes the members of an open object.
  void write(JsonWriter& json) const;
};

/// Changes nothing. Fails if the removal would be refused, for example for lack of permission.
Result<RemovalPreview> preview_removal(MessageSession& session, const std::string& queue,
                                       QueueRemoval removal);

enum class FilterReach { kSome, kEverything, kUndecided };

/// Finds out whether a negated filter matches every message of a queue that is not empty, as it
/// does after a typing error. Returns kSome for a filter without a negation.
///
/// Reads from `cursor`, if it is set, until a message does not match. If the session must_pause()
/// first, returns kUndecided and sets `cursor` for the next call.
Result<FilterReach> reach_of_negation(MessageSession& session, const std::string& queue,
                                      const MessageFilter& filter,
                                      std::optional<ScanCursor>& cursor);

/// The reason for refusing a removal with FilterReach::kEverything.
inline constexpr const char* kMatchesEverything =
    "the filter matches every message of the queue, as a negation with a misspelled name or value "
    "does";

}  // namespace segue
