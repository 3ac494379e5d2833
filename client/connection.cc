#include "segue/connection.h"

#include <utility>

#include "client/connection_core.h"
#include "client/link/client_keys.h"
#include "client/link/router_link.h"
#include "client/worker_pool.h"
#include "common/process/descriptor_limit.h"
#include "common/zmq/name_lookup.h"

namespace segue::client {

Result<Connection> Connection::open(ConnectionOptions options) {
  // ZeroMQ aborts if it cannot create the descriptors for its threads.
  constexpr int kDescriptorsNeeded = 15;
  if (const auto available = check_free_descriptors(kDescriptorsNeeded); !available) {
    return Error{ErrorCode::kResourceError, {}, available.message()};
  }
  ClientKeys keys{options.router_key_file, options.client_key_file};
  if (const auto loaded = keys.reload(); !loaded) {
    return Error{ErrorCode::kInvalidArgument, {}, loaded.status().message()};
  }
  for (std::string& router : options.routers) router = endpoint_with_scheme(router);
  const std::size_t max_frame_bytes = options.max_receive_frame_bytes;
  NameLookup::Resolver resolver = NameLookup::system_resolver;
  if (options.shuffle_routers) resolver = shuffling_resolver(resolver, SystemRandom().next_u64());
  return ConnectionCore::open(std::move(options), [&](ZmqContext& context, Poller& poller) {
    return std::make_unique<RouterLink>(context, poller, max_frame_bytes, keys, resolver);
  });
}

Connection::Connection(Connection&&) noexcept = default;

Connection& Connection::operator=(Connection&& other) noexcept {
  if (this != &other) {
    if (core_) (void)close();
    core_ = std::move(other.core_);
  }
  return *this;
}

Connection::~Connection() {
  if (core_) (void)close();
}

Publisher& Connection::publisher() {
  return core_->publisher();
}

Admin& Connection::admin() {
  return core_->admin();
}

Result<Consumer> Connection::subscribe(const std::string& queue, const ConsumerOptions& options) {
  return core_->subscribe(queue, options, {});
}

Result<Consumer> Connection::subscribe(const std::string& queue, const ConsumerOptions& options,
                                       Consumer::Handler handler) {
  return core_->subscribe(queue, options, {std::move(handler)});
}

Status Connection::serve(const std::string& queue, const ServeOptions& options,
                         const Consumer::Handler& handler) {
  return WorkerPool::serve(*core_, queue, options, handler);
}

Result<Consumer> Connection::subscribe_exchange(const std::string& exchange,
                                                const ExchangeSubscription& subscription,
                                                Consumer::Handler handler) {
  return core_->subscribe_exchange(exchange, subscription, std::move(handler));
}

Result<std::optional<Delivery>> Connection::get(const std::string& queue, bool no_ack) {
  return core_->get(queue, no_ack);
}

Status Connection::close(std::chrono::milliseconds timeout) {
  return core_->close(timeout);
}

Status Connection::close() {
  return core_->close(core_->options().close_timeout);
}

ConnectionState Connection::state() const {
  return core_->state();
}

std::optional<ServerInfo> Connection::server() const {
  return core_->server();
}

BlockedState Connection::blocked() const {
  return core_->blocked();
}

bool Connection::congested() const {
  return core_->congested();
}

std::uint64_t Connection::reconnects() const {
  return core_->reconnects();
}

}  // namespace segue::client
