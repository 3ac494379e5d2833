#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "common/base/range_set.h"
#include "common/messages/message_batch.h"
#include "segue/v1/types.pb.h"

namespace segue::node {

/// The messages of a lane that are waiting to be published to the dead-letter exchange. Each gets a
/// dead-letter number, which increases in the order they were dead-lettered. Stored as ranges, so a
/// mass expiry costs one entry. Reactor thread only.
class DeadLetters {
 public:
  /// Messages that were dead-lettered together. Both their queue sequences and their dead-letter
  /// numbers are consecutive.
  struct Range {
    NumberRange sequences;
    std::uint64_t first_number = 0;
    v1::DeadReason reason = v1::DEAD_REASON_UNSPECIFIED;
    std::int64_t time_ms = 0;
    std::string error = {};  // the last reason that a consumer has given

    std::uint64_t last_number() const { return first_number + sequences.count() - 1; }
  };

  bool empty() const { return by_sequence_.empty(); }
  /// Returns the number of messages.
  std::uint64_t count() const { return count_; }
  std::size_t ranges() const { return by_sequence_.size(); }
  /// Returns the Shard::transient_id in the producer id that has sent some of these dead letters,
  /// or 0. Starting replication makes a transient queue durable, but the id is kept so that targets
  /// still recognize resends. Resets to 0 when the last dead letter is removed.
  std::uint64_t transient_id() const { return transient_id_; }
  void set_transient_id(std::uint64_t id) { transient_id_ = id; }

  /// Adds the messages in `range`, skipping those already present. The range's dead-letter numbers
  /// must not be in use.
  void add(const Range& range);
  void remove(NumberRange sequences);

  /// Returns the first range of dead letters numbered `number` or higher, if any.
  std::optional<Range> from_number(std::uint64_t number) const;
  /// Finds the range that contains `sequence`, or else the next one. Returns false if there is
  /// none. Adjacent ranges are not merged.
  bool find_from(std::uint64_t sequence, NumberRange* found) const;
  /// Returns `runs` with the dead letters left out.
  std::vector<MessageRun> without_dead(const std::vector<MessageRun>& runs) const;
  bool contains(std::uint64_t sequence) const {
    NumberRange found;
    return find_from(sequence, &found) && found.first <= sequence;
  }

 private:
  /// Ranges of dead letters, keyed by the sequence number of their first message.
  using BySequence = std::map<std::uint64_t, Range>;

  void insert(const Range& range);
  BySequence::const_iterator find(std::uint64_t sequence) const;

  BySequence by_sequence_;
  /// Maps each range's first dead-letter number to its key in `by_sequence_`.
  std::map<std::uint64_t, std::uint64_t> by_number_;
  std::uint64_t count_ = 0;
  std::uint64_t transient_id_ = 0;
};

/// Returns the reason as written in headers: "rejected", "expired", "maxlen" or "delivery_limit".
const char* dead_reason_name(v1::DeadReason reason);

}  // namespace segue::node
