#pragma once

#include "router/protocols/mqtt/connection.h"

namespace segue::router::mqtt {

/// Serves MQTT 3.1.1 and 5.
class Protocol final : public WireProtocol {
 public:
  explicit Protocol(const WireServices& services) : services_(services) {}
  /// `wall_us` returns the Unix time in microseconds. It orders the connections of one client id
  /// more precisely than the event loop's time.
  Protocol(const WireServices& services, std::function<std::int64_t()> wall_us)
      : services_(services) {
    services_.wall_us = std::move(wall_us);
  }

  std::unique_ptr<WireConnection> accept(const tcp::SocketEvent& opened,
                                         std::function<void()> wake) override {
    return std::make_unique<Connection>(services_, client_ids_, wills_, opened, std::move(wake));
  }
  void on_tick() override {
    client_ids_.on_tick();
    wills_.on_tick();
  }
  bool end_iteration() override { return !wills_.empty() && wills_.end_iteration(); }
  void on_router_query(const v1::RouterQuery& query) override {
    for (const v1::ClientIdClaim& claim : query.claims()) {
      client_ids_.on_claim(claim);
      wills_.on_claim(claim);
    }
  }
  /// Ends the connections at once, so that their wills can still be published.
  void begin_drain() override { client_ids_.displace_all(); }
  bool drained() const override { return client_ids_.empty() && wills_.empty(); }
  void add_metrics(metrics::Report& report) const override;

 private:
  Services services_;
  ClientIds client_ids_{services_};
  Wills wills_{services_};
};

}  // namespace segue::router::mqtt
