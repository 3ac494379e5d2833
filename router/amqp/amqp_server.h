#pragma once

#include <cstdint>
#include <memory>
#include <set>
#include <unordered_map>
#include <utility>

#include "common/http/stream.h"
#include "common/net/connection_guard.h"
#include "router/amqp/context.h"

namespace segue::router::amqp {

class Connection;

/// Serves AMQP 0-9-1 on streams that the caller has accepted. Translates between that protocol and
/// the session core. Not thread-safe.
class AmqpServer final : private ConnectionGuard::Host {
 public:
  /// The references must outlive this object.
  AmqpServer(Options options, SessionCore& core, const CatalogView& catalog, const LoopTime& time,
             Logger& log);
  ~AmqpServer() override;

  void set_limits(const LimitsConfig& limits) { services_.options.limits = limits; }
  /// Sets the number of file descriptors that connections may use.
  void set_max_connections(std::size_t count) { guard_.set_max_connections(count); }

  void on_event(http::StreamEvent& event);
  void on_tick();
  /// Serves the connections that have work. Returns true if it may have used the session core,
  /// which must then finish the loop iteration again.
  bool end_iteration();
  /// Resets the limit on the input that one loop iteration handles.
  void begin_iteration() { handled_bytes_ = 0; }
  /// Returns true if that limit has postponed connections to the next loop iteration.
  bool has_pending_work() const { return !runnable_.empty(); }

  std::size_t connection_count() const { return connections_.size(); }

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
