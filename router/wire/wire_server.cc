#include "router/wire/wire_server.h"

#include <algorithm>
#include <vector>

#include "router/wire/buffered_socket.h"

namespace segue::router {

namespace {

// The most client input that one loop iteration handles. In the worst case, which is many tiny
// header values, parsing it takes some tens of milliseconds.
constexpr std::uint64_t kInputBytesPerIteration = 1 << 20;

}  // namespace

std::unique_ptr<WireConnection> WireServer::accept(std::string_view protocol,
                                                   const tcp::SocketEvent& opened) {
  const auto found = protocols_.find(protocol);
  SEGUE_CHECK(found != protocols_.end());
  return found->second->accept(opened, [this, id = opened.id] { runnable_.insert(id); });
}

void WireServer::hand_over(Id id, std::string_view protocol) {
  std::unique_ptr<WireConnection>& connection = connections_.at(id).connection;
  std::vector<tcp::SocketEvent> events = connection->socket().replay(id);
  connection = accept(protocol, events.front());
  for (std::size_t i = 1; i < events.size(); ++i) connection->on_socket_event(events[i]);
  runnable_.insert(id);
}

void WireServer::on_event(tcp::SocketEvent& event) {
  const Id id = event.id;
  if (event.type == tcp::SocketEvent::Type::kOpened) {
    connections_[id].connection = accept(event.protocol, event);
    guard_.add(id, event.text, services_.time.now);
    return guard_.check(services_.time.now);
  }
  if (event.type == tcp::SocketEvent::Type::kProxied) guard_.set_address(id, event.text);
  connections_.at(id).connection->on_socket_event(event);
  runnable_.insert(id);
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

bool WireServer::serve_connections() {
  if (handled_bytes_ >= kInputBytesPerIteration) return false;
  const bool had_work = !runnable_.empty();
  if (!had_work && waiting_.empty()) return false;
  runnable_.merge(waiting_);
  waiting_.clear();
  const Users& users = services_.catalog.state().users();
  turns_.assign(runnable_.begin(), runnable_.end());
  runnable_.clear();
  std::rotate(turns_.begin(), std::ranges::lower_bound(turns_, first_turn_), turns_.end());
  for (auto turn = turns_.begin(); turn != turns_.end(); ++turn) {
    const Id id = *turn;
    if (handled_bytes_ >= kInputBytesPerIteration) {
      first_turn_ = id;
      runnable_.insert(turn, turns_.end());
      break;
    }
    const auto found = connections_.find(id);
    if (found == connections_.end()) continue;
    Entry& entry = found->second;
    const std::int64_t work_before = users.work();
    const WireConnection::Progress progress = entry.connection->poll();
    if (!progress.successor.empty()) hand_over(id, progress.successor);
    if (progress.yielded) runnable_.insert(id);
    // A unit of permission work takes no longer than a byte of input.
    handled_bytes_ +=
        progress.handled_bytes + static_cast<std::uint64_t>(users.work() - work_before);
    if (progress.logged_in && !std::exchange(entry.logged_in, true)) guard_.log_in(id);
    if (progress.waits) waiting_.insert(id);
    // Traffic postpones the timer. Letting it fire early is cheaper than moving it every time.
    if (progress.next_timer < entry.timer) set_timer(id, progress.next_timer);
    if (!progress.finished) continue;
    set_timer(id, TimePoint::max());
    guard_.remove(id);
    connections_.erase(found);
  }
  return had_work;
}

std::uint64_t WireServer::arrived_bytes(Id id) {
  return connections_.at(id).connection->socket().input().received();
}

void WireServer::evict(Id id, std::string_view reason) {
  WireConnection& connection = *connections_.at(id).connection;
  services_.log.warn("connection_closed",
                     {{"address", connection.socket().address()}, {"reason", reason}});
  connection.abort();
  runnable_.insert(id);
}

}  // namespace segue::router
