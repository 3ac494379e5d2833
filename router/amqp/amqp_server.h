#pragma once

#include <cstdint>
#include <memory>
#include <set>
#include <unordered_map>
#include <utility>

#include "common/net/connection_guard.h"
#include "router/amqp/context.h"
#include "router/core/wire_protocol.h"

namespace segue::router::amqp {

class Connection;

/// Serves AMQP 0-9-1.
class AmqpServer final : public WireProtocol, private ConnectionGuard::Host {
 public:
  /// The references must outlive this object.
  AmqpServer(Options options, SessionCore& core, const CatalogView& catalog, const LoopTime& time,
             Logger& log);
  ~AmqpServer() override;

  void set_limits(const LimitsConfig& limits) override { services_.options.limits = limits; }
  void set_max_connections(std::size_t count) override { guard_.set_max_connections(count); }
  std::size_t connection_count() const override { return connections_.size(); }

  void on_event(http::StreamEvent& event) override;
  void on_tick() override;
  void begin_iteration() override { handled_bytes_ = 0; }
  bool end_iteration() override;
  bool has_pending_work() const override { return !runnable_.empty(); }

 private:
  using Id = ConnectionGuard::Id;
  struct Entry {
    std::unique_ptr<Connection> connection;
    TimePoint timer = TimePoint::max();
  };

  /// Replaces the connection's timer. TimePoint::max() cancels it.
  void set_timer(Id id, TimePoint time);
  std::uint64_t arrived_bytes(Id id) override;
  std::uint64_t resident_bytes() override { return 0; }
  void evict(Id id, std::string_view reason) override;

  Services services_;
  ConnectionGuard guard_;
  std::set<Id> runnable_;
  std::set<Id> releasing_;
  std::uint64_t handled_bytes_ = 0;
  Id first_turn_ = 0;  // the connection at which the limit on input last stopped an iteration
  std::set<std::pair<TimePoint, Id>> timers_;
  std::unordered_map<Id, Entry> connections_;
};

}  // namespace segue::router::amqp
