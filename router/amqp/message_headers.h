#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "router/amqp/methods.h"
#include "router/lifecycle/session_core.h"

namespace segue::router::amqp {

/// Converts and checks the header of a publish. Reuses the result for consecutive equal headers.
/// All connections share one instance. Not thread-safe.
class PublishConverter {
 public:
  struct Sender {
    const Session& session;
    std::string_view login;
    /// The channel's address for direct replies, or empty if it does not consume them.
    std::string_view reply_address;
  };

  explicit PublishConverter(const SessionCore& core) : core_(core) {}

  /// Returns a serialized MessageHeader, valid until the next call, or the error that closes the
  /// channel or connection. `properties` is the property list of the content header.
  Result<std::string_view> convert(const Sender& sender, const Method& publish,
                                   std::string_view properties);
  /// Must be called before converting for another session, and after the catalog has changed.
  void forget() { reusable_ = false; }

 private:
  Status read_header(const Sender& sender, const Method& publish, std::string_view properties);

  const SessionCore& core_;
  v1::MessageHeader header_;
  std::string properties_;
  std::string serialized_;
  bool reusable_ = false;
};

/// Converts the header of a delivery. Reuses the result for consecutive equal headers. All
/// connections share one instance. Not thread-safe.
class DeliveryConverter {
 public:
  struct Converted {
    std::string_view exchange;
    std::string_view routing_key;
    std::string_view properties;
  };

  explicit DeliveryConverter(Logger& log) : log_(log) {}

  /// Converts a serialized MessageHeader. A nonzero `delivery_count` is added as the header
  /// x-delivery-count. Leaves out the largest headers, with a warning, if the properties exceed
  /// `max_bytes`. The result is valid until the next call.
  Converted convert(std::string_view header, std::uint32_t delivery_count, std::size_t max_bytes);

 private:
  Logger& log_;
  std::string serialized_;
  std::uint32_t delivery_count_ = 0;
  std::size_t max_bytes_ = 0;
  v1::MessageHeader header_;
  std::string properties_;
};

}  // namespace segue::router::amqp
