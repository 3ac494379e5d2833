#pragma once

#include <atomic>
#include <chrono>
#include <cstdint>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "common/base/bytes.h"
#include "common/base/clock.h"
#include "common/base/status.h"
#include "common/zmq/curve_keys.h"

namespace google::protobuf {
class MessageLite;
}

namespace segue {

/// Returns the number of I/O threads for a router or node that may use `cores` cores.
int io_threads_for(int cores);

/// Owns ZeroMQ's I/O threads, which read, write and encrypt. Each connection uses one of them. Must
/// outlive its sockets. Thread-safe.
class ZmqContext {
 public:
  explicit ZmqContext(int io_threads = 1);
  ~ZmqContext();
  ZmqContext(const ZmqContext&) = delete;
  ZmqContext& operator=(const ZmqContext&) = delete;

 private:
  friend class ZmqSocket;
  struct Impl;
  std::unique_ptr<Impl> impl_;
};

/// One ZeroMQ message: a protobuf frame, optionally followed by a frame of message bodies.
struct WireMessage {
  /// Identifies the sender: a connection id from a Listener, or a routing id from a ROUTER socket.
  std::string peer;
  SharedBytes header;
  SharedBytes bodies;
  /// True if the message had no frames or more than two. Extra frames are discarded.
  bool malformed = false;
  /// The sender's IP address, or "local" on a Unix socket. Set only by a Listener.
  std::string address = {};
  /// True if this is not a message, but a Listener's report that the peer's connection has ended.
  bool disconnected = false;
  /// With `disconnected`, true if the Listener closed the connection and false if the peer did.
  bool evicted = false;
  /// Replaces `header` if a sender in the same process has passed its frame without serializing it.
  std::shared_ptr<google::protobuf::MessageLite> frame = {};
};

/// A DEALER or ROUTER socket, owned by the thread that created it.
class ZmqSocket {
 public:
  enum class Kind { kDealer, kRouter };
  /// Selects how queued frames are limited when a peer stops reading.
  enum class Bound {
    kWindow,   // the caller enforces its own flow-control window
    kReading,  // send() fails while more than max_unread_bytes are queued
  };
  struct Options {
    /// Maximum queued messages per peer. Beyond it send() fails; nothing is silently dropped.
    /// On a ROUTER, it limits only input.
    int high_water_mark = 10'000;
    /// Receiving a larger frame closes the connection. 0 means no limit.
    std::int64_t max_frame_bytes = 0;
    std::chrono::milliseconds linger{0};
    std::chrono::milliseconds reconnect_min{20};
    std::chrono::milliseconds reconnect_max{500};
    /// Enables next_event(). Costs two more file descriptors.
    bool watch = false;
    /// Rejects a server that answers in another protocol, which ZeroMQ would otherwise take for its
    /// own version 1. Requires a context without a Listener.
    bool detect_other_protocols = false;
    /// Encrypts outgoing connections. The server must have the first of the peer keys.
    CurveKeys curve = {};
  };
  /// The way in which an outgoing connection failed.
  enum class Failure {
    kNone,
    kRefused,        // a connection attempt failed
    kHandshake,      // the handshake failed, for example because of a wrong key
    kOtherProtocol,  // see Options::detect_other_protocols
    kLost,           // an established connection ended, so frames may have been lost
  };
  /// A change in one of the socket's connections. If the peer has an incompatible socket type or
  /// speaks another protocol, kDisconnected follows kConnected without a handshake event.
  ///
  /// With several I/O threads, kConnected can arrive after the connection's other events, and after
  /// its messages. kDisconnected always arrives before the descriptor is reused.
  struct Event {
    enum class Type {
      kConnected,
      kDisconnected,
      kConnectFailed,
      kHandshakeSucceeded,
      kHandshakeFailed
    };
    Type type;
    int descriptor;  // valid only for kConnected and kDisconnected
  };
  /// Describes the connection on which a message arrived.
  struct Origin {
    int descriptor = -1;
    std::uint64_t user_id = 0;  // assigned by the ZapHandler
    /// The sender's CURVE key, or empty without encryption. Valid as long as the message's header.
    std::string_view public_key = {};
  };
  /// Counts the memory of queued frames. ZeroMQ's I/O thread decrements it when it frees a frame.
  using ByteCounter = std::shared_ptr<std::atomic<std::uint64_t>>;

  /// Creates a socket. Returns RESOURCE_ERROR if the process is out of file descriptors.
  static Result<ZmqSocket> create(ZmqContext& context, Kind kind, const Options& options);
  /// Like create(), but requires that file descriptors are available.
  ZmqSocket(ZmqContext& context, Kind kind, const Options& options);
  ~ZmqSocket();
  ZmqSocket(ZmqSocket&&) noexcept;
  ZmqSocket& operator=(ZmqSocket&&) noexcept;

  /// Sets the ZAP domain and the CURVE key for later calls of bind(). An empty key disables CURVE.
  void set_server_security(const std::string& zap_domain, const std::string& secret_key);
  /// Binds `endpoint`. For a host name, blocks to resolve it and binds all its local addresses.
  /// Returns RESOURCE_ERROR if the address is in use, and INVALID_CONFIG for other failures.
  Status bind(const std::string& endpoint);
  Status connect(const std::string& endpoint);
  /// Returns the most recently bound endpoint, with a wildcard port resolved.
  std::string bound_endpoint() const;

