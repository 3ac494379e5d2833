#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "common/base/range_set.h"
#include "common/base/step.h"
#include "common/messages/message_keys.h"
#include "node/base/memory_shares.h"
#include "node/queues/queue_stats.h"

namespace segue::node {

/// The newest message of each key in a last-value queue, in key order (docs/decisions/0089).
///
/// Only a shard's leader has an index. It is never stored: LastValueIndexer rebuilds it from the
/// queue's messages. Reactor thread only.
class LastValueIndex {
 public:
  /// A longer key counts as no key.
  static constexpr std::size_t kMaxKeyBytes = 255;
  struct Value {
    Sequence sequence;
    std::uint32_t body_bytes = 0;
    std::uint32_t header_bytes = 0;

    std::uint64_t bytes() const { return std::uint64_t{body_bytes} + header_bytes; }
  };

  /// Counts the memory in `tenant` and in `node_bytes`. The references must outlive this object.
  LastValueIndex(QueueTotals& tenant, std::uint64_t& node_bytes, const MemoryShares& shares)
      : tenant_(tenant), node_bytes_(node_bytes), shares_(shares) {}
  ~LastValueIndex() { charge(-bytes_); }
  LastValueIndex(const LastValueIndex&) = delete;
  LastValueIndex& operator=(const LastValueIndex&) = delete;

  /// Returns a message's key, or "" if it has none.
  static std::string_view key_of(const KeySource& source, BatchKeys& keys, std::uint32_t position);
  /// Returns true if the message only removes its key.
  static bool is_removal(const MessageBatch& batch, std::uint32_t position) {
    return batch.expiration(position) == 0;
  }

  /// Returns null if the key has no message. The result is valid until the next change.
  const Value* find(std::string_view key) const;
  /// Makes `value` the newest message of `key`.
  void put(std::string_view key, const Value& value);
  /// Forgets messages that are leaving the queue. Returns true if prune() has work afterwards.
  bool erase(NumberRange sequences);
  /// Returns true if erase() has covered a message that the rebuild has not reached yet.
  bool is_erased(Sequence sequence) const { return erased_.contains(sequence.value); }
  /// Frees the keys of erased messages. Each uses one unit of `budget`. Returns kDone when all are
  /// freed. Requires is_built().
  Step prune(std::size_t& budget);

  struct Matches {
    std::vector<std::string> keys;  // ascending
    std::string through;            // the last key scanned
    bool more = false;
    std::uint64_t bytes = 0;  // of the headers and bodies
    std::uint64_t work = 0;   // in roughly nanoseconds
  };
  /// Returns keys after `after` that match the binding key `pattern` of a topic exchange. Stops at
  /// `max_bytes` of messages, which only a lone message exceeds, or after a few milliseconds of
  /// work. Skips the keys that differ in a word before the pattern's first `#`.
  Matches match(std::string_view pattern, std::string_view after, std::uint64_t max_bytes) const;

  /// Returns up to `limit` keys after `after`, ascending. They are valid until the next change.
  std::vector<std::string_view> keys_after(std::string_view after, std::size_t limit) const;
  std::size_t size() const { return values_.size(); }

  /// Returns true if the virtual host may add no key. It gets half of the memory that the others
  /// leave.
  static bool is_full(const QueueTotals& tenant, std::uint64_t node_bytes,
                      const MemoryShares& shares) {
    return node_bytes + tenant.key_bytes >= shares.key_bytes();
  }
  bool is_full() const { return is_full(tenant_, node_bytes_, shares_); }
  /// Returns true if is_full(), but at most once per minute.
  bool take_warning(TimePoint now);
  /// Reserves room for the key of a publish until put(). Returns false if it is new and is_full().
  bool reserve(std::string_view key);
  /// Cancels the reservations of failed publishes. Requires that all accepted messages are indexed.
  void cancel_reservations();
  std::uint64_t bytes() const { return bytes_; }

  bool is_built() const { return rebuild_from == Sequence{0}; }

  Sequence rebuild_from{1};   // the next message that the rebuild reads, or 0 once it has ended
  Sequence rebuild_end{0};    // the end of the queue at the rebuild's previous step
  bool is_scheduled = false;  // true while the queue is in QueueTable::index_work()

 private:
  using Values = std::map<std::string, Value, std::less<>>;

  /// A negative number modulo 2^64 lowers the totals.
  void charge(std::uint64_t growth);

  QueueTotals& tenant_;
  std::uint64_t& node_bytes_;
  const MemoryShares& shares_;
  std::uint64_t bytes_ = 0;
  TimePoint next_warning_at_{};
  Values values_;
  std::map<std::uint64_t, Values::iterator> by_sequence_;
  /// Messages that have left, but may still be in the two maps. One purge can cover all keys.
  RangeSet erased_;
  std::set<std::string, std::less<>> reserved_;
};

}  // namespace segue::node
