#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "router/catalog/catalog_view.h"
#include "router/core/session_core.h"
#include "router/protocols/amqp/methods.h"

namespace segue::router::amqp {

/// Converts and checks the header of a publish. Reuses the result for consecutive equal headers.
/// All connections share one instance. Not thread-safe.
class PublishConverter {
 public:
  struct Sender {
    const Session& session;
    /// The channel's address for direct replies, or empty if it does not consume them.
    std::string_view reply_address;
    RoutingBudget& turn;
  };

  explicit PublishConverter(const SessionCore& core) : core_(core) {}

  /// Returns a serialized MessageHeader, valid until the next call, or the error that closes the
  /// channel or connection. `properties` is the property list of the content header.
  Result<std::string_view> convert(const Sender& sender, const Method& publish,
                                   std::string_view properties);
  /// Returns the result of the last convert() in parsed form.
  const v1::MessageHeader& header() const { return header_; }
  /// Must be called before converting for another session, and after the catalog has changed.
  void forget() { reusable_ = false; }

 private:
  Status read_header(const Method& publish, std::string_view properties);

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
    std::string_view message_id;
    std::string_view properties;
    bool counted;  // has x-delivery-count, so the delivery must be flagged as redelivered
  };

  explicit DeliveryConverter(const CatalogView& catalog) : catalog_(catalog) {}

  /// Converts a serialized MessageHeader. The result is valid until the next call.
  ///
  /// `delivery_count` is set for a delivery from a quorum queue of `vhost`, and becomes the header
  /// x-delivery-count; see reported_delivery_count(). An `offset` becomes the header
  /// x-stream-offset.
  Converted convert(std::string_view header, std::string_view vhost,
                    std::optional<std::uint32_t> delivery_count,
                    std::optional<std::uint64_t> offset = {});

 private:
  const CatalogView& catalog_;
  std::string serialized_;
  std::optional<std::uint32_t> delivery_count_;
  bool uses_catalog_ = false;  // the result depends on the catalog, so it cannot be reused
  bool counted_ = false;
  std::size_t offset_at_ = 0;  // the position of the offset in `properties_`, or 0 if it has none
  v1::MessageHeader header_;
  std::string properties_;
};

}  // namespace segue::router::amqp
