#include "common/net/zmq_socket.h"

#include <fcntl.h>
#include <signal.h>
#include <sys/eventfd.h>
#include <sys/signalfd.h>
#include <unistd.h>

#include <fmt/core.h>
#include <algorithm>
#include <atomic>
#include <cstring>
#include <unordered_map>
#include <zmq.hpp>

#include "common/base/check.h"
#include "common/net/name_lookup.h"

namespace segue {

namespace {

// Buffers below this size are copied into the frame, which is cheaper than a zero-copy send.
constexpr std::size_t kCopyBelow = 4096;

// These limits keep a slow peer from tying up memory. A zero-copy send of a slice keeps its entire
// buffer allocated. So once a peer has more than kLagging bytes queued, slices smaller than
// kCopyOfLaggingBelow are copied.
constexpr std::uint64_t kLagging = 256 << 10;
constexpr std::size_t kCopyOfLaggingBelow = 256 << 10;

}  // namespace

/// Counts the bytes waiting to be sent to one peer. Each flow-control mode (ZmqSocket::Bound) has
/// its own counter. ZeroMQ's I/O thread decrements a counter when it frees a frame.
struct UnreadBytes {
  std::atomic<std::uint64_t> by_bound[2] = {0, 0};

  std::atomic<std::uint64_t>& of(ZmqSocket::Bound bound) {
    return by_bound[bound == ZmqSocket::Bound::kReading ? 1 : 0];
  }
  bool none() const { return by_bound[0] == 0 && by_bound[1] == 0; }
};

/// Selects the UnreadBytes counter that an outgoing frame counts toward. If `unread` is null, the
/// frame is not counted.
struct CountedFrame {
  std::shared_ptr<UnreadBytes> unread;
  ZmqSocket::Bound bound = ZmqSocket::Bound::kWindow;

  bool exceeds(std::uint64_t bytes) const {
    return unread != nullptr && unread->of(bound).load(std::memory_order_relaxed) > bytes;
  }
};

namespace {

/// Keeps an outgoing frame's buffer alive until ZeroMQ frees the frame. Until then, the frame
/// counts toward the peer's queued bytes.
struct FrameOwner {
  FrameOwner(std::shared_ptr<const void> kept, std::size_t size, CountedFrame where)
      : owner(std::move(kept)), bytes(size), counted(std::move(where)) {
    if (counted.unread != nullptr) counted.unread->of(counted.bound) += bytes;
  }
  ~FrameOwner() {
    if (counted.unread != nullptr) counted.unread->of(counted.bound) -= bytes;
  }
  FrameOwner(const FrameOwner&) = delete;
  FrameOwner& operator=(const FrameOwner&) = delete;

