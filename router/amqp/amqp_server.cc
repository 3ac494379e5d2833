#include "router/amqp/amqp_server.h"

#include "router/amqp/connection.h"

namespace segue::router::amqp {

AmqpServer::AmqpServer(Options options, SessionCore& core, const CatalogView& catalog,
                       const LoopTime& time, Logger& log)
    : services_{std::move(options), core, catalog, time, log},
      guard_({.login_timeout = services_.options.timeouts.login}, *this) {}

AmqpServer::~AmqpServer() = default;

void AmqpServer::on_event(http::StreamEvent& event) {
  const Id id = event.id;
  if (event.type == http::StreamEvent::Type::kOpened) {
    connections_[id] = std::make_unique<Connection>(
        services_, id, std::move(event.stream), event.text, [this, id] { runnable_.insert(id); });
    guard_.add(id, std::move(event.text), services_.time.now);
    return guard_.check(services_.time.now);
  }
  connections_.at(id)->on_stream_event(event);
}

void AmqpServer::on_tick() {
  guard_.check(services_.time.now);
  for (const auto& [id, connection] : connections_) connection->on_tick();
}

bool AmqpServer::end_iteration() {
  const bool had_work = !runnable_.empty();
  runnable_.merge(releasing_);
  releasing_.clear();
  for (const Id id : std::exchange(runnable_, {})) {
    const auto found = connections_.find(id);
    if (found == connections_.end()) continue;
    Connection& connection = *found->second;
    const bool had_opened = connection.has_opened();
    connection.poll();
    if (!had_opened && connection.has_opened()) guard_.log_in(id);
    if (connection.awaits_release()) releasing_.insert(id);
    if (!connection.finished()) continue;
    guard_.remove(id);
    connections_.erase(found);
  }
  return had_work;
}

std::uint64_t AmqpServer::arrived_bytes(Id id) {
  return connections_.at(id)->received_bytes();
}

void AmqpServer::evict(Id id, std::string_view reason) {
  Connection& connection = *connections_.at(id);
  services_.log.warn("connection_closed", {{"address", connection.address()}, {"reason", reason}});
  connection.abort();
  runnable_.insert(id);
}

}  // namespace segue::router::amqp
