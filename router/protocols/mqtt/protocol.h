#pragma once

#include "router/protocols/mqtt/connection.h"
#include "router/protocols/mqtt/publish/will_search.h"

namespace segue::router::mqtt {

/// Serves MQTT 3.1, 3.1.1 and 5.
class Protocol final : public WireProtocol {
 public:
  explicit Protocol(const WireServices& services) : services_(services) {}

  std::unique_ptr<WireConnection> accept(const tcp::SocketEvent& opened,
                                         std::function<void()> wake) override {
    return std::make_unique<Connection>(services_, client_ids_, opened, std::move(wake));
  }
  void on_tick() override {
    client_ids_.on_tick();
    will_search_.on_tick();
    wills_.on_tick();
  }
  bool end_iteration() override {
    const bool used_core = !wills_.empty() && wills_.end_iteration();
    return client_ids_.end_iteration() || used_core;
  }
  void on_router_query(const v1::RouterQuery& query, v1::Reply& reply) override;
  void on_vhost_closed() override { wills_.on_vhost_closed(); }
  /// Ends the connections at once, so that their wills can still be published.
  void begin_drain() override { client_ids_.displace_all(); }
  bool drained() const override { return client_ids_.empty() && wills_.empty(); }
  void add_metrics(metrics::Report& report) const override;

 private:
  Services services_;
  ClientIds client_ids_{services_};
  Wills& wills_ = client_ids_.wills();
  WillSearch will_search_{services_, wills_};
};

}  // namespace segue::router::mqtt
