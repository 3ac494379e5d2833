#pragma once

#include <cstddef>
#include <cstdint>
#include <limits>
#include <optional>
#include <string>
#include <string_view>
#include <unordered_map>
#include <vector>

#include "common/base/clock.h"

namespace segue {

/// Decides which incoming connections to close. ZeroMQ accepts any number of connections and
/// buffers an unfinished message without limit, so closing a connection is the only way to bound
/// its cost. Does no I/O. Not thread-safe.
class ConnectionGuard {
 public:
  using Id = std::uint64_t;

  /// The limits before login. A login needs one message and about 1 KiB.
  static constexpr std::size_t kMaxPendingConnections = 1024;
  static constexpr std::uint64_t kMaxPendingMessages = 64;
  static constexpr std::uint64_t kMaxPendingBytes = 64 << 10;
  static constexpr std::uint64_t kMaxTotalPendingBytes = 1 << 20;
  /// The time for which a TLS handshake may wait for its turn, and the time that it may then take.
  static constexpr Duration kHandshakeTimeout = std::chrono::seconds(30);
  static constexpr Duration kCheckInterval = std::chrono::milliseconds(10);

  struct Limits {
    /// How long a connection may stay open without being logged in.
    Duration login_timeout = std::chrono::seconds(5);
    /// The number of file descriptors that connections may use.
    std::size_t max_connections = std::numeric_limits<std::size_t>::max();
    /// The memory limit of the process, in bytes. 0 means that peers are trusted after login.
    std::uint64_t memory_limit = 0;
    /// The most unread input that one logged-in peer may have. Ignored if `memory_limit` is 0.
    std::uint64_t max_input_bytes = 0;
  };

  /// The guard's access to the operating system.
  class Host {
   public:
    virtual ~Host() = default;
    /// Returns the bytes that have arrived on the connection, including unfinished messages.
    virtual std::uint64_t arrived_bytes(Id id) = 0;
    /// Returns the resident memory of the process.
    virtual std::uint64_t resident_bytes() = 0;
    /// Closes a connection. The guard has already removed it.
    virtual void evict(Id id, std::string_view reason) = 0;
  };

  /// `host` must outlive the guard.
  ConnectionGuard(const Limits& limits, Host& host) : limits_(limits), host_(host) {}

  void set_max_connections(std::size_t connections) { limits_.max_connections = connections; }

  /// Registers a new connection. A flood on one `listener` does not displace the connections of
  /// others. All other methods ignore ids that are not registered.
  void add(Id id, const std::string& address, TimePoint now, std::uint32_t listener = 0);
  /// Record that a TLS handshake is queued, has started, or has succeeded. Each call sets a new
  /// deadline: kHandshakeTimeout for the first two, and the login timeout for end_handshake().
  void await_handshake(Id id, TimePoint now) { enter(id, Stage::kAwaitingHandshake, now); }
  void begin_handshake(Id id, TimePoint now) { enter(id, Stage::kHandshake, now); }
  void end_handshake(Id id, TimePoint now) { enter(id, Stage::kLogin, now); }
  void remove(Id id);
  /// Replaces the address of a proxy with that of its client.
  void set_address(Id id, const std::string& address);
  /// Records that a message with `bytes` of content was read. May evict the connection.
  void on_message(Id id, std::uint64_t bytes);
  /// Lifts the limits that apply before login. Returns true for the connection's first login.
  bool log_in(Id id);
  /// Restarts the login timeout of a logged-in connection whose session has ended.
  void log_out(Id id, TimePoint now);
  /// Postpones the login deadline. Only the first call for a connection has an effect.
  void extend_login(Id id, Duration extra);
  /// Restarts the login timeout of a connection that is only waiting for this process.
  void renew_login(Id id, TimePoint now);

  /// Evicts the connections that exceed a limit. Cheap enough to call in every loop iteration.
  void check(TimePoint now);
  /// Returns true if check() must run every kCheckInterval, even while the event loop is idle.
  bool needs_timer() const { return !pending_.empty() || memory_is_tight_; }

 private:
  enum class Stage { kAwaitingHandshake, kHandshake, kLogin };
  struct Connection {
    std::string network;  // see host_network()
    std::uint32_t listener = 0;
    bool has_logged_in = false;  // stays true after log_out()
    bool extended = false;
    std::uint64_t messages = 0;
    std::uint64_t read_bytes = 0;  // includes an estimate of the framing
  };
  /// The state of a connection that is not logged in.
  struct Pending {
    TimePoint since;
    TimePoint deadline;
    Stage stage = Stage::kLogin;
  };
  /// Decides when to measure the input of connections. That needs system calls for each of them, so
  /// it happens only after `interval`, or once the process has grown by `growth_bytes`.
  struct ScanSchedule {
    /// If a scan is due, starts the next period and returns the growth since the previous scan.
    std::optional<std::uint64_t> take(TimePoint now, std::uint64_t resident);

    Duration interval;
    std::uint64_t growth_bytes;
    TimePoint next = {};
    std::uint64_t lowest_resident = 0;  // since the previous scan
  };
  struct Usage {
    std::uint64_t bytes;
    Id id;
    // NOLINTNEXTLINE(modernize-use-nullptr): false positive on a defaulted comparison
    auto operator<=>(const Usage&) const = default;
  };

  void enter(Id id, Stage stage, TimePoint now);
  void limit_connections(TimePoint now);
  void check_pending(TimePoint now);
  void check_input(std::uint64_t resident, std::uint64_t growth);
  /// Evicts connections, largest first, until their usage adds up to `bytes`.
  void evict_largest(std::vector<Usage> usage, std::uint64_t bytes, std::string_view reason);
  void evict(Id id, std::string_view reason);

  Limits limits_;
  Host& host_;
  std::unordered_map<Id, Connection> connections_;
  std::unordered_map<Id, Pending> pending_;
  TimePoint next_check_{};
  ScanSchedule pending_scan_{std::chrono::milliseconds(100), 256 << 10};
  ScanSchedule input_scan_{std::chrono::seconds(5), 4 << 20};
  bool memory_is_tight_ = false;
};

}  // namespace segue