  const std::shared_ptr<const void> owner;
  const std::size_t bytes;
  const CountedFrame counted;
};

void release_owner(void* /*data*/, void* owner) {
  delete static_cast<FrameOwner*>(owner);
}

zmq::message_t shared_frame(const char* data, std::size_t size, std::shared_ptr<const void> owner,
                            const CountedFrame& counted) {
  // The const_cast is safe, because ZeroMQ does not write into a frame that it sends.
  return zmq::message_t(const_cast<char*>(data), size, release_owner,
                        new FrameOwner(std::move(owner), size, counted));
}

zmq::message_t frame_of(std::string text, const CountedFrame& counted) {
  if (text.size() < kCopyBelow) return zmq::message_t(text.data(), text.size());
  auto kept = std::make_shared<const std::string>(std::move(text));
  const char* data = kept->data();
  const std::size_t size = kept->size();
  return shared_frame(data, size, std::move(kept), counted);
}

zmq::message_t frame_of(const std::vector<SharedBytes>& chunks, const CountedFrame& counted) {
  const std::size_t copy_below =
      counted.bound == ZmqSocket::Bound::kWindow && counted.exceeds(kLagging) ? kCopyOfLaggingBelow
                                                                              : kCopyBelow;
  if (chunks.size() == 1 && chunks[0].size() >= copy_below) {
    return shared_frame(chunks[0].data(), chunks[0].size(), chunks[0].owner(), counted);
  }
  std::size_t size = 0;
  for (const SharedBytes& chunk : chunks) size += chunk.size();
  if (counted.unread != nullptr) {
    std::string text;
    text.reserve(size);
    for (const SharedBytes& chunk : chunks) text += chunk.view();
    return frame_of(std::move(text), counted);
  }
  zmq::message_t frame(size);
  char* to = frame.data<char>();
  for (const SharedBytes& chunk : chunks) {
    if (chunk.empty()) continue;
    std::memcpy(to, chunk.data(), chunk.size());
    to += chunk.size();
  }
  return frame;
}

}  // namespace

/// Queued-byte counters for each peer of a ROUTER socket.
class PeerUnreadBytes {
 public:
  const std::shared_ptr<UnreadBytes>& of(std::string_view peer) {
    key_.assign(peer);
    const auto found = peers_.find(key_);
    if (found != peers_.end()) return found->second;
    if (peers_.size() >= sweep_at_) sweep();
    return peers_.emplace(key_, std::make_shared<UnreadBytes>()).first->second;
  }

 private:
  static constexpr std::size_t kMinSweepSize = 1024;

  // Removes the entries of peers with no queued bytes. A ROUTER socket does not report which peer
  // disconnected, so the map would otherwise grow forever.
  void sweep() {
    std::erase_if(peers_, [](const auto& entry) { return entry.second->none(); });
    sweep_at_ = std::max(kMinSweepSize, 2 * peers_.size());
  }

  std::unordered_map<std::string, std::shared_ptr<UnreadBytes>> peers_;
  std::string key_;
  std::size_t sweep_at_ = kMinSweepSize;
};

namespace {

SharedBytes bytes_of(zmq::message_t frame) {
  auto owner = std::make_shared<zmq::message_t>(std::move(frame));
  const void* data = owner->data();
  const std::size_t size = owner->size();
  return SharedBytes(std::move(owner), data, size);
}

}  // namespace

struct ZmqContext::Holder {
  zmq::context_t context;
};

ZmqContext::ZmqContext(int io_threads) : holder_(std::make_unique<Holder>()) {
  holder_->context.set(zmq::ctxopt::io_threads, io_threads);
  holder_->context.set(zmq::ctxopt::max_sockets, 4096);
}

ZmqContext::~ZmqContext() = default;

struct ZmqSocket::Holder {
  Holder(zmq::context_t& context, Kind of, std::uint64_t unread_limit)
      : socket(context, of == Kind::kDealer ? zmq::socket_type::dealer : zmq::socket_type::router),
        kind(of),
        max_unread_bytes(unread_limit) {}
  ~Holder() {
    // Stop the monitor first, or ZeroMQ's I/O thread could block forever on sending an event.
    if (events) zmq_socket_monitor(socket.handle(), nullptr, 0);
    events.close();
  }

