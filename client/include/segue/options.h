#pragma once

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <vector>

#include "segue/error.h"

namespace segue::client {

/// How publish() behaves when the limit on unconfirmed messages is reached.
enum class WhenFull {
  kBlock,  // waits up to `full_timeout`, then fails with WINDOW_FULL
  kFail,   // fails with WINDOW_FULL immediately
};

enum class ConnectionState {
  kConnecting,  // there is no session, and the client keeps trying the routers
  kConnected,
  kClosed,  // by close(), or for a refused password; the state never changes again
};

/// Backpressure reported by the router, for example when a node is low on memory or disk space.
struct BlockedState {
  bool blocked = false;
  /// The shards that are blocking publishes. If empty while `blocked`, an entire node is affected.
  std::vector<std::uint32_t> shards;
  std::string reason;
  /// How long a blocked message waits before it is rejected, or 0 if unknown.
  std::chrono::milliseconds timeout{0};
};

/// Options for Connection::open(). Most programs need to set only `routers`.
struct ConnectionOptions {
  /// Router endpoints, each as HOST:PORT, tcp://HOST:PORT or ipc://PATH.
  std::vector<std::string> routers = {"tcp://127.0.0.1:5680"};
  /// Each connection tries `routers`, and the addresses of each host name, in its own random order.
  /// Clients then spread evenly, also after a router fails. Set it to false to keep the given
  /// order.
  bool shuffle_routers = true;
  /// Identifies the application in the broker's logs, e.g. "billing-worker 1.4".
  std::string client_name = "segue-client";
  /// The id, up to 64 bytes, that the broker uses to deduplicate resent messages. Random by
  /// default. Set it, together with `first_seq`, only to deduplicate across restarts of the
  /// application.
  std::string producer_id;
  /// The sequence number of the first message. When reusing a `producer_id`, set this to the first
  /// number that was not confirmed.
  std::uint64_t first_seq = 1;
  /// The virtual host. Defaults to "/".
  std::string vhost;
  /// The credentials, required if the cluster has users.
  std::string user;
  std::string password;
  /// A file whose first line replaces `password`. It is read for each connection attempt, so the
  /// password can change while the program runs.
  ///
  /// If the routers refuse a reconnect, the client keeps trying while it has this file or `token`.
  /// With a fixed password, the connection closes with ACCESS_REFUSED after two minutes.
  std::string password_file{};
  /// If set, returns the OAuth 2 token that replaces `user` and `password`. The router ends the
  /// session when the token expires, and the client reconnects with the next one. Runs on the I/O
  /// thread for each connection attempt, so it must return quickly. If it throws, that attempt
  /// fails.
  std::function<std::string()> token{};
  /// A file of one or more router public keys. If set, the client encrypts the connection and
  /// accepts only routers that have one of these keys. Otherwise nothing is encrypted, not even the
  /// password. Key files are read again for each reconnect, so a rotation needs no restart.
  std::string router_key_file{};
  /// A file with this client's secret key. Needed only if the routers restrict client keys.
  std::string client_key_file{};

  /// The client reconnects after two silent heartbeat intervals. The router may override the value.
  std::chrono::milliseconds heartbeat{5'000};
  /// How long Connection::open() waits for the first session.
  std::chrono::milliseconds connect_timeout{10'000};
  /// How long to wait for a silent router before trying the next. A refused connection fails
  /// immediately.
  std::chrono::milliseconds attempt_timeout{2'000};
  /// The backoff after all routers have failed. Doubles from min to max, with random jitter.
  std::chrono::milliseconds reconnect_min{50};
  std::chrono::milliseconds reconnect_max{2'000};
  /// The default timeout for admin calls, get() and subscribe(). See also Connection::congested().
  std::chrono::milliseconds request_timeout{30'000};
  /// How long close() and the destructor wait for outstanding confirms and settlements.
  std::chrono::milliseconds close_timeout{5'000};

  /// Limits on unconfirmed messages. The router may impose lower ones. A message larger than the
  /// byte limit is accepted when nothing else is in flight.
  std::size_t max_in_flight_messages = 1'000;
  std::size_t max_in_flight_bytes = std::size_t{64} << 20;
  WhenFull when_full = WhenFull::kBlock;
  std::chrono::milliseconds full_timeout{30'000};
  /// Limits on the size of a publish batch. The client sends a partly filled batch immediately if
  /// few batches are awaiting confirms.
  std::size_t max_batch_messages = 4'096;
  std::size_t max_batch_bytes = std::size_t{512} << 10;
  /// The client drops the session if a router sends a larger frame.
  std::size_t max_receive_frame_bytes = std::size_t{256} << 20;

  /// Called on every state change, with the error if a session was lost. Runs on the I/O thread and
  /// must not block. kClosed is reported on the thread that closes the connection.
  std::function<void(ConnectionState, const std::optional<Error>&)> on_state{};
  /// Called after every failed connection attempt, including those made by open(). Runs on the I/O
  /// thread and must not block.
  std::function<void(const std::string& router, const Error&)> on_attempt_failed{};
  /// Called when the router blocks or unblocks publishing. Runs on the I/O thread and must not
  /// block.
  std::function<void(const BlockedState&)> on_blocked{};

  /// For monitoring tools. If all nodes have lost their data, a router that requires no login then
  /// opens a session that can only read the cluster's status.
  bool accepts_no_catalog = false;
};

}  // namespace segue::client
