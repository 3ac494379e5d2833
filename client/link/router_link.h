#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "client/link/client_keys.h"
#include "client/link/router_transport.h"
#include "common/zmq/outgoing_connection.h"

namespace segue::client {

/// Returns a resolver that puts the addresses from `resolver` into an order that `seed` selects.
/// The order is the same for each lookup, so that a client that goes round the addresses reaches
/// all.
NameLookup::Resolver shuffling_resolver(NameLookup::Resolver resolver, std::uint64_t seed);

/// The ZeroMQ implementation of RouterTransport.
class RouterLink final : public RouterTransport {
 public:
  /// The references must outlive the link. Receiving a frame over `max_frame_bytes` drops the
  /// connection.
  RouterLink(ZmqContext& context, Poller& poller, std::size_t max_frame_bytes, ClientKeys keys = {},
             NameLookup::Resolver resolver = NameLookup::system_resolver);
  ~RouterLink() override;

  segue::Status connect(const std::string& endpoint) override;
  void disconnect() override;
  bool send(std::string header, const std::vector<SharedBytes>& bodies, bool with_bodies) override;
  bool receive(WireMessage& message) override;
  std::string_view broken() override;
  ErrorReason broken_reason() override;
  std::uint64_t received_bytes() override { return connection_->received_bytes(); }
  Duration prepare_wait(Duration timeout) override { return poller_.prepare_wait(timeout); }

 private:
  const std::size_t max_frame_bytes_;
  ClientKeys keys_;
  const NameLookup::Resolver resolver_;
  ZmqContext& context_;
  Poller& poller_;
  std::optional<OutgoingConnection> connection_;  // always set; replaced when the keys change
  std::string broken_;
};

}  // namespace segue::client
