#include "router/amqp/amqp_server.h"

#include <algorithm>
#include <vector>

#include "router/amqp/connection.h"

namespace segue::router::amqp {

namespace {

// The most client input that one loop iteration handles. In the worst case, which is many tiny
// header values, parsing it takes some tens of milliseconds.
constexpr std::uint64_t kInputBytesPerIteration = 1 << 20;

}  // namespace

AmqpServer::AmqpServer(Options options, SessionCore& core, const CatalogView& catalog,
                       const LoopTime& time, Logger& log)
    : services_{std::move(options), core, catalog, time, log},
      guard_({.login_timeout = services_.options.timeouts.login}, *this) {}

AmqpServer::~AmqpServer() = default;

void AmqpServer::on_event(http::StreamEvent& event) {
  const Id id = event.id;
  if (event.type == http::StreamEvent::Type::kOpened) {
    connections_[id].connection = std::make_unique<Connection>(
        services_, id, std::move(event.stream), event.text, [this, id] { runnable_.insert(id); });
    guard_.add(id, std::move(event.text), services_.time.now);
    return guard_.check(services_.time.now);
  }
  if (event.type == http::StreamEvent::Type::kProxied) guard_.set_address(id, event.text);
  connections_.at(id).connection->on_stream_event(event);
}

void AmqpServer::on_tick() {
  const auto due_end = timers_.upper_bound({services_.time.now, UINT64_MAX});
  for (const auto& [time, id] : std::vector(timers_.begin(), due_end)) {
    Connection& connection = *connections_.at(id).connection;
    if (connection.awaits_verification()) guard_.renew_login(id, services_.time.now);
    connection.on_timer();
    set_timer(id, connection.next_timer());
  }
  guard_.check(services_.time.now);
}

void AmqpServer::set_timer(Id id, TimePoint time) {
  timers_.erase({std::exchange(connections_.at(id).timer, time), id});
  if (time != TimePoint::max()) timers_.emplace(time, id);
}

bool AmqpServer::end_iteration() {
  if (handled_bytes_ >= kInputBytesPerIteration) return false;
  const bool had_work = !runnable_.empty();
  runnable_.merge(releasing_);
  releasing_.clear();
  const Users& users = services_.catalog.state().users();
  std::vector<Id> turns(runnable_.begin(), runnable_.end());
  runnable_.clear();
  std::rotate(turns.begin(), std::ranges::lower_bound(turns, first_turn_), turns.end());
  for (auto turn = turns.begin(); turn != turns.end(); ++turn) {
    const Id id = *turn;
    if (handled_bytes_ >= kInputBytesPerIteration) {
      first_turn_ = id;
      runnable_.insert(turn, turns.end());
      break;
    }
    const auto found = connections_.find(id);
    if (found == connections_.end()) continue;
    Connection& connection = *found->second.connection;
    const bool had_opened = connection.has_opened();
    const std::uint64_t handled_before = connection.handled_bytes();
    const std::int64_t work_before = users.work();
    if (!connection.poll()) runnable_.insert(id);
    // A unit of permission work takes no longer than a byte of input.
    handled_bytes_ += connection.handled_bytes() - handled_before +
                      static_cast<std::uint64_t>(users.work() - work_before);
    if (!had_opened && connection.has_opened()) guard_.log_in(id);
    if (connection.awaits_release()) releasing_.insert(id);
    // Traffic postpones the timer. Letting it fire early is cheaper than moving it every time.
    if (connection.next_timer() < found->second.timer) set_timer(id, connection.next_timer());
    if (!connection.finished()) continue;
    set_timer(id, TimePoint::max());
    guard_.remove(id);
    connections_.erase(found);
  }
  return had_work;
}

std::uint64_t AmqpServer::arrived_bytes(Id id) {
  return connections_.at(id).connection->received_bytes();
}

void AmqpServer::evict(Id id, std::string_view reason) {
  Connection& connection = *connections_.at(id).connection;
  services_.log.warn("connection_closed", {{"address", connection.address()}, {"reason", reason}});
  connection.abort();
  runnable_.insert(id);
}

}  // namespace segue::router::amqp
