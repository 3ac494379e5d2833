#include "common/zmq/zmq_socket.h"

#include <fcntl.h>
#include <signal.h>
#include <sys/epoll.h>
#include <sys/eventfd.h>
#include <sys/signalfd.h>
#include <unistd.h>

#include <fmt/format.h>
#include <algorithm>
#include <array>
#include <atomic>
#include <bit>
#include <cstdlib>
#include <cstring>
#include <utility>
#include <zmq.hpp>

#include "common/base/check.h"
#include "common/zmq/name_lookup.h"
#include "common/zmq/polled_socket.h"

namespace segue {

namespace {

// Buffers below this size are copied into the frame, which is cheaper than a zero-copy send.
constexpr std::size_t kCopyBelow = 4096;

// These limits keep a slow peer from tying up memory. A zero-copy send of a slice keeps its entire
// buffer allocated. So once a peer has more than kLagging bytes queued, slices smaller than
// kCopyOfLaggingBelow are copied, unless they make up most of their buffer.
constexpr std::uint64_t kLagging = 256 << 10;
constexpr std::size_t kCopyOfLaggingBelow = 256 << 10;

// Servers limit their output in bytes. A slow link can queue very many small messages within those
// limits, so this count is only a last resort.
constexpr int kMaxUnsentMessages = 1'000'000;

// The approximate memory that a queued frame needs in addition to its content.
constexpr std::size_t kQueuedFrameOverhead = 256;

/// Keeps an outgoing frame's buffer alive until ZeroMQ frees the frame. Until then, the frame
/// counts toward the peer's queued bytes.
struct FrameOwner {
  FrameOwner(std::shared_ptr<const void> kept, std::size_t size, ZmqSocket::ByteCounter where)
      : owner(std::move(kept)), bytes(size + kQueuedFrameOverhead), counted(std::move(where)) {
    if (counted != nullptr) *counted += bytes;
  }
  ~FrameOwner() {
    if (counted != nullptr) *counted -= bytes;
  }
  FrameOwner(const FrameOwner&) = delete;
  FrameOwner& operator=(const FrameOwner&) = delete;

