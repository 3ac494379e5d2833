#pragma once

#include <cstdint>
#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <mutex>
#include <optional>
#include <string>

#include "cli/shovel/amqp_link.h"
#include "cli/shovel/private_exchanges.h"
#include "common/base/clock.h"

namespace segue::cli {

/// Spaces the publishes of several shovels evenly. Thread-safe.
class PublishRate {
 public:
  explicit PublishRate(std::uint64_t per_second)
      : interval_(Duration(std::chrono::seconds(1)) / static_cast<std::int64_t>(per_second)) {}

  /// Reserves the next turn, and returns the time from which it may be used.
  TimePoint reserve(TimePoint now);

 private:
  const Duration interval_;
  std::mutex mutex_;  // guards last_
  TimePoint last_{};
};

/// The publishing half of a shovel. Keeps each message until the destination has confirmed or
/// refused it, and sends it again after a reconnect. The source therefore sees no redelivery, which
/// would count towards a delivery limit. Not thread-safe.
///
/// AMQP does not say which publish has closed a channel or was returned. So the messages that may
/// be the cause are sent again one at a time, and one that fails alone is refused.
class ShovelOutput {
 public:
  struct Message {
    AmqpLink::Channel channel = 0;  // at the source
    std::uint64_t tag = 0;
    const AmqpTarget* target = nullptr;
    AmqpMessage content;
    std::uint64_t position = 0;  // counts the calls of add()
    bool alone = false;          // is sent only while no other message is in flight
    bool returned = false;       // equals a message that the destination has returned
    bool forgotten = false;      // see forget()
    bool resent = false;         // was in flight when a connection was lost
    bool retried = false;        // was refused before
    /// The private exchange to which the message was last published. Unset if it went to `target`.
    std::optional<AmqpTarget> private_target = {};

    const AmqpTarget& sent_to() const { return private_target ? *private_target : *target; }
  };
  enum class Outcome {
    kConfirmed,
    kRefused,   // for a reason that lies in the message or its route
    kRejected,  // because the destination is full or unavailable
  };
  /// Receives each message back once. Must not call this object.
  using OnOutcome =
      std::function<void(Message message, Outcome outcome, const std::string& reason)>;

  /// The channel of the destination's connection on which messages are published.
  static constexpr AmqpLink::Channel kChannel = 1;

  /// `log` receives a line for each queue whose messages cannot keep their routing keys.
  ShovelOutput(OnOutcome on_outcome, std::function<void(const std::string&)> log)
      : on_outcome_(std::move(on_outcome)), exchanges_(std::move(log)) {}

  /// Starts to publish on `link`, which must stay valid until the next call. Null means that the
  /// connection is lost.
  void set_link(AmqpLink* link);
  void add(Message message);
  /// Drops the messages of a source channel that has closed. They get no outcome.
  void forget(AmqpLink::Channel channel);
  void on_event(const AmqpLink::Event& event, TimePoint now);
  /// Sends some messages, as far as `rate` allows, which may be null. Returns true if it can send
  /// more at once.
  bool send(PublishRate* rate, TimePoint now);

  bool empty() const { return waiting_.empty() && in_flight_.empty(); }
  /// Returns the size of the messages that have no outcome yet.
  std::size_t bytes() const { return bytes_; }

 private:
  /// Sets the message's `private_target` if it needs one and can have it. Returns the state of that
  /// exchange, or kBound if the message needs none.
  PrivateExchanges::State choose_exchange(Message& message, TimePoint now);
  void on_answer(Message message, bool confirmed);
  /// Makes a message wait again, ahead of the messages that were added after it.
  void put_back(Message message);
  void refuse_first(const std::string& reason);
  void resend_in_flight(bool alone);
  void finish(Message message, Outcome outcome, const std::string& reason);
  bool can_send() const;

  const OnOutcome on_outcome_;
  PrivateExchanges exchanges_;
  AmqpLink* link_ = nullptr;
  bool confirming_ = false;                     // the channel is open and in confirm mode
  std::deque<Message> waiting_;                 // in the order of their positions
  std::map<std::uint64_t, Message> in_flight_;  // by the number of the publish
  std::uint64_t added_ = 0;
  std::uint64_t published_ = 0;
  std::uint64_t last_returned_ = 0;  // the number of the newest publish that may have been returned
  std::size_t bytes_ = 0;
  std::optional<TimePoint> turn_;  // reserved for the next message
};

}  // namespace segue::cli
