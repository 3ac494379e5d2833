#pragma once

#include <atomic>
#include <condition_variable>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <mutex>
#include <optional>
#include <string>

#include "client/call_table.h"
#include "client/consumer_set.h"
#include "client/departure.h"
#include "client/link/fork_safety.h"
#include "client/link/io_mailbox.h"
#include "client/link/io_thread.h"
#include "client/link/reconnect_policy.h"
#include "client/link/request_table.h"
#include "client/link/router_transport.h"
#include "client/publish_sender.h"
#include "client/publish_window.h"
#include "client/session.h"
#include "common/base/random.h"
#include "segue/connection.h"

namespace segue::client {

Error connection_closed();

/// Implements Connection. Owns its components and runs them on an I/O thread. Only
/// send_settlements() touches the session, the request table and the consumer set on other threads.
class ConnectionCore final : public std::enable_shared_from_this<ConnectionCore>,
                             private SessionEvents {
 public:
  using MakeTransport = std::function<std::unique_ptr<RouterTransport>(ZmqContext&, Poller&)>;

  /// Like Connection::open(), but uses the transport that `make_transport` returns.
  static Result<Connection> open(ConnectionOptions options, const MakeTransport& make_transport);

  ~ConnectionCore() override;

  /// Returns true in a child of the process that opened the connection. No lock may then be taken.
  bool is_inherited() const { return fork_.is_inherited(); }
  const ConnectionOptions& options() const { return options_; }
  const std::string& producer_id() const { return producer_id_; }
  PublishWindow& window() { return window_; }
  Publisher& publisher() { return publisher_; }
  Admin& admin() { return admin_; }
  static ConnectionCore& of(Admin& admin) { return admin.core_; }

  /// Sends `request`, and resends it after a reconnect if is_resendable() allows that. `done` runs
  /// on the I/O thread, or inline if the request is invalid or the connection is closed.
  void request(v1::Request request, std::chrono::milliseconds timeout, RequestTable::Done done);
  Result<Consumer> subscribe(const std::string& queue, const ConsumerOptions& options,
                             ConsumerCore::Callbacks callbacks);
  Result<Consumer> subscribe_exchange(const std::string& exchange,
                                      const ExchangeSubscription& subscription,
                                      Consumer::Handler handler);
  Result<std::optional<Delivery>> get(const std::string& queue, bool no_ack);
  void unsubscribe(const std::shared_ptr<ConsumerCore>& consumer);
  Status set_prefetch(const std::shared_ptr<ConsumerCore>& consumer, std::uint32_t messages,
                      std::uint64_t bytes);

  // These implement Requester. See CallTable.
  void open_calls(const Consumer& replies);
  void close_calls();
  std::future<Result<Delivery>> call(Message request, std::chrono::milliseconds timeout);

  Status close(std::chrono::milliseconds timeout);
  ConnectionState state() const;
  std::optional<ServerInfo> server() const;
  BlockedState blocked() const;
  bool congested() const { return congested_; }
  std::uint64_t reconnects() const;

  std::chrono::milliseconds admin_timeout() const { return admin_timeout_.load(); }
  void set_admin_timeout(std::chrono::milliseconds timeout) { admin_timeout_ = timeout; }

 private:
  ConnectionCore(ConnectionOptions options, const MakeTransport& make_transport);

  Status wait_until_ready();
  /// Runs `command` on the I/O thread. Fails if the connection is closed or inherited.
  Status post(IoMailbox::Command command);
  /// Subscribes a new consumer to `queue`, or else to `temporary`, and waits for the broker.
  Result<Consumer> start_consumer(const std::string& queue, const ConsumerOptions& options,
                                  ConsumerCore::Callbacks callbacks,
                                  const std::optional<TemporaryQueue>& temporary);
  /// Disconnects, removes this connection from its I/O thread, and fails all pending operations
  /// with CLOSED.
  void stop();
  /// Sends the pending acks while the I/O thread sleeps. See IoMailbox::set_sender().
  bool send_settlements();

  // ---- I/O thread
  /// Handles input, commands and timers once. Returns the next deadline, or nullopt after stop().
  std::optional<TimePoint> run();
  /// Does the part of run() that requires IoMailbox::lock_connection().
  std::optional<TimePoint> run_locked();
  void poll(TimePoint now);
  void receive(TimePoint now);
  void try_router(TimePoint now);
  void lose_session(const Error& reason, TimePoint now);
  /// Returns when poll() must run again even if no event occurs.
  TimePoint deadline(TimePoint now) const;
  void set_state(ConnectionState state, const std::optional<Error>& reason);
  void on_ready(const v1::HelloOk& hello) override;
  void on_reconnect(const v1::Reconnect& request) override;
  void on_blocked(const v1::Blocked& blocked) override;
  void on_unblocked(const v1::Unblocked& unblocked) override;
  void report_blocked();

  const ForkGuard fork_;
  const ConnectionOptions options_;
  SystemClock clock_;
  SystemRandom random_;
  const std::string producer_id_;
  const std::shared_ptr<IoThread> thread_ = IoThread::acquire();
  const std::shared_ptr<IoMailbox> mailbox_;
  Poller poller_{thread_->poller(), mailbox_->wakeup().fd()};
  PublishWindow window_;
  PublishSender publishes_;
  RequestTable requests_;
  ConsumerSet consumers_;
  CallTable calls_;
  Departure departure_{{window_, publishes_, requests_, consumers_, calls_}};
  Session session_;
  ReconnectPolicy policy_;
  std::unique_ptr<RouterTransport> transport_;
  Publisher publisher_;
  Admin admin_;
  std::atomic<std::chrono::milliseconds> admin_timeout_;
  std::atomic<bool> congested_{false};

  // I/O thread only.
  std::optional<ReconnectPolicy::Attempt> attempt_;  // the scheduled or running connection attempt
  TimePoint session_began_{};
  bool stopping_ = false;

  mutable std::mutex mutex_;
  std::condition_variable state_changed_;
  ConnectionState state_ = ConnectionState::kConnecting;
  std::optional<ServerInfo> server_;
  BlockedState blocked_;
  std::uint64_t sessions_ = 0;
  std::optional<Error> refusal_;  // set if the connection ends because its password stays refused
  // Each router's latest error.
  std::map<std::string, Error> router_errors_;
  // Counts the connection attempts that failed with a permanent error. A successful handshake
  // resets it.
  std::size_t refusals_ = 0;

  std::mutex close_mutex_;
  bool closed_ = false;
};

}  // namespace segue::client
