#pragma once

#include <functional>
#include <map>
#include <optional>
#include <string>
#include <string_view>

#include "cli/shovel/amqp_link.h"
#include "common/base/clock.h"

namespace segue::cli {

/// The middle part of a private exchange's name, as in QUEUE.segue-moved.EXCHANGE.
inline constexpr std::string_view kPrivateExchangeInfix = ".segue-moved.";

/// Returns the name of the private exchange through which the messages of `exchange` reach `queue`.
///
/// It starts with the queue's name, so that permissions for that name are likely to cover it. It
/// ends with the exchange's name, so that a later move can restore that name.
std::string private_exchange_name(const std::string& queue, const std::string& exchange);
bool is_private_exchange(std::string_view exchange);
/// Returns the exchange that a private exchange has replaced, or else `exchange` itself.
std::string original_exchange(const std::string& exchange);

/// Declares the exchanges through which a shovel puts a message into a queue with its routing key.
///
/// The default exchange would replace the key with the queue's name. A broker dead-letters a
/// message with its key, so the first retry would be unroutable. A private exchange is a fanout
/// exchange that is bound to only one queue, and is declared when the first message needs it.
///
/// This class removes none, because an application may publish a retry to the exchange from which
/// it has received a message, as Celery does. Not thread-safe.
class PrivateExchanges {
 public:
  /// The channel of the destination's connection for the declares, which a refusal closes.
  static constexpr AmqpLink::Channel kChannel = 2;
  /// An exchange that has not been used for this long is declared again before its next use.
  static constexpr Duration kMaxIdleTime = std::chrono::minutes(1);

  enum class State {
    kDeclaring,
    kBound,
    kRefused,  // the queue is exclusive, or the user lacks a permission
    kNoQueue,
  };

  /// `log` receives a line for each exchange that is refused.
  explicit PrivateExchanges(std::function<void(const std::string&)> log) : log_(std::move(log)) {}

  /// `link` must stay valid until the next call. Null means that the connection is lost.
  void set_link(AmqpLink* link);
  void on_event(const AmqpLink::Event& event, TimePoint now);
  /// Returns the state of the exchange `name` for `queue`, and declares the exchange if necessary.
  /// Requires a link, and that is_declaring() is false.
  State prepare(const std::string& name, const std::string& queue, TimePoint now);
  bool is_declaring() const { return declaring_.has_value(); }
  /// Forgets that the exchange is bound, because it or its queue may have been deleted.
  void forget(const std::string& name) { known_.erase(name); }

 private:
  struct Declare {
    std::string exchange;
    std::string queue;
  };
  struct Known {
    State state = State::kDeclaring;
    TimePoint valid_until{};
  };

  const std::function<void(const std::string&)> log_;
  AmqpLink* link_ = nullptr;
  bool is_open_ = false;  // the channel
  std::optional<Declare> declaring_;
  std::map<std::string, Known> known_;  // by the exchange's name
};

}  // namespace segue::cli
