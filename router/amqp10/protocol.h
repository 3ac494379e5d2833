#pragma once

#include "router/amqp10/connection.h"

namespace segue::router::amqp10 {

/// Serves AMQP 1.0. It has no listener, and takes over the sockets of AMQP 0-9-1 whose protocol
/// header asks for it.
class Protocol final : public WireProtocol {
 public:
  explicit Protocol(const WireServices& services) : services_(services) {}

  std::unique_ptr<WireConnection> accept(const tcp::SocketEvent& opened,
                                         std::function<void()> wake) override {
    return std::make_unique<Connection>(services_, opened, std::move(wake));
  }

 private:
  Services services_;
};

}  // namespace segue::router::amqp10
