#pragma once

#include "router/stomp/connection.h"

namespace segue::router::stomp {

/// Serves STOMP 1.0 to 1.2.
class Protocol final : public WireProtocol {
 public:
  explicit Protocol(const WireServices& services) : services_(services) {}

  std::unique_ptr<WireConnection> accept(const tcp::SocketEvent& opened,
                                         std::function<void()> wake) override {
    return std::make_unique<Connection>(services_, opened, std::move(wake));
  }

 private:
  const WireServices services_;
};

}  // namespace segue::router::stomp
