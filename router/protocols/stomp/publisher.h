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

  /// Converts the headers of a frame. Returns kRetryLater if that must be repeated after a request,
  /// which declares the frame's queue or its reply queue.
  Result<Step> convert(const Frame& send);
  /// Returns the serialized MessageHeader of the last convert(). Requires that it has succeeded.
  const std::string& header() const { return last_->serialized; }
  /// Tells BodyAdmission where an incomplete frame will go, if it is a SEND that nobody awaits.
  void announce(const Frame& head, std::uint64_t bytes);
  /// Publishes a message, and adds its receipt unless that is null.
  void publish(std::string_view header, BodyView body, const std::string* receipt, Origin origin);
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
