#pragma once

#include <cstddef>
#include <cstdint>
#include <list>
#include <map>
#include <string>
#include <utility>

#include "common/base/ids.h"
#include "common/base/range_set.h"

namespace segue::node {

/// Remembers the reasons that consumers have given for a shard's latest failed deliveries, until
/// those messages are removed. Nothing is logged here. Reactor thread only.
class FailureReasons {
 public:
  /// Beyond this many entries, the oldest is forgotten.
  static constexpr std::size_t kMaxEntries = 1024;

  /// Replaces the reason of the messages.
  void set(QueueId lane, NumberRange sequences, std::string reason);
  void erase(QueueId lane, NumberRange sequences) {
    if (!by_last_.empty()) erase_entries(lane, sequences);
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

 private:
  using Key = std::pair<QueueId, std::uint64_t>;  // the lane and the last sequence

  void erase_entries(QueueId lane, NumberRange sequences);
  void insert(std::list<Entry>::iterator before, Entry entry);

  std::list<Entry> entries_;  // oldest first
  std::map<Key, std::list<Entry>::iterator> by_last_;
};

}  // namespace segue::node