  const std::shared_ptr<const void> owner;
  const std::size_t bytes;
  const ZmqSocket::ByteCounter counted;
};

void release_owner(void* /*data*/, void* owner) {
  delete static_cast<FrameOwner*>(owner);
}

zmq::message_t shared_frame(const char* data, std::size_t size, std::shared_ptr<const void> owner,
                            const ZmqSocket::ByteCounter& counted) {
  // The const_cast is safe, because ZeroMQ does not write into a frame that it sends.
  return zmq::message_t(const_cast<char*>(data), size, release_owner,
                        new FrameOwner(std::move(owner), size, counted));
}

zmq::message_t frame_of(std::string text, const ZmqSocket::ByteCounter& counted) {
  if (counted == nullptr && text.size() < kCopyBelow)
    return zmq::message_t(text.data(), text.size());
  auto kept = std::make_shared<const std::string>(std::move(text));
  const char* data = kept->data();
  const std::size_t size = kept->size();
  return shared_frame(data, size, std::move(kept), counted);
}

zmq::message_t frame_of(const std::vector<SharedBytes>& chunks,
                        const ZmqSocket::ByteCounter& counted) {
  const std::size_t copy_below =
      counted != nullptr && *counted > kLagging ? kCopyOfLaggingBelow : kCopyBelow;
  if (is_one_large_body(chunks) || (chunks.size() == 1 && chunks[0].size() >= copy_below)) {
    return shared_frame(chunks[0].data(), chunks[0].size(), chunks[0].owner(), counted);
  }
  std::size_t size = 0;
  for (const SharedBytes& chunk : chunks) size += chunk.size();
  if (counted != nullptr) {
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

/// Sends without blocking. Returns false if the peer has gone, or its queue is full.
bool send_frame(zmq::socket_t& socket, zmq::message_t frame, bool more) {
  while (zmq_msg_send(frame.handle(), socket.handle(), ZMQ_DONTWAIT | (more ? ZMQ_SNDMORE : 0)) <
         0) {
    if (zmq_errno() == EHOSTUNREACH || zmq_errno() == EAGAIN) return false;
    SEGUE_CHECK(zmq_errno() == EINTR);  // anything else means that the socket is unusable
  }
  return true;
}

std::vector<std::string> read_frames(PolledSocket& socket) {
  std::vector<std::string> frames;
  zmq::message_t frame;
  while (socket.receive(frame)) {
    frames.push_back(frame.to_string());
    if (!frame.more()) break;
  }
  return frames;
}

ZmqSocket::Origin origin_of(const zmq::message_t& frame) {
  const char* user_id = zmq_msg_gets(frame.handle(), "User-Id");
  if (user_id == nullptr) return {};
  char* space = nullptr;
  const std::uint64_t number = std::strtoull(user_id, &space, 10);
  return {zmq_msg_get(frame.handle(), ZMQ_SRCFD), number, *space == ' ' ? space + 1 : ""};
}

SharedBytes bytes_of(zmq::message_t frame) {
  const std::size_t size = frame.size();
  return SharedBytes::adopt(std::move(frame), size);
}

}  // namespace

int io_threads_for(int cores) {
  // Leave one core to the event loop. The maximum is an estimate of the number of threads that one
  // event loop can keep busy with encryption. It has not been measured.
  constexpr int kMaxIoThreads = 4;
  return std::clamp(cores - 1, 1, kMaxIoThreads);
}

struct ZmqContext::Impl {
  zmq::context_t context;
};

ZmqContext::ZmqContext(int io_threads) : impl_(std::make_unique<Impl>()) {
  impl_->context.set(zmq::ctxopt::io_threads, io_threads);
  impl_->context.set(zmq::ctxopt::max_sockets, 16384);
}

ZmqContext::~ZmqContext() = default;

struct ZmqSocket::Impl {
  Impl(zmq::context_t& context, Kind of)
      : socket(context, of == Kind::kDealer ? zmq::socket_type::dealer : zmq::socket_type::router),
        kind(of) {}
  ~Impl() {
    // Stop the monitor first, or ZeroMQ's I/O thread could block forever on sending an event.
    if (events) zmq_socket_monitor(socket.use().handle(), nullptr, 0);
  }

  std::vector<PolledSocket*> parts() {
    return events ? std::vector{&socket, &*events} : std::vector{&socket};
  }

  PolledSocket socket;
  Kind kind;
  std::optional<PolledSocket> events;  // receives monitor events if Options::watch is set
};

Result<ZmqSocket> ZmqSocket::create(ZmqContext& context, Kind kind, const Options& options) {
  try {
    return ZmqSocket(context, kind, options);
  } catch (const zmq::error_t& error) {
    return Status(Code::kResourceError, fmt::format("cannot create a socket: {}", error.what()));
  }
}

ZmqSocket::ZmqSocket(ZmqContext& context, Kind kind, const Options& options)
    : impl_(std::make_unique<Impl>(context.impl_->context, kind)) {
  zmq::socket_t& socket = impl_->socket.use();
  socket.set(zmq::sockopt::sndhwm,
             kind == Kind::kRouter ? kMaxUnsentMessages : options.high_water_mark);
  socket.set(zmq::sockopt::rcvhwm, options.high_water_mark);
  socket.set(zmq::sockopt::linger, static_cast<int>(options.linger.count()));
  socket.set(zmq::sockopt::reconnect_ivl, static_cast<int>(options.reconnect_min.count()));
  socket.set(zmq::sockopt::reconnect_ivl_max, static_cast<int>(options.reconnect_max.count()));
  socket.set(zmq::sockopt::backlog, 4096);
  socket.set(zmq::sockopt::ipv6, true);
  if (options.max_frame_bytes > 0) socket.set(zmq::sockopt::maxmsgsize, options.max_frame_bytes);
  if (kind == Kind::kRouter) {
    socket.set(zmq::sockopt::router_mandatory, true);
  } else if (!options.curve.secret_key.empty()) {
    socket.set(zmq::sockopt::curve_serverkey, options.curve.peer_keys.at(0));
    socket.set(zmq::sockopt::curve_publickey, public_key_of(options.curve.secret_key));
    socket.set(zmq::sockopt::curve_secretkey, options.curve.secret_key);
  }
  // ZeroMQ refuses the versions without authentication if a ZAP domain is set. Without a ZAP
  // handler in the context, the domain has no other effect.
  if (options.detect_other_protocols) socket.set(zmq::sockopt::zap_domain, "segue");
  if (!options.watch) return;
  static std::atomic<std::uint64_t> monitors{0};
  const std::string name = fmt::format("inproc://monitor-{}", ++monitors);
  // CONNECT_RETRIED covers failures that produce no CLOSED event, such as a missing socket file.
  const int events = ZMQ_EVENT_CONNECT_RETRIED | ZMQ_EVENT_CLOSED | ZMQ_EVENT_DISCONNECTED |
                     ZMQ_EVENT_CONNECTED | ZMQ_EVENT_ACCEPTED | ZMQ_EVENT_HANDSHAKE_SUCCEEDED |
                     ZMQ_EVENT_HANDSHAKE_FAILED_NO_DETAIL | ZMQ_EVENT_HANDSHAKE_FAILED_PROTOCOL |
                     ZMQ_EVENT_HANDSHAKE_FAILED_AUTH;
  zmq::socket_t& monitor =
      impl_->events.emplace(context.impl_->context, zmq::socket_type::pair).use();
  if (zmq_socket_monitor(socket.handle(), name.c_str(), events) != 0) throw zmq::error_t();
  monitor.set(zmq::sockopt::linger, 0);
  // Leave the event queue unbounded, because a full queue would block ZeroMQ's I/O thread.
  monitor.set(zmq::sockopt::rcvhwm, 0);
  monitor.connect(name);
}

ZmqSocket::~ZmqSocket() = default;
ZmqSocket::ZmqSocket(ZmqSocket&&) noexcept = default;
ZmqSocket& ZmqSocket::operator=(ZmqSocket&&) noexcept = default;

void ZmqSocket::set_server_security(const std::string& zap_domain, const std::string& secret_key) {
  zmq::socket_t& socket = impl_->socket.use();
  socket.set(zmq::sockopt::zap_domain, zap_domain);
  socket.set(zmq::sockopt::curve_server, !secret_key.empty());
  if (!secret_key.empty()) socket.set(zmq::sockopt::curve_secretkey, secret_key);
}

Status ZmqSocket::bind(const std::string& endpoint) {
  // Both spellings accept IPv4 and IPv6, but ZeroMQ falls back to IPv4 only for *.
  if (endpoint.starts_with("tcp://[::]:"))
    return bind_address(endpoint_at(endpoint, "*"), endpoint);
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
    impl_->socket.use().bind(address);
    return Status::ok();
  } catch (const zmq::error_t& error) {
    return Status(error.num() == EADDRINUSE ? Code::kResourceError : Code::kInvalidConfig,
                  fmt::format("cannot listen on {}: {}", endpoint, error.what()));
  }
}

Status ZmqSocket::connect(const std::string& endpoint) {
  try {
    impl_->socket.use().connect(endpoint);
    return Status::ok();
  } catch (const zmq::error_t& error) {
    return Status(Code::kInvalidConfig,
                  fmt::format("cannot connect to {}: {}", endpoint, error.what()));
  }
}

std::string ZmqSocket::bound_endpoint() const {
  // An IPv6 socket reports IPv4 addresses as tcp://[::ffff:127.0.0.1]:5680. Undo that mapping.
  std::string endpoint = impl_->socket.use().get(zmq::sockopt::last_endpoint);
  constexpr std::string_view kMapped = "[::ffff:";
  const std::size_t at = endpoint.find(kMapped);
  const std::size_t end = endpoint.find(']');
  if (at == std::string::npos || end == std::string::npos || end < at) return endpoint;
  const std::string address = endpoint.substr(at + kMapped.size(), end - at - kMapped.size());
  if (address.find('.') == std::string::npos) return endpoint;
  return endpoint.replace(at, end + 1 - at, address);
}

bool ZmqSocket::send(std::string_view peer, std::string header,
                     const std::vector<SharedBytes>& bodies, bool with_bodies,
                     const ByteCounter& unsent) {
  zmq::socket_t& socket = impl_->socket.use();
  const bool more = with_bodies || !bodies.empty();
  // The first frame is the peer's routing id. Sending it fails if the peer is gone or its queue is
  // full. Once ZeroMQ accepts this frame, it accepts the rest of the message.
  if (impl_->kind == Kind::kRouter && !send_frame(socket, zmq::message_t(peer), true)) return false;
  if (!send_frame(socket, frame_of(std::move(header), unsent), more)) return false;
  return !more || send_frame(socket, frame_of(bodies, unsent), false);
}

void ZmqSocket::send_frames(const std::vector<std::string>& frames) {
  for (const std::string& frame : frames) {
    if (!send_frame(impl_->socket.use(), zmq::message_t(frame), &frame != &frames.back())) return;
  }
}

void ZmqSocket::set_linger(std::chrono::milliseconds linger) {
  impl_->socket.use().set(zmq::sockopt::linger, static_cast<int>(linger.count()));
}

bool ZmqSocket::receive(WireMessage& message, Origin* origin) {
  zmq::message_t frame;
  if (!impl_->socket.receive(frame)) return false;
  message.peer.clear();
  message.header = {};
  message.bodies = {};
  message.malformed = false;
  message.disconnected = false;
  message.frame = nullptr;
  bool more = frame.more();
  const auto next_frame = [&] { more = impl_->socket.receive(frame) && frame.more(); };
  if (impl_->kind == Kind::kRouter) {
    message.peer.assign(frame.data<char>(), frame.size());
    if (!more) {
      message.malformed = true;
      return true;
    }
    next_frame();
  }
  if (origin != nullptr) *origin = origin_of(frame);
  message.header = bytes_of(std::exchange(frame, {}));
  if (!more) return true;
  next_frame();
  message.bodies = bytes_of(std::exchange(frame, {}));
  message.malformed = more;
  while (more) next_frame();
  return true;
}

std::vector<std::string> ZmqSocket::receive_frames() {
  return read_frames(impl_->socket);
}

std::optional<ZmqSocket::Event> ZmqSocket::next_event() {
  const std::vector<std::string> frames = read_frames(*impl_->events);
  if (frames.empty()) return std::nullopt;
  // The next receive() must find the messages that arrived before this event.
  impl_->socket.use();
  std::uint16_t type = 0;
  std::int32_t value = 0;
  SEGUE_CHECK(frames[0].size() == sizeof type + sizeof value);
  std::memcpy(&type, frames[0].data(), sizeof type);
  std::memcpy(&value, frames[0].data() + sizeof type, sizeof value);
  switch (type) {
    case ZMQ_EVENT_CONNECTED:
    case ZMQ_EVENT_ACCEPTED:
      return Event{Event::Type::kConnected, value};
    case ZMQ_EVENT_DISCONNECTED:
      return Event{Event::Type::kDisconnected, value};
    case ZMQ_EVENT_CONNECT_RETRIED:
    case ZMQ_EVENT_CLOSED:
      return Event{Event::Type::kConnectFailed, -1};
    case ZMQ_EVENT_HANDSHAKE_SUCCEEDED:
      return Event{Event::Type::kHandshakeSucceeded, -1};
    default:
      return Event{Event::Type::kHandshakeFailed, -1};
  }
}

std::shared_ptr<Wakeup> Wakeup::create() {
  const int descriptor = eventfd(0, EFD_NONBLOCK | EFD_CLOEXEC);
  return std::shared_ptr<Wakeup>(descriptor < 0 ? nullptr : new Wakeup(descriptor));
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

struct Poller::Impl {
  static constexpr std::size_t kMaxReady = 256;

  /// The data of an epoll event.
  struct Item {
    int fd;
    int alias;  // equals `fd` unless the item belongs to a nested poller
  };

  static Item item_of(epoll_event event) { return std::bit_cast<Item>(+event.data.u64); }
  /// Passes the results of the wait that ended at `time` to the sockets.
  void update_sockets(const Poller& poller, PolledSocket::Clock::time_point time) {
    for (PolledSocket* socket : sockets) {
      sockets_are_idle &= socket->on_polled(poller.may_be_ready(socket->descriptor()), time);
    }
  }

  int epoll = -1;
  const Impl* outer = nullptr;
  int alias = -1;
  std::vector<PolledSocket*> sockets;
  std::vector<epoll_event> events;  // from the last wait
  PolledSocket::Clock::time_point waited_until{};
  std::vector<Ready> ready;
  Duration max_timeout = Duration::max();  // applies to the next wait
  bool sockets_are_idle = false;
};

Poller::Poller() : impl_(std::make_unique<Impl>()) {
  impl_->epoll = epoll_create1(EPOLL_CLOEXEC);
  SEGUE_CHECK(impl_->epoll >= 0);
}

Poller::Poller(Poller& outer, int alias) : impl_(std::make_unique<Impl>()) {
  impl_->epoll = outer.impl_->epoll;
  impl_->outer = outer.impl_.get();
  impl_->alias = alias;
}

Poller::~Poller() {
  if (impl_->outer == nullptr) close(impl_->epoll);
}

void Poller::add(ZmqSocket& socket) {
  for (PolledSocket* part : socket.impl_->parts()) {
    impl_->sockets.push_back(part);
    add_fd(part->descriptor());
  }
}

void Poller::remove(ZmqSocket& socket) {
  for (PolledSocket* part : socket.impl_->parts()) {
    std::erase(impl_->sockets, part);
    remove_fd(part->descriptor());
  }
}

void Poller::add_fd(int fd) {
  SEGUE_CHECK(change_events(fd, 0, EPOLLIN));
}

void Poller::remove_fd(int fd) {
  change_events(fd, EPOLLIN, 0);
}

bool Poller::change_events(int fd, std::uint32_t from, std::uint32_t to) {
  if (from == to) return true;
  const Impl::Item item{fd, impl_->outer == nullptr ? fd : impl_->alias};
  epoll_event event{to, {.u64 = std::bit_cast<std::uint64_t>(item)}};
  // A descriptor without events is removed, because epoll would keep reporting its errors.
  const int operation = to == 0 ? EPOLL_CTL_DEL : from == 0 ? EPOLL_CTL_ADD : EPOLL_CTL_MOD;
  return epoll_ctl(impl_->epoll, operation, fd, &event) == 0;
}

void Poller::wake_within(Duration timeout) {
  impl_->max_timeout = std::min(impl_->max_timeout, timeout);
}

Duration Poller::prepare_wait(Duration timeout) {
  timeout = std::min(timeout, std::exchange(impl_->max_timeout, Duration::max()));
  const bool may_block = timeout > Duration::zero() &&
                         std::ranges::all_of(impl_->sockets, &PolledSocket::prepare_poll);
  return may_block ? std::min<Duration>(timeout, std::chrono::hours(24)) : Duration::zero();
}

void Poller::wait(Duration timeout) {
  SEGUE_CHECK(impl_->outer == nullptr);
  const auto wait_ms = std::chrono::ceil<std::chrono::milliseconds>(prepare_wait(timeout)).count();
  std::array<epoll_event, Impl::kMaxReady> events;
  const int count = epoll_wait(impl_->epoll, events.data(), static_cast<int>(events.size()),
                               static_cast<int>(wait_ms));
  impl_->events.assign(events.begin(), events.begin() + std::max(count, 0));
  impl_->ready.clear();
  impl_->sockets_are_idle = count >= 0;
  if (count < 0) {
    SEGUE_CHECK(errno == EINTR);
    return;
  }
  for (const epoll_event& event : impl_->events) {
    impl_->ready.push_back({Impl::item_of(event).alias, event.events});
  }
  impl_->waited_until = PolledSocket::Clock::now();
  impl_->update_sockets(*this, impl_->waited_until);
}

void Poller::follow_outer() {
  impl_->ready.clear();
  for (const epoll_event& event : impl_->outer->events) {
    const Impl::Item item = Impl::item_of(event);
    if (item.alias == impl_->alias) impl_->ready.push_back({item.fd, event.events});
  }
  // Other work may have run since that wait. Its time keeps the sockets from trusting old results.
  impl_->update_sockets(*this, impl_->outer->waited_until);
}

bool Poller::sockets_are_idle() const {
  return impl_->sockets_are_idle;
}

std::span<const Poller::Ready> Poller::ready() const {
  return impl_->ready;
}

bool Poller::may_be_ready(int fd) const {
  for (const Ready& ready : impl_->ready) {
    if (ready.fd == fd) return true;
  }
  return (impl_->outer == nullptr ? *impl_ : *impl_->outer).events.size() == Impl::kMaxReady;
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
