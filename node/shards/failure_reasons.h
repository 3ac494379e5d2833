#pragma once

#include <cstdint>
#include <functional>
#include <list>
#include <map>
#include <set>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "common/base/ids.h"
#include "common/base/range_set.h"

namespace segue::node {

/// Remembers the reasons that consumers have given for a shard's failed deliveries, until those
/// messages are removed. When memory is short, the lane that uses the most forgets its oldest
/// reason. Nothing is logged here. Reactor thread only.
class FailureReasons {
 public:
  /// The limit of one shard. It bounds the growth between two calls of share_memory().
  static constexpr std::uint64_t kMaxBytes = 32 << 20;

  FailureReasons() = default;
  FailureReasons(const FailureReasons&) = delete;
  FailureReasons& operator=(const FailureReasons&) = delete;

  /// Replaces the reason of the messages.
  void set(QueueId lane, NumberRange sequences, std::string_view reason);
  void erase(QueueId lane, NumberRange sequences) {
    if (!lanes_.empty()) erase_spans(lane, sequences);
  }
  /// Consecutive messages that have the same reason, or none.
  struct Entry {
    QueueId lane;
    NumberRange sequences;
    std::string reason;
  };
  /// Returns the reason of the first message in `sequences`, and the range of consecutive messages
  /// that share it. The reason is empty if they have none.
  Entry first_of(QueueId lane, NumberRange sequences) const;
  /// Returns the approximate memory that the reasons take.
  std::uint64_t bytes() const { return bytes_; }

  /// Checks the next few lanes, and forgets the reasons of those that no longer exist.
  void forget_deleted(const std::function<bool(QueueId)>& exists);
  /// Makes the shards that use the most forget reasons, until all together fit in `max_bytes`.
  static void share_memory(std::vector<FailureReasons*> shards, std::uint64_t max_bytes);

 private:
  using Texts = std::map<std::string, std::uint64_t, std::less<>>;  // with the number of spans
  struct Span {
    NumberRange sequences;
    Texts::iterator text;
  };
  using Spans = std::list<Span>;

  /// The reasons of one lane, which stores equal texts once.
  struct LaneReasons {
    void insert(Spans::iterator before, Span span);
    void erase(NumberRange sequences);

    Texts texts;
    Spans spans;  // oldest first
    std::map<std::uint64_t, Spans::iterator> by_last;
    std::uint64_t bytes = 0;
  };
  using Lanes = std::map<QueueId, LaneReasons>;

  void erase_spans(QueueId lane, NumberRange sequences);
  /// Updates the totals after a lane has changed from `old_bytes`. Deletes the lane if it is empty.
  void on_changed(Lanes::iterator lane, std::uint64_t old_bytes);
  void shrink_to(std::uint64_t max_bytes);

  Lanes lanes_;
  std::set<std::pair<std::uint64_t, QueueId>> by_bytes_;
  std::uint64_t bytes_ = 0;
  QueueId last_checked_;  // by forget_deleted()
};

}  // namespace segue::node
