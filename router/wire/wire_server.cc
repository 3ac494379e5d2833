#include "router/wire/wire_server.h"

#include <algorithm>
#include <vector>

#include "router/wire/buffered_socket.h"

namespace segue::router {

namespace {

// The most client input that one loop iteration handles. In the worst case, which is many tiny
// header values, parsing it takes some tens of milliseconds.
constexpr std::uint64_t kInputBytesPerIteration = 1 << 20;
// The turn of a virtual host ends after this much of such work, of which each poll() costs a
// little.
constexpr std::uint64_t kBytesPerTurn = 128 << 10;
constexpr std::uint64_t kBytesPerPoll = 512;

}  // namespace

std::unique_ptr<WireConnection> WireServer::accept(std::string_view protocol,
                                                   const tcp::SocketEvent& opened) {
  const auto found = protocols_.find(protocol);
  SEGUE_CHECK(found != protocols_.end());
  return found->second->accept(opened, [this, id = opened.id] { wake(id); });
}

void WireServer::hand_over(Id id, std::string_view protocol) {
  std::unique_ptr<WireConnection>& connection = connections_.at(id).connection;
  std::vector<tcp::SocketEvent> events = connection->socket().replay(id);
  connection = accept(protocol, events.front());
  for (std::size_t i = 1; i < events.size(); ++i) connection->on_socket_event(events[i]);
  wake(id);
}

void WireServer::on_event(tcp::SocketEvent& event) {
  const Id id = event.id;
  if (event.type == tcp::SocketEvent::Type::kOpened) {
    connections_[id].connection = accept(event.protocol, event);
    guard_.add(id, event.text, services_.time.now, event.listener);
    if (event.is_tls) guard_.await_handshake(id, services_.time.now);
    return guard_.check(services_.time.now);
  }
  if (event.type == tcp::SocketEvent::Type::kHandshaking)
    return guard_.begin_handshake(id, services_.time.now);
  if (event.type == tcp::SocketEvent::Type::kSecured) guard_.end_handshake(id, services_.time.now);
  if (event.type == tcp::SocketEvent::Type::kProxied) guard_.set_address(id, event.text);
  Entry& entry = connections_.at(id);
  // The connection may stay until its publishes are stored, but it has no descriptor any more.
  if (event.type == tcp::SocketEvent::Type::kClosed && !entry.vhost.empty()) guard_.remove(id);
  entry.connection->on_socket_event(event);
  wake(id);
}

void WireServer::on_tick() {
  for (const auto& [name, protocol] : protocols_) protocol->on_tick();
  const auto due_end = timers_.upper_bound({services_.time.now, UINT64_MAX});
  for (const auto& [time, id] : std::vector(timers_.begin(), due_end)) {
    WireConnection& connection = *connections_.at(id).connection;
    if (connection.awaits_verification()) guard_.renew_login(id, services_.time.now);
    set_timer(id, connection.on_timer());
  }
  guard_.check(services_.time.now);
}

void WireServer::set_timer(Id id, TimePoint time) {
  timers_.erase({std::exchange(connections_.at(id).timer, time), id});
  if (time != TimePoint::max()) timers_.emplace(time, id);
}

bool WireServer::end_iteration() {
  bool used_core = serve_connections();
  for (const auto& [name, protocol] : protocols_) used_core |= protocol->end_iteration();
  return used_core;
}

void WireServer::wake(Id id) {
  const auto found = connections_.find(id);
  if (found != connections_.end() && !std::exchange(found->second.is_runnable, true))
    runnable_.push(found->second.vhost, id);
}

bool WireServer::serve_connections() {
  if (handled_bytes_ >= kInputBytesPerIteration) return false;
  const bool had_work = !runnable_.empty();
  for (const Id id : std::exchange(waiting_, {})) wake(id);
  for (std::size_t left = runnable_.size(); left > 0 && handled_bytes_ < kInputBytesPerIteration;
       --left) {
    const std::uint64_t bytes = kBytesPerPoll + serve(runnable_.pop());
    handled_bytes_ += bytes;
    if ((turn_bytes_ += bytes) < kBytesPerTurn) continue;
    turn_bytes_ = 0;
    runnable_.end_turn();
  }
  return had_work;
}

std::uint64_t WireServer::serve(Id id) {
  const auto found = connections_.find(id);
  if (found == connections_.end()) return 0;
  Entry& entry = found->second;
  entry.is_runnable = false;
  const WireConnection::Progress progress = entry.connection->poll();
  if (!progress.successor.empty()) hand_over(id, progress.successor);
  if (entry.vhost.empty() && !progress.vhost.empty()) guard_.log_in(id);
  entry.vhost = progress.vhost;
  if (progress.yielded) wake(id);
  if (progress.waits) waiting_.insert(id);
  // Traffic postpones the timer. Letting it fire early is cheaper than moving it every time.
  if (progress.next_timer < entry.timer) set_timer(id, progress.next_timer);
  if (progress.finished) {
    set_timer(id, TimePoint::max());
    guard_.remove(id);
    connections_.erase(id);
  }
  return progress.handled_bytes;
}

std::uint64_t WireServer::arrived_bytes(Id id) {
  return connections_.at(id).connection->socket().input().received();
}

void WireServer::evict(Id id, std::string_view reason) {
  WireConnection& connection = *connections_.at(id).connection;
  services_.log.warn("connection_closed",
                     {{"address", connection.socket().address()}, {"reason", reason}});
  connection.abort();
  wake(id);
}

}  // namespace segue::router
