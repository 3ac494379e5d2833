#pragma once

#include <cstdint>
#include <deque>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "common/selection/browse_cursor.h"
#include "common/selection/message_filter.h"
#include "common/selection/message_session.h"

namespace segue {

/// A message that a QueueScan has found.
struct FoundMessage {
  StoredMessage message;
  std::uint64_t position = 0;
  std::optional<v1::BrowseOk::State> state = {};  // unset in a stream, and for a delayed message
  std::uint32_t delivery_count = 0;
  std::int64_t due_ms = 0;           // 0 unless the message is delayed
  std::int64_t next_attempt_ms = 0;  // 0 unless the message is in retry backoff
  std::string failure_reason = {};
  std::uint64_t body_bytes = 0;  // also set if the body was omitted
};

/// The messages that a QueueScan could not compare with its filter.
struct Unmatchable {
  std::uint64_t corrupt = 0;
  std::uint64_t without_key = 0;  // dead letters whose original queue is deleted or not visible
};

/// Matching messages from one page of a queue.
struct Matches {
  ScanCursor start;
  std::uint64_t lane = 0;
  std::uint64_t generation = 0;
  std::vector<FoundMessage> messages;
  bool omits_bodies = false;
};

/// Finds the messages of a queue that match a filter. It only browses, so it disturbs no consumer.
/// Not thread-safe.
class QueueScan {
 public:
  struct Options {
    std::string queue;
    MessageFilter filter = {};
    /// A scan that starts in the delayed messages goes on to the others, unless `only_delayed` is
    /// set.
    ScanCursor start = {};
    bool only_delayed = false;
    /// If false, each priority or partition ends where it ended when the scan reached it. The scan
    /// then ends even if messages arrive faster than it reads them.
    bool includes_new = false;
    /// If false, the bodies stay on the node unless the filter reads them.
    bool needs_bodies = true;
    std::uint64_t page_bytes = 0;  // 0 for the broker's default
    /// The ends() of an earlier scan, whose messages this one skips.
    std::map<std::uint64_t, std::uint64_t> skipped = {};
  };

  /// `session` must outlive the scan.
  QueueScan(MessageSession& session, Options options)
      : session_(session),
        options_(std::move(options)),
        cursor_(options_.start, {options_.only_delayed, options_.includes_new, options_.skipped}) {}

  bool has_more() const { return cursor_.has_more() || !unread_.empty(); }
  /// Returns up to `max_count` further matches, and never more than one v1::TakeMessages can take.
  /// Reads at most one page, and stops after the current message if the session must_pause(). The
  /// result may therefore be empty although has_more() is true. Fails if the filter tests the state
  /// of a stream's message.
  Result<Matches> next(std::uint64_t max_count);

  /// Returns the sequence number at which the scan has ended each lane.
  const std::map<std::uint64_t, std::uint64_t>& ends() const { return cursor_.ends(); }
  /// Returns a start from which another scan finds the matches that next() has not returned.
  ScanCursor cursor() const { return unread_.empty() ? cursor_.next() : page_.start; }
  /// Returns the number of messages that were compared with the filter.
  std::uint64_t scanned() const { return scanned_; }
  const Unmatchable& unmatchable() const { return unmatchable_; }

  /// Returns the key of a message, or nullopt if it is unknown. In a queue without a key source, a
  /// dead letter has the key that it had in its last queue.
  Result<std::optional<std::string>> key_of(const v1::MessageHeader& header);

 private:
  Status read_page();
  bool can_omit_bodies() const;
  /// Returns nullopt if the queue cannot be described.
  std::optional<KeySource> key_source_for(const std::string& queue);

  MessageSession& session_;
  const Options options_;
  BrowseCursor cursor_;
  Matches page_;  // describes `unread_`, and has no messages itself
  std::deque<FoundMessage> unread_;
  std::map<std::string, std::optional<KeySource>> key_sources_;
  Status key_error_;
  std::uint64_t scanned_ = 0;
  std::uint64_t unmatched_bytes_ = 0;  // of the bodies since the last match
  Unmatchable unmatchable_;
};

}  // namespace segue