  /// Sends without blocking. Returns false if the peer is disconnected or its queue is full. A
  /// DEALER ignores `peer`. `bodies` are concatenated into one frame; a single large body is not
  /// copied. `with_bodies` sends that frame even if it is empty. If `unsent` is set, the message
  /// counts toward it while it is queued.
  bool send(std::string_view peer, std::string header, const std::vector<SharedBytes>& bodies = {},
            bool with_bodies = false, const ByteCounter& unsent = nullptr);
  /// Sends a message with any number of frames. Discards it if the peer is disconnected.
  void send_frames(const std::vector<std::string>& frames);
  /// Sets the time allowed for sending queued messages after the socket is closed.
  void set_linger(std::chrono::milliseconds linger);
  /// Receives one message without blocking. Returns false if there is none.
  bool receive(WireMessage& message, Origin* origin = nullptr);
  /// Receives all frames of one message without blocking. Returns no frames if there is no message.
  std::vector<std::string> receive_frames();
  /// Returns the next connection event, if any. Requires Options::watch. An unread event keeps
  /// waking Poller::wait().
  std::optional<Event> next_event();

 private:
  friend class Poller;
  struct Impl;
  /// Binds a numeric `address`. `endpoint` is the original spelling, for error messages.
  Status bind_address(const std::string& address, const std::string& endpoint);

  std::unique_ptr<Impl> impl_;
};

/// Lets other threads wake an event loop from Poller::wait(). A signal stays pending until clear().
class Wakeup {
 public:
  /// Returns a new instance, or null if the process is out of file descriptors.
  static std::shared_ptr<Wakeup> create();
  /// Requires that a file descriptor is available.
  Wakeup();
  ~Wakeup();
  Wakeup(const Wakeup&) = delete;
  Wakeup& operator=(const Wakeup&) = delete;

  /// Wakes the event loop by making fd() readable. Thread-safe. Call it after queuing the work that
  /// the loop should find.
  void signal();
  /// Consumes pending signals. Call it before checking for work, or a wake-up can be lost.
  void clear();
  int fd() const { return fd_; }

 private:
  explicit Wakeup(int descriptor) : fd_(descriptor) {}

  int fd_;
};

/// Waits for sockets and file descriptors. Level-triggered: wait() returns immediately while any
/// input is unread. Uses one file descriptor. Not thread-safe.
class Poller {
 public:
  struct Ready {
    int fd;
    std::uint32_t events;  // as in epoll_ctl(2)
  };

  Poller();
  /// Creates a nested poller, which has no descriptor and never waits. Instead, call
  /// prepare_wait(), let `outer` wait for at most the time that it returns, and then call
  /// follow_outer(). `outer` must outlive it, and reports all of its items as `alias`.
  Poller(Poller& outer, int alias);
  ~Poller();
  /// The socket must outlive the poller or be removed.
  void add(ZmqSocket& socket);
  void remove(ZmqSocket& socket);
  /// Start and stop watching `fd` for input. Removing a descriptor that is not watched does
  /// nothing.
  void add_fd(int fd);
  void remove_fd(int fd);
  /// Changes the events that are watched on `fd`, where 0 is none. Returns false if the kernel has
  /// no memory for that.
  bool change_events(int fd, std::uint32_t from, std::uint32_t to);

  /// Blocks until any item is ready, a signal interrupts, or `timeout` (rounded up to milliseconds)
  /// elapses. May return early. Afterwards, the caller tries all its ZeroMQ sockets. The first
  /// attempt on a socket that was idle costs no system call.
  void wait(Duration timeout);
  /// Returns the descriptors that the last wait() found ready, at most 256. The others follow in
  /// turn.
  std::span<const Ready> ready() const;
  /// Returns false if the last wait() found that `fd` was not ready.
  bool may_be_ready(int fd) const;
  /// Returns true if the last wait() found that none of the ZeroMQ sockets has input or events.
  bool sockets_are_idle() const;
  /// Makes the next wait() block for at most `timeout`.
  void wake_within(Duration timeout);

  /// Returns how long the next wait may block, at most `timeout`.
  Duration prepare_wait(Duration timeout);
  /// Takes a nested poller's results from the outer poller's last wait(). Makes no system call.
  void follow_outer();

 private:
  struct Impl;
  std::unique_ptr<Impl> impl_;
};

/// Delivers SIGTERM and SIGINT through a descriptor, and ignores SIGPIPE. Create it before starting
/// any thread, so that all threads inherit the signal mask.
class ShutdownSignals {
 public:
  ShutdownSignals();
  ~ShutdownSignals();
  ShutdownSignals(const ShutdownSignals&) = delete;
  ShutdownSignals& operator=(const ShutdownSignals&) = delete;

  int fd() const { return fd_; }
  /// Consumes and returns a pending signal number, or 0 if there is none.
  int take();

 private:
  int fd_;
};

}  // namespace segue
