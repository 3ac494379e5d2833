#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "common/base/clock.h"
#include "common/protocol/message_batch.h"
#include "node/messages/dead_letters.h"
#include "node/queue/queue.h"
#include "storage/api/message_store.h"

namespace segue::node {

/// Forwarding progress of one queue's dead letters: the messages in flight and the messages read
/// from disk. Dead letters are numbered in the order they died. A sliding window over these numbers
/// limits how many are in flight, and shrinks after a failure. Reactor thread only.
class DeadLetterStream {
 public:
  /// Max dead letters in flight. This bounds the deduplication state that a target shard must keep.
  static constexpr std::uint64_t kMaxSendWindow = 4096;
  static constexpr std::uint64_t kInitialSendWindow = 64;

  struct Letter {
    Sequence sequence;
    std::uint32_t parts = 0;  // number of target queues that have not confirmed this message yet
  };

  /// Returns a counter that rewind() increments. It is used to ignore replies to batches sent
  /// before the last rewind().
  std::uint64_t generation() const { return generation_; }

  // ---- Send window

  /// Returns the next dead letters to send, or nullopt if there are none or too many are in flight.
  std::optional<DeadLetters::Range> next(const DeadLetters& dead);
  /// Records that dead letter `number`, obtained from next(), was sent to `parts` target queues.
  void sent(std::uint64_t number, Sequence sequence, std::uint32_t parts);
  /// Ensures that next() never returns dead letter `number` again. Call once the message is
  /// forwarded, dropped or found to be unreadable.
  void skip(std::uint64_t number);
  /// Records that one target queue confirmed dead letter `number`. Once all targets have, sets
  /// `sequence` to the message's position in the source queue and returns true.
  bool stored(std::uint64_t number, Sequence* sequence);
  /// Forgets the dead letters numbered below `number`, which have left the source queue.
  void forget_below(std::uint64_t number);
  /// Doubles the number of dead letters allowed in flight. Call when a batch is confirmed.
  void grow_window();
  /// Schedules all unconfirmed dead letters for resending, and allows only one in flight. Frees the
  /// messages read from disk, since the retry may be far off.
  void rewind();
  /// Like rewind(), but also forgets which dead letters were forwarded.
  void restart();
  /// Returns true while sending is throttled after a failure. During that time, fewer than
  /// kInitialSendWindow dead letters may be in flight.
  bool is_probing() const { return window_ < kInitialSendWindow; }
  bool has_in_flight() const { return !in_flight_.empty(); }

  // ---- Bytes in flight

  std::uint64_t bytes() const { return bytes_; }
  std::uint32_t batches() const { return batches_; }
  void batch_sent(std::uint64_t bytes);
  void on_batch_result(std::uint64_t bytes);

  // ---- Reading

  enum class Found : std::uint8_t { kHere, kLoading, kMissing };
  /// Looks up the messages at the start of `range`, in the queue's memory and in the last disk
  /// read. Returns kHere and sets `run` if they are found. Returns kLoading if the caller must
  /// first read them from disk (see plan_load()).
  Found find(const Queue& queue, NumberRange range, MessageRun* run) const;
  /// Returns the range of sequence numbers to read from disk in order to forward `range`. Includes
  /// later dead letters that are stored nearby, to save reads.
  static NumberRange plan_load(const Queue& queue, const DeadLetters::Range& range);
  bool loading() const { return loading_; }
  void begin_load(NumberRange range);
  void finish_load(const storage::LoadedMessages& loaded);
  void fail_load(TimePoint again);
  TimePoint load_retry_at() const { return load_retry_at_; }
  /// Returns true if the message is corrupt and could not be saved to the quarantine file. Removing
  /// it from the queue would destroy the only copy.
  bool must_stay(Sequence sequence) const;
  void forget_loaded();

  // ---- Scheduling state, managed by DeadLetterForwarder

  /// True while this stream is on DeadLetterForwarder's work list. Prevents adding it twice.
  bool queued = false;
  /// An unavailable target shard. Forwarding waits until the shard is back or until `recheck_at`.
  std::optional<ShardId> blocked_on;
  TimePoint recheck_at{};
  /// When a target queue is full, forwarding pauses until this time.
  TimePoint paused_until{};
  Duration backoff{};
  /// A dead letter that routes to no queue is dropped after a grace period. These fields record
  /// which dead letter is waiting, and since when.
  std::uint64_t unroutable = 0;
  TimePoint unroutable_since{};

 private:
  std::uint64_t generation_ = 0;
  std::uint64_t next_ = 0;
  std::uint64_t window_ = kInitialSendWindow;
  std::map<std::uint64_t, Letter> in_flight_;  // keyed by dead-letter number
  /// Dead letters that were already forwarded, dropped or found unreadable. next() skips them.
  RangeSet done_;
  std::uint64_t bytes_ = 0;
  std::uint32_t batches_ = 0;

  bool loading_ = false;
  TimePoint load_retry_at_{};
  NumberRange load_range_;  // sequence numbers requested by the most recent disk read
  std::optional<NumberRange> loaded_range_;
  std::vector<MessageRun> loaded_;
  std::vector<Sequence> must_stay_;
};

}  // namespace segue::node
