#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "common/base/range_set.h"
#include "router/protocols/amqp/context.h"

namespace segue::router::amqp {

/// The publishing side of a channel: publisher confirms, and the publishes of a transaction. Not
/// thread-safe.
class Publisher {
 public:
  enum class Mode { kPlain, kConfirm, kTransaction };

  Publisher(Context& context, ChannelNumber channel) : context_(context), channel_(channel) {}

  Mode mode() const { return mode_; }
  /// Requires idle(). Returns PRECONDITION_FAILED if the channel already uses the other mode.
  Status select(Mode mode);
  /// Returns true if every publish outside the open transaction has had its outcome.
  bool idle() const { return unanswered_.empty(); }
  std::uint64_t unanswered_count() const { return unanswered_.count(); }

  /// Publishes a message, or adds it to the transaction. Returns the error that closes the channel
  /// or the connection.
  Status publish(const Method& method, std::string_view properties, BodyView body,
                 std::string_view reply_address);
  /// Sends the transaction's publishes.
  void commit();
  void rollback();

  /// Returns the error that closes the channel or connection if basic.nack cannot report `error`.
  Status on_outcome(NumberRange numbers, const v1::Error* error);
  void on_return(const v1::Return& returned, BodyView body);
  /// Writes the acks that on_outcome() has collected, as few as possible.
  void flush_confirms();

  std::uint64_t memory_bytes() const { return buffered_bytes_; }

 private:
  struct Buffered {
    std::string header;
    SharedBytes body;
  };

  void send(std::string_view header, BodyView body, bool needs_sync);
  /// Returns true if the message is a direct reply, and a channel of this router has taken it.
  bool reply_locally(std::string_view serialized_header, std::string_view body);

  Context& context_;
  const ChannelNumber channel_;
  Mode mode_ = Mode::kPlain;
  std::uint64_t last_number_ = 0;
  RangeSet unanswered_;
  RangeSet confirmed_;  // not reported to the client yet
  std::vector<Buffered> buffered_;
  std::uint64_t buffered_bytes_ = 0;
};

}  // namespace segue::router::amqp
