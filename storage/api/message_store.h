#pragma once

#include <cstdint>
#include <functional>
#include <optional>
#include <vector>

#include "common/base/ids.h"
#include "common/base/range_set.h"
#include "common/base/status.h"
#include "common/protocol/expiry.h"
#include "common/protocol/message_batch.h"

namespace segue::storage {

/// Summary of a queue's segment files. Counts cover valid (unsettled) messages only.
struct StoredQueue {
  QueueId id;
  std::uint64_t messages = 0;
  std::uint64_t body_bytes = 0;
  std::uint64_t disk_bytes = 0;
  Sequence first_valid;  // meaningless if `messages` is 0
  Sequence last_stored;  // highest sequence that an existing segment covers; 0 if none
};

/// Messages read back from a queue's segments.
struct LoadedMessages {
  /// The messages in sequence order, except any that were settled before the read finished.
  std::vector<MessageRun> runs;
  std::vector<Sequence> corrupt;  // messages left out of `runs` because of a checksum mismatch
  /// Corrupt messages that could not be saved to the quarantine file. Settling them destroys the
  /// only copy.
  std::vector<Sequence> not_quarantined = {};
  Sequence scanned_through;  // each unsettled message up to here is in `runs` or `corrupt`
};

/// Parameters of a search for expired messages in a queue's segments.
struct ExpiryScan {
  ExpiryRule rule;
  std::int64_t now_ms = 0;
  Sequence from;
  /// An additional range of sequences to search, empty by default. Used to revisit expired messages
  /// that could not be removed earlier.
  Sequence rescan_first{1};
  Sequence rescan_last;
  std::size_t max_ranges = 8192;  // approximate limit on the ranges returned by one call
};

struct ExpiredMessages {
  std::vector<NumberRange> ranges;  // sequences of expired, unsettled messages, in order
  Sequence scanned_through;         // last sequence scanned
  bool more = false;                // more expired messages may follow `scanned_through`
  std::uint64_t scanned = 0;        // number of messages scanned
};

/// A delayed message and its due time, in milliseconds since the Unix epoch. Ordered by due time,
/// then by sequence.
struct DueMessage {
  std::int64_t due_ms = 0;
  Sequence sequence;

  // NOLINTNEXTLINE(modernize-use-nullptr): false positive on a defaulted comparison
  auto operator<=>(const DueMessage&) const = default;
};

/// Parameters of a search for the stored delayed messages that are due soonest.
struct DueScan {
  DueMessage from;   // inclusive lower bound
  DueMessage below;  // exclusive upper bound
  Sequence first{1};
  std::size_t max_messages = 100'000;
};

struct FoundDue {
  std::vector<DueMessage> messages;  // the earliest matches, up to the scan's limit; unordered
  Sequence scanned_through;          // last sequence scanned
  bool more = false;                 // more matches may follow `scanned_through`
  Status damage;                     // an error if the scanned range could not be read
};

/// Stores the messages of queues in segment files. A stored message is "valid" until it is
/// "settled", that is, removed permanently, for example by an ack.
///
/// Call only from the reactor thread. No call blocks: file I/O runs in the background, and `done`
/// callbacks run from DiskLog::poll().
class MessageStore {
 public:
  virtual ~MessageStore() = default;

  /// Appends the messages in `runs` to the queue's segment files, creating the files if needed.
  /// Sequence numbers must increase, both within a call and from one call to the next.
  ///
  /// `done` is called once the messages are written and load() can read them. They are not synced
  /// yet. The caller must keep the messages until then, but may settle them at once. On NO_SPACE or
  /// IO_ERROR, none of them is stored.
  virtual void store(ShardId shard, QueueId queue, std::vector<MessageRun> runs,
                     std::function<void(Status)> done) = 0;
  /// Reads the unsettled messages in [from, through], in order. Stops after about `max_bytes`. The
  /// first message is read even if it is larger than that.
  virtual void load(QueueId queue, Sequence from, Sequence through, std::size_t max_bytes,
                    std::function<void(Result<LoadedMessages>)> done) = 0;
  /// Marks [first, last] as settled and returns the body bytes of the affected messages. Ignores
  /// sequences that are not stored or already settled. Segments left without valid messages are
  /// deleted in the background.
  virtual std::uint64_t settle(QueueId queue, Sequence first, Sequence last) = 0;
  /// Returns true if find_expired() might find a message. Does no I/O.
  virtual bool has_expired(QueueId queue, const ExpiryScan& scan) const = 0;
  /// Finds expired messages. Each call searches the index of one segment. Skips messages that
  /// store() has not written yet.
  virtual void find_expired(QueueId queue, const ExpiryScan& scan,
                            std::function<void(Result<ExpiredMessages>)> done) = 0;
  /// Finds delayed messages whose due times are within the scan's bounds. Each call searches the
  /// index of one segment. Skips messages that store() has not written yet.
  virtual void find_due(QueueId queue, const DueScan& scan, std::function<void(FoundDue)> done) = 0;
  /// Deletes the queue's files in the background. Its pending calls fail with NOT_FOUND.
  virtual void drop_queue(QueueId queue) = 0;
  /// Returns the first range of consecutive unsettled sequences in [from, through]. Does no I/O.
  virtual std::optional<NumberRange> valid_run(QueueId queue, Sequence from,
                                               Sequence through) const = 0;
  /// Returns the total body size of the unsettled messages in [first, last]. Does no I/O.
  virtual std::uint64_t body_bytes(QueueId queue, Sequence first, Sequence last) const = 0;
  /// Returns the queue's totals, which are zero if it has nothing stored.
  virtual StoredQueue stored(QueueId queue) const = 0;
};

}  // namespace segue::storage
