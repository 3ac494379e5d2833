#pragma once

#include <chrono>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>

#include "segue/admin.h"
#include "segue/consumer.h"
#include "segue/options.h"
#include "segue/publisher.h"
#include "segue/result.h"

namespace segue::client {

class ConnectionCore;

/// Information that the router sent during the handshake.
struct ServerInfo {
  std::uint64_t session_id = 0;
  std::string cluster;
  std::string router_id;
  std::string server_version;
  /// The endpoint of the connected router.
  std::string endpoint;
  std::uint64_t max_message_bytes = 0;
};

/// A connection to a Segue cluster through any one of its routers.
///
/// The connection reconnects automatically. Each reconnect starts a new session, in which
/// unconfirmed messages are resent, and consumers are resubscribed and claim their deliveries.
///
/// Connections share their I/O threads, of which a process has at most one per CPU. A handler that
/// runs on an I/O thread therefore delays other connections, and its blocking calls fail with
/// NOT_ALLOWED.
///
/// Thread-safe, except for moving and destruction. Consumers and deliveries may outlive the
/// connection; their calls then fail with CLOSED or do nothing.
///
/// A child process must open its own connection after fork(). On an inherited connection, and on
/// its consumers and deliveries, calls fail with NOT_ALLOWED or do nothing. Closing or destroying
/// them does not affect the parent.
///
/// In every timeout, std::chrono::milliseconds::max() means for ever. An exception that leaves a
/// handler or callback on one of the library's threads ends the process with std::terminate().
class Connection {
 public:
  /// Connects to a router, blocking for up to `options.connect_timeout`.
  ///
  /// Returns INVALID_ARGUMENT for invalid options. If no router accepts the connection, returns
  /// DISCONNECTED and lists each router's error. If only one router is configured and it refuses
  /// the connection, returns that router's error code, such as ACCESS_REFUSED.
  static Result<Connection> open(ConnectionOptions options);

  Connection(Connection&&) noexcept;
  Connection& operator=(Connection&&) noexcept;
  /// Calls close().
  ~Connection();

  /// Returns the connection's publisher, which is valid for the lifetime of the connection.
  Publisher& publisher();
  /// Returns the management interface, which is valid for the lifetime of the connection.
  Admin& admin();

  /// Subscribes to `queue` in pull mode: fetch deliveries with Consumer::next() or next_batch().
  /// Blocks until the broker replies. Errors include NOT_FOUND and ACCESS_REFUSED.
  Result<Consumer> subscribe(const std::string& queue, const ConsumerOptions& options = {});
  /// Subscribes to `queue` in push mode. `handler` receives deliveries one at a time on a dedicated
  /// thread. It may block, publish, settle and make admin calls.
  Result<Consumer> subscribe(const std::string& queue, const ConsumerOptions& options,
                             Consumer::Handler handler);

  /// Runs `handler` for each message of `queue`, on `options.concurrency` threads. Blocks until a
  /// stop is requested. It then releases the prefetched messages, and waits for the running jobs.
  ///
  /// Acknowledges a message once the handler has returned, and the messages that it has published
  /// on its own thread through this connection are confirmed. If the handler throws, or has not
  /// received the rejection of such a message, requeues the message with that error as its reason,
  /// after the queue's retry backoff or else 1 to 60 seconds. The handler may also settle the
  /// message itself.
  ///
  /// A revoked job (see Delivery::revoked()) is released instead, and is not started if it is still
  /// buffered. Never runs two jobs of one message group at once. A running job survives a
  /// reconnect. Returns an error if the subscription or the connection ends before the stop.
  Status serve(const std::string& queue, const ServeOptions& options,
               const Consumer::Handler& handler);
  /// Subscribes to the messages that `exchange` routes from now on, as a ZeroMQ SUB socket does.
  /// They arrive through a temporary queue, which is declared again after a reconnect, and need no
  /// acknowledgement. Uses push mode if `handler` is set. Returns NOT_FOUND if the exchange does
  /// not exist.
  Result<Consumer> subscribe_exchange(const std::string& exchange,
                                      const ExchangeSubscription& subscription = {},
                                      Consumer::Handler handler = nullptr);

  /// Fetches one message without subscribing. Returns nullopt if the queue has no ready message.
  Result<std::optional<Delivery>> get(const std::string& queue, bool no_ack = false);

  /// Waits up to `timeout` for outstanding confirms and acks, then disconnects and stops the I/O
  /// thread. Unsettled deliveries are requeued. Returns TIMEOUT if messages remain unconfirmed, or
  /// else a rejection that no wait, callback or confirm handler has seen. Later calls do nothing.
  Status close(std::chrono::milliseconds timeout);
  /// Calls close() with ConnectionOptions::close_timeout.
  Status close();

  ConnectionState state() const;
  /// Describes the connected router. Returns nullopt while reconnecting.
  std::optional<ServerInfo> server() const;
  /// Returns whether the broker is blocking publishes, and why.
  BlockedState blocked() const;
  /// Returns true while data is queued on a slow link between this client and the nodes. Requests
  /// do not time out meanwhile. Confirms and deliveries may be late too, so keep waiting for them.
  bool congested() const;
  /// Returns the number of successful reconnects.
  std::uint64_t reconnects() const;

 private:
  friend class ConnectionCore;
  friend class Requester;
  explicit Connection(std::shared_ptr<ConnectionCore> core) : core_(std::move(core)) {}

  std::shared_ptr<ConnectionCore> core_;
};

}  // namespace segue::client
