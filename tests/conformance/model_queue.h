#pragma once

#include <cstdint>
#include <deque>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "tests/conformance/outcome.h"
#include "tests/conformance/program.h"

namespace segue::conformance {

/// A message in a queue of the model.
struct ModelMessage {
  /// Sort key among the queue's messages of equal priority.
  std::uint64_t position = 0;
  /// The message's priority, capped at the queue's maximum.
  int lane = 0;
  ObservedMessage seen{};
  /// Whether the message has been sent to a client.
  bool delivered = false;
  /// Whether the message's delay or backoff is short enough to elapse during the current operation.
  bool due = false;
  /// Whether the queue's TTL was 0 when the message was enqueued.
  bool zero_ttl = false;
  /// How many of the counted deliveries ended with a session that held other messages too.
  std::uint32_t shared_crashes = 0;
  /// Ids of the queues that have dead-lettered the message since it was published or rejected.
  std::set<std::uint64_t> died_in{};
};

/// A dead letter, which stays in its source queue until every target has accepted it.
struct ModelDeadLetter {
  ModelMessage message;
  std::string reason;
  /// Ids of the target queues that have accepted the message.
  std::set<std::uint64_t> at{};
};

/// A consumer of a queue of the model.
struct ModelConsumer {
  Consume declared{};
  /// Number of unsettled deliveries.
  int unsettled = 0;
  std::uint64_t next_tag = 1;
  /// Identifies the consumer. A later subscription has a higher number.
  std::uint64_t number = 0;

  bool has_credit() const {
    return declared.no_ack || declared.prefetch == 0 || unsettled < declared.prefetch;
  }
};

/// A queue's declaration and contents in the model.
struct ModelQueue {
  DeclareQueue declared{};
  /// Unique id. A recreated queue gets a new one.
  std::uint64_t id = 0;
  std::uint64_t next_position = 1;
  /// Sorted by descending priority, then by position.
  std::vector<ModelMessage> ready{};
  /// Pending dead letters for each priority, oldest first.
  std::map<int, std::vector<ModelDeadLetter>> letters{};
  std::map<int, ModelConsumer> consumers{};
  /// Delayed messages in arrival order.
  std::vector<ModelMessage> delayed{};
  /// Requeued messages that are waiting for their retry backoff.
  std::vector<ModelMessage> backing_off{};
  /// The recently seen deduplication ids, oldest first.
  std::deque<std::string> window{};
  /// The declared arguments merged with matching policies.
  Table effective{};
  /// The number of the single active consumer, which may be cancelled.
  std::optional<std::uint64_t> active{};
  /// Whether the queue has ever had a consumer or a get.
  bool used = false;

  std::optional<std::int64_t> number(const char* argument) const;
  std::optional<std::string> text(const char* argument) const;
  bool single_active() const { return flag("x-single-active-consumer"); }
  bool has_groups() const { return flag("x-message-groups"); }
  bool flag(const char* argument) const;
  bool rejects() const { return text("x-overflow").value_or("").starts_with("reject-publish"); }
  bool dead_letters_overflow() const { return text("x-overflow") == "reject-publish-dlx"; }
  /// Returns true if another message of `bytes` fits within the length limits.
  bool has_room(std::size_t bytes) const;
  bool is_over_limit() const;
  static bool expires_at_once(const ModelMessage& message);
  /// Returns the retry backoff in milliseconds after `deliveries` failed deliveries.
  std::int64_t back_off(std::uint32_t deliveries) const;
  std::size_t ready_bytes() const;
  std::size_t letter_count() const;
  /// Inserts `message` into `ready` at its original position.
  void put(ModelMessage message);
  void append(ObservedMessage seen);
  /// Returns the initial state of a newly enqueued message.
  ModelMessage arrived(ObservedMessage seen) const;
  /// Inserts `message` after all others of its priority.
  void append(ModelMessage message);
  /// Returns true if the queue has recently seen the deduplication id in `headers`.
  bool remembers(const Table& headers) const;
  void remember(const Table& headers);
  /// Evicts the oldest ids until the deduplication window is within its limit.
  void trim_window();
};

/// Returns true if the arguments are valid according to docs/reference/semantics/.
bool valid_queue_arguments(const Table& queue_arguments);
/// Returns true if the argument may be changed on an existing queue.
bool can_change(const std::string& queue_argument);

/// Returns the message as `source` republishes it to its dead-letter exchange.
ObservedMessage as_dead_letter(const ModelDeadLetter& letter, const ModelQueue& source);

}  // namespace segue::conformance
