#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "router/protocols/stomp/subscriptions.h"

namespace segue::router::stomp {

/// Converts SEND frames, and publishes them. Not thread-safe.
class Publisher {
 public:
  enum class Origin { kSend, kPersistentSend, kTransaction };

  Publisher(Context& context, Subscriptions& subscriptions)
      : context_(context), subscriptions_(subscriptions) {}

  /// Returns a serialized MessageHeader, valid until the next call. Returns null if the frame must
  /// be repeated after a request, which declares its queue or its reply queue.
  Result<const std::string*> convert(const Frame& send);
  /// Publishes a message, and adds its receipt unless that is null.
  void publish(std::string_view header, std::string_view body, const std::string* receipt,
               Origin origin);
  /// Closes the connection if a publish was rejected, because STOMP has no negative receipt.
  void on_confirm(const v1::Confirm& confirm);
  /// Stops reusing the last result of convert(). Call before the catalog can change.
  void forget() { last_.reset(); }

 private:
  struct Converted {
    Frame::Headers headers;
    std::string serialized;
  };

  Status check(v1::MessageHeader& header) const;

  Context& context_;
  Subscriptions& subscriptions_;
  std::optional<Converted> last_;
};

}  // namespace segue::router::stomp
