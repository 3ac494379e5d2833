#pragma once

#include <map>
#include <set>
#include <unordered_map>
#include <utility>

#include "common/base/fair_queue.h"
#include "common/sockets/connection_guard.h"
#include "router/wire/wire_protocol.h"

namespace segue::router {

/// Owns the connections of all wire protocols. Runs their timers, and closes those that exceed the
/// limits before login. Virtual hosts take turns, and the connections that have not logged in share
/// one turn. Does no I/O, and is not thread-safe.
class WireServer final : private ConnectionGuard::Host {
 public:
  explicit WireServer(const WireServices& services)
      : services_(services), guard_({.login_timeout = services.config.timeouts.login}, *this) {}

  const WireServices& services() const { return services_; }
  void add_protocol(std::string_view name, std::unique_ptr<WireProtocol> protocol) {
    protocols_.emplace(name, std::move(protocol));
  }
  const auto& protocols() const { return protocols_; }
  /// Sets the number of file descriptors that connections may use.
  void set_max_connections(std::size_t count) { guard_.set_max_connections(count); }
  std::size_t connection_count() const { return connections_.size(); }

  /// Requires that the protocol of a kOpened event has been added.
  void on_event(tcp::SocketEvent& event);
  void on_tick();
  /// Resets the limit on the input that one loop iteration handles.
  void begin_iteration() { handled_bytes_ = 0; }
  /// Serves the connections that have work. Returns true if it may have used the session core,
  /// which must then finish the loop iteration again.
  bool end_iteration();
  /// Returns true if the limit on input has postponed connections to the next loop iteration.
  bool has_pending_work() const { return !runnable_.empty(); }

 private:
  using Id = ConnectionGuard::Id;
  struct Entry {
    std::unique_ptr<WireConnection> connection;
    TimePoint timer = TimePoint::max();
    std::string_view vhost;  // see WireConnection::Progress
    bool is_runnable = false;
  };

  std::unique_ptr<WireConnection> accept(std::string_view protocol, const tcp::SocketEvent& opened);
  /// Replaces the connection with one of another protocol, which gets the same input.
  void hand_over(Id id, std::string_view protocol);
  void wake(Id id);
  bool serve_connections();
  /// Returns the work that the connection has done.
  std::uint64_t serve(Id id);
  /// Replaces the connection's timer. TimePoint::max() cancels it.
  void set_timer(Id id, TimePoint time);
  std::uint64_t arrived_bytes(Id id) override;
  std::uint64_t resident_bytes() override { return 0; }
  void evict(Id id, std::string_view reason) override;

  const WireServices services_;
  std::map<std::string, std::unique_ptr<WireProtocol>, std::less<>> protocols_;
  ConnectionGuard guard_;
  FairQueue<Id> runnable_;  // by virtual host
  std::set<Id> waiting_;    // see WireConnection::Progress::waits
  std::uint64_t handled_bytes_ = 0;
  std::uint64_t turn_bytes_ = 0;  // the part of the work that the current virtual host has done
  std::set<std::pair<TimePoint, Id>> timers_;
  std::unordered_map<Id, Entry> connections_;
};

}  // namespace segue::router
