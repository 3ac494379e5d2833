#pragma once

#include <cstdint>
#include <deque>
#include <map>
#include <memory>
#include <optional>
#include <string>

#include "common/base/range_set.h"
#include "common/routing/compiled_exchanges.h"
#include "node/shards/dead_letter/dead_letter_reader.h"
#include "node/shards/dead_letter/dead_letter_transport.h"
#include "node/shards/dead_letter/retry_points.h"

namespace segue::node {

struct DeadLetterSource;

/// The forwarding state of one virtual host. Virtual hosts share the forwarder's time equally.
struct DeadLetterTenant {
  std::deque<std::weak_ptr<DeadLetterSource>> run_queue;
  bool is_queued = false;  // true if the tenant is in the forwarder's run queue
  std::uint32_t sources = 0;
  std::uint32_t reads = 0;          // disk reads in progress
  std::uint64_t bytes = 0;          // the size of the unconfirmed dead letters
  std::uint64_t overdue_bytes = 0;  // the part of `bytes` that is unconfirmed after a second

  /// A dead letter whose routing ran out of work budget. Its source runs first in the next turn.
  struct Suspended {
    std::weak_ptr<DeadLetterSource> source;
    bool is_retry = false;
    std::uint64_t number = 0;
  };
  std::optional<Suspended> suspended;
  RouteWalk walk;
};

/// One attempt to send a dead letter to all its targets.
struct DeadLetterAttempt {
  std::uint64_t number = 0;
  Sequence sequence;
  /// The number of unconfirmed copies, plus one until the last copy has been sent.
  std::uint32_t open = 1;
  /// False if a target was skipped. That target has a retry point, which causes another attempt
  /// later.
  bool complete = true;
  bool forms_cycle = false;  // true if a target was left out to break a cycle
  bool multiplies = false;   // see v1::ShardPublish
};

/// A cursor over a lane's dead letters in the order of their numbers, with its own send window.
struct DeadLetterScan {
  /// The range of `window`, which limits `bytes`. One message may always be in flight.
  static constexpr std::uint64_t kMaxWindow = 2 << 20;
  static constexpr std::uint64_t kMinWindow = 16 << 10;

  std::uint64_t window = kMaxWindow;
  std::uint64_t bytes = 0;  // unconfirmed bytes, excluding overdue batches
  DeadLetterReader reader;
  /// Set while a dead letter is partly sent: only the targets with ids below `next_target` have it.
  std::shared_ptr<DeadLetterAttempt> attempt;
  QueueId next_target{0};
};

/// The forwarding state of one lane's dead letters. The `head` scan visits each dead letter once,
/// and sends it to the targets that can take it now. `retry_points` records the targets that were
/// skipped or refused it, and the `retry` scan resends to them. Reactor thread only.
struct DeadLetterSource {
  /// The unanswered batches to one target queue.
  struct Unanswered {
    std::uint32_t batches = 0;
    std::uint64_t last_number = 0;
  };

  /// Returns the first range in `dead` that starts at or after `number` and is not in `done`.
  std::optional<DeadLetters::Range> find_from(const DeadLetters& dead, std::uint64_t number) const {
    while (true) {
      auto range = dead.from_number(number);
      NumberRange skipped;
      if (!range || !done.find_from(range->first_number, &skipped)) return range;
      if (skipped.first > range->first_number) return range;
      number = skipped.last + 1;
    }
  }

  QueueId lane;
  std::shared_ptr<DeadLetterTenant> tenant;
  std::string producer_prefix;
  std::uint64_t settled_below = 0;  // the lowest dead-letter number still in the lane
  std::uint64_t next = 0;           // the next dead-letter number for `head`
  DeadLetterScan head;
  DeadLetterScan retry;
  RetryPoints retry_points;
  RangeSet done;  // the forwarded or dropped numbers from `settled_below` on
  std::map<DeadLetterTarget::Stream, Unanswered> unanswered;
  /// The catalog's next queue id when forwarding began, or 0 if that is unknown. Partitions that a
  /// resize replaced before then have received none of these dead letters, so they are skipped.
  QueueId first_unseen_id;
  /// The first dead letter that each sealed partition has refused. That dead letter and all later
  /// ones go to the partition's successor.
  std::map<QueueId, std::uint64_t> refused_from;
  bool is_queued = false;
  bool retry_went_first = false;
  bool closed = false;  // true if the results of its batches must be ignored
};

}  // namespace segue::node