  zmq::socket_t socket;
  Kind kind;
  const std::uint64_t max_unread_bytes;
  PeerUnreadBytes unread;
  zmq::socket_t events;  // receives monitor events if Options::watch is set
  Failure failure = Failure::kNone;
};

ZmqSocket::ZmqSocket(ZmqContext& context, Kind kind, const Options& options)
    : holder_(std::make_unique<Holder>(context.holder_->context, kind, options.max_unread_bytes)) {
  zmq::socket_t& socket = holder_->socket;
  socket.set(zmq::sockopt::sndhwm, options.high_water_mark);
  socket.set(zmq::sockopt::rcvhwm, options.high_water_mark);
  socket.set(zmq::sockopt::linger, static_cast<int>(options.linger.count()));
  socket.set(zmq::sockopt::reconnect_ivl, static_cast<int>(options.reconnect_min.count()));
  socket.set(zmq::sockopt::reconnect_ivl_max, static_cast<int>(options.reconnect_max.count()));
  socket.set(zmq::sockopt::backlog, 4096);
  socket.set(zmq::sockopt::ipv6, true);
  if (options.max_frame_bytes > 0) socket.set(zmq::sockopt::maxmsgsize, options.max_frame_bytes);
  if (kind == Kind::kRouter) socket.set(zmq::sockopt::router_mandatory, true);
  if (!options.watch) return;
  static std::atomic<std::uint64_t> monitors{0};
  const std::string name = fmt::format("inproc://monitor-{}", ++monitors);
  // CONNECT_RETRIED covers failures that produce no CLOSED event, such as a missing socket file.
  const int events = ZMQ_EVENT_CONNECT_RETRIED | ZMQ_EVENT_CLOSED | ZMQ_EVENT_DISCONNECTED;
  SEGUE_CHECK(zmq_socket_monitor(socket.handle(), name.c_str(), events) == 0);
  holder_->events = zmq::socket_t(context.holder_->context, zmq::socket_type::pair);
  holder_->events.set(zmq::sockopt::linger, 0);
  // Leave the event queue unbounded, because a full queue would block ZeroMQ's I/O thread.
  holder_->events.set(zmq::sockopt::rcvhwm, 0);
  holder_->events.connect(name);
}

ZmqSocket::~ZmqSocket() = default;
ZmqSocket::ZmqSocket(ZmqSocket&&) noexcept = default;
ZmqSocket& ZmqSocket::operator=(ZmqSocket&&) noexcept = default;

Status ZmqSocket::bind(const std::string& endpoint) {
  const std::string name = name_in_endpoint(endpoint);
  if (name.empty() || name == "*") return bind_address(endpoint, endpoint);
  // ZeroMQ cannot bind a host name, so resolve it first.
  const auto addresses = NameLookup::system_resolver(name);
  if (!addresses.is_ok()) {
    return Status(Code::kInvalidConfig,
                  fmt::format("cannot listen on {}: the name '{}' was not found: {}", endpoint,
                              name, addresses.status().message()));
  }
  Status last;
  bool bound = false;
  for (const std::string& address : *addresses) {
    last = bind_address(endpoint_at(endpoint, address), endpoint);
    bound = bound || last.is_ok();
    // Skip addresses that are unavailable on this host, for example when IPv6 is disabled.
    if (!last.is_ok() && zmq_errno() != EADDRNOTAVAIL && zmq_errno() != EAFNOSUPPORT &&
        zmq_errno() != ENODEV) {
      return last;
    }
  }
  if (bound) return Status::ok();
  return Status(
      last.code(),
      fmt::format("{}; '{}' is not an address of this machine: set 'listen' to a local address",
                  last.message(), name));
}

Status ZmqSocket::bind_address(const std::string& address, const std::string& endpoint) {
  try {
    holder_->socket.bind(address);
    return Status::ok();
  } catch (const zmq::error_t& error) {
    return Status(Code::kInvalidConfig,
                  fmt::format("cannot listen on {}: {}", endpoint, error.what()));
  }
}

Status ZmqSocket::connect(const std::string& endpoint) {
  try {
    holder_->socket.connect(endpoint);
    return Status::ok();
  } catch (const zmq::error_t& error) {
    return Status(Code::kInvalidConfig,
                  fmt::format("cannot connect to {}: {}", endpoint, error.what()));
  }
}

std::string ZmqSocket::bound_endpoint() const {
  // An IPv6 socket reports IPv4 addresses as tcp://[::ffff:127.0.0.1]:5680. Undo that mapping.
  std::string endpoint = holder_->socket.get(zmq::sockopt::last_endpoint);
  constexpr std::string_view kMapped = "[::ffff:";
  const std::size_t at = endpoint.find(kMapped);
  const std::size_t end = endpoint.find(']');
  if (at == std::string::npos || end == std::string::npos || end < at) return endpoint;
  const std::string address = endpoint.substr(at + kMapped.size(), end - at - kMapped.size());
  if (address.find('.') == std::string::npos) return endpoint;
  return endpoint.replace(at, end + 1 - at, address);
}

bool ZmqSocket::send(std::string_view peer, std::string header,
                     const std::vector<SharedBytes>& bodies, bool with_bodies, Bound bound) {
  zmq::socket_t& socket = holder_->socket;
  const bool more = with_bodies || !bodies.empty();
  CountedFrame counted;
  if (holder_->max_unread_bytes > 0) {
    counted = {holder_->unread.of(peer), bound};
    if (bound == Bound::kReading && counted.exceeds(holder_->max_unread_bytes)) return false;
  }
  try {
    const auto first = zmq::send_flags::dontwait | zmq::send_flags::sndmore;
    if (holder_->kind == Kind::kRouter) {
      // The first frame is the peer's routing id. Sending it fails if the peer is gone or its queue
      // is full. Once ZeroMQ accepts this frame, it accepts the rest of the message.
      if (!socket.send(zmq::const_buffer(peer.data(), peer.size()), first)) return false;
    }
    if (!socket.send(frame_of(std::move(header), counted),
                     more ? first : zmq::send_flags::dontwait))
      return false;
    if (more && !socket.send(frame_of(bodies, counted), zmq::send_flags::dontwait)) return false;
    return true;
  } catch (const zmq::error_t& error) {
    // EHOSTUNREACH: the peer has gone. Anything else means the socket itself is unusable.
    SEGUE_CHECK(error.num() == EHOSTUNREACH || error.num() == EAGAIN || error.num() == EINTR);
    return false;
  }
}

void ZmqSocket::set_linger(std::chrono::milliseconds linger) {
  holder_->socket.set(zmq::sockopt::linger, static_cast<int>(linger.count()));
}

bool ZmqSocket::receive(WireMessage& message) {
  zmq::socket_t& socket = holder_->socket;
  zmq::message_t frame;
  try {
    if (!socket.recv(frame, zmq::recv_flags::dontwait)) return false;
    message.peer.clear();
    message.header = {};
    message.bodies = {};
    message.malformed = false;
    bool more = frame.more();
    if (holder_->kind == Kind::kRouter) {
      message.peer.assign(frame.data<char>(), frame.size());
      if (!more) {
        message.malformed = true;
        return true;
      }
      (void)socket.recv(frame, zmq::recv_flags::dontwait);
      more = frame.more();
    }
    message.header = bytes_of(std::move(frame));
    if (!more) return true;
    zmq::message_t bodies;
    (void)socket.recv(bodies, zmq::recv_flags::dontwait);
    more = bodies.more();
    message.bodies = bytes_of(std::move(bodies));
    while (more) {
      message.malformed = true;
      zmq::message_t surplus;
      (void)socket.recv(surplus, zmq::recv_flags::dontwait);
      more = surplus.more();
    }
    return true;
  } catch (const zmq::error_t& error) {
    SEGUE_CHECK(error.num() == EINTR || error.num() == EAGAIN);
    return false;
  }
}

ZmqSocket::Failure ZmqSocket::failure() {
  if (!holder_->events) return Failure::kNone;
  try {
    // Each event has two frames: the event type and the endpoint.
    zmq::message_t event;
    while (holder_->events.recv(event, zmq::recv_flags::dontwait)) {
      const bool more = event.more();
      std::uint16_t what = 0;
      if (event.size() >= sizeof what) std::memcpy(&what, event.data(), sizeof what);
      if (more) (void)holder_->events.recv(event, zmq::recv_flags::dontwait);
      if (what == ZMQ_EVENT_DISCONNECTED) {
        holder_->failure = Failure::kLost;
      } else if (holder_->failure == Failure::kNone) {
        holder_->failure = Failure::kRefused;
      }
    }
  } catch (const zmq::error_t& error) {
    SEGUE_CHECK(error.num() == EINTR || error.num() == EAGAIN);
  }
  return holder_->failure;
}

Wakeup::Wakeup() : fd_(eventfd(0, EFD_NONBLOCK | EFD_CLOEXEC)) {
  SEGUE_CHECK(fd_ >= 0);
}

Wakeup::~Wakeup() {
  close(fd_);
}

void Wakeup::signal() {
  const std::uint64_t one = 1;
  // EAGAIN means that a signal is already pending.
  [[maybe_unused]] const ssize_t written = write(fd_, &one, sizeof one);
}

void Wakeup::clear() {
  std::uint64_t count = 0;
  [[maybe_unused]] const ssize_t read_bytes = read(fd_, &count, sizeof count);
}

struct Poller::Holder {
  std::vector<zmq::pollitem_t> items;
};

Poller::Poller() : holder_(std::make_unique<Holder>()) {}
Poller::~Poller() = default;

void Poller::add(ZmqSocket& socket) {
  holder_->items.push_back({socket.holder_->socket.handle(), 0, ZMQ_POLLIN, 0});
  if (!socket.holder_->events) return;
  holder_->items.push_back({socket.holder_->events.handle(), 0, ZMQ_POLLIN, 0});
}

void Poller::remove(ZmqSocket& socket) {
  void* handle = socket.holder_->socket.handle();
  void* events = socket.holder_->events.handle();
  std::erase_if(holder_->items, [&](const zmq::pollitem_t& item) {
    return item.socket != nullptr && (item.socket == handle || item.socket == events);
  });
}

void Poller::add_fd(int fd) {
  holder_->items.push_back({nullptr, fd, ZMQ_POLLIN, 0});
}

void Poller::remove_fd(int fd) {
  std::erase_if(holder_->items, [fd](const zmq::pollitem_t& item) {
    return item.socket == nullptr && item.fd == fd;
  });
}

void Poller::wait(Duration timeout) {
  auto wait_ms = std::chrono::ceil<std::chrono::milliseconds>(timeout);
  wait_ms = std::max(wait_ms, std::chrono::milliseconds(0));
  try {
    zmq::poll(holder_->items.data(), holder_->items.size(), wait_ms);
  } catch (const zmq::error_t& error) {
    SEGUE_CHECK(error.num() == EINTR);
  }
}

ShutdownSignals::ShutdownSignals() {
  // If stdin, stdout or stderr is closed, open /dev/null in its place, so that a data file cannot
  // get that descriptor number. Writes to the replacement stdout fail, so that lost output is
  // noticed. Writes to the replacement stderr are discarded.
  int null = open("/dev/null", O_RDONLY);
  while (null >= 0 && null < STDERR_FILENO) null = dup(null);
  if (null >= 0) close(null);
  if (null == STDERR_FILENO) static_cast<void>(open("/dev/null", O_WRONLY));
  ::signal(SIGPIPE, SIG_IGN);
  sigset_t signals;
  sigemptyset(&signals);
  sigaddset(&signals, SIGTERM);
  sigaddset(&signals, SIGINT);
  SEGUE_CHECK(pthread_sigmask(SIG_BLOCK, &signals, nullptr) == 0);
  fd_ = signalfd(-1, &signals, SFD_NONBLOCK | SFD_CLOEXEC);
  SEGUE_CHECK(fd_ >= 0);
}

ShutdownSignals::~ShutdownSignals() {
  close(fd_);
}

int ShutdownSignals::take() {
  signalfd_siginfo info{};
  if (read(fd_, &info, sizeof info) != static_cast<ssize_t>(sizeof info)) return 0;
  return static_cast<int>(info.ssi_signo);
}

}  // namespace segue
