#include "common/zmq/listener.h"

#include <algorithm>
#include <cstdlib>
#include <cstring>
#include <utility>

#include "common/base/check.h"
#include "common/base/random.h"
#include "common/process/descriptor_limit.h"
#include "common/process/resident_memory.h"

namespace segue {
namespace {

constexpr int kGenerationBits = 40;
constexpr Duration kMaintenanceInterval = std::chrono::milliseconds(1);
// Bounds the time that one call of receive() spends on discarding messages.
constexpr int kMaxReadsPerReceive = 256;
// A busy ZeroMQ socket notices input on a previously idle connection within this many reads.
constexpr std::uint64_t kReadsToNoticeInput = 256;
// ZeroMQ releases the addresses of a closed socket asynchronously, usually within a millisecond.
constexpr Duration kMinRebindBackoff = std::chrono::milliseconds(2);
constexpr Duration kMaxRebindBackoff = std::chrono::seconds(1);
// A socket and its two monitor sockets.
constexpr int kListeningDescriptors = 3;

std::uint64_t connection_id(int descriptor, std::uint64_t generation) {
  return static_cast<std::uint64_t>(descriptor) << kGenerationBits | generation;
}

std::string peer_of(std::uint64_t id) {
  return std::string(reinterpret_cast<const char*>(&id), sizeof id);
}

std::uint64_t id_of_peer(std::string_view peer) {
  std::uint64_t id = 0;
  SEGUE_CHECK(peer.size() == sizeof id);
  std::memcpy(&id, peer.data(), sizeof id);
  return id;
}

ZmqSocket listening_socket(ZmqContext& context, ZmqSocket::Options options) {
  // ZeroMQ takes its first automatic routing id from rand(), and aborts if a peer has already
  // claimed one of the following ids. Make them unpredictable.
  std::srand(static_cast<unsigned>(SystemRandom().next_u64()));
  options.watch = true;
  return ZmqSocket(context, ZmqSocket::Kind::kRouter, options);
}

}  // namespace

Listener::Listener(ZmqContext& context, Poller& poller, const Options& options, const Clock& clock,
                   Logger& log)
    : context_(context),
      poller_(poller),
      clock_(clock),
      log_(log),
      max_unread_bytes_(options.max_unread_bytes),
      socket_options_(options.socket),
      zap_(context, poller, log),
      socket_(listening_socket(context, options.socket)),
      guard_(options.limits, *this) {
  poller_.add(socket_);
}

Listener::~Listener() {
  poller_.remove(socket_);
}

Status Listener::bind(const std::string& endpoint, const CurveKeys& keys) {
  const BoundEndpoint bound{endpoint, !keys.secret_key.empty()};
  if (bound.encrypted) {
    secret_key_ = keys.secret_key;
    zap_.set_admitted(keys.peer_keys);
  }
  SEGUE_RETURN_IF_ERROR(bind_socket(bound));
  endpoints_.push_back(bound);
  return {};
}

Status Listener::bind_socket(const BoundEndpoint& bound) {
  socket_.set_server_security("segue", bound.encrypted ? secret_key_ : "");
  return socket_.bind(bound.endpoint);
}

void Listener::set_keys(const CurveKeys& keys) {
  SEGUE_CHECK(keys.secret_key.empty() == secret_key_.empty());
  zap_.set_admitted(keys.peer_keys);
  if (keys.secret_key == secret_key_) {
    for (const auto& [id, connection] : connections_) check_key(id, connection);
    return;
  }
  secret_key_ = keys.secret_key;
  rebind_backoff_ = kMinRebindBackoff;
  rebind(clock_.now());
}

void Listener::rebind(TimePoint now) {
  // Use a new socket, because unbinding the old one would end its connections without an event.
  Status status = check_free_descriptors(kListeningDescriptors);
  if (status) {
    for (const auto& [id, connection] : connections_) end(id, State::kClosed);
    ++generation_;
    for (auto& [number, descriptor] : descriptors_) descriptor = {generation_};
    poller_.remove(socket_);
    socket_.set_linger({});
    socket_ = listening_socket(context_, socket_options_);
    poller_.add(socket_);
  }
  for (const BoundEndpoint& bound : endpoints_) {
    if (status) status = bind_socket(bound);
  }
  if (status) {
    rebind_at_.reset();
    return log_.audit("listener_key_changed", {{"public_key", public_key_of(secret_key_)}});
  }
  if (rebind_backoff_ == kMaxRebindBackoff) log_.error("listen_failed", {{"reason", status}});
  rebind_at_ = now + rebind_backoff_;
  poller_.wake_within(rebind_backoff_);
  rebind_backoff_ = std::min(2 * rebind_backoff_, kMaxRebindBackoff);
}

void Listener::check_key(Id id, const Connection& connection) {
  if (connection.public_key.empty() || zap_.admits(connection.public_key)) return;
  evict(id, "its public key is no longer in the configured key files");
}

bool Listener::receive(WireMessage& message) {
  // Many brokers have only AMQP clients, whose messages should not pay for this listener.
  if (connections_.empty() && !rebind_at_ && poller_.sockets_are_idle()) return false;
  const TimePoint now = clock_.now();
  if (now >= next_maintenance_) maintain(now);
  for (int i = 0; i < kMaxReadsPerReceive; ++i) {
    if (take_disconnect(message)) return true;
    ++reads_;
    if (ZmqSocket::Origin origin; socket_.receive(message, &origin)) {
      if (identify(message, origin, now)) return true;
      continue;
    }
    empty_at_ = reads_;
    maintain(now);
    if (ended_.empty()) break;
  }
  return false;
}

void Listener::maintain(TimePoint now) {
  next_maintenance_ = now + kMaintenanceInterval;
  if (rebind_at_ && now >= *rebind_at_) rebind(now);
  if (rebind_at_) poller_.wake_within(*rebind_at_ - now);
  // Read the events after the requests, so that `generation_` counts the end of every connection
  // whose descriptor a requesting connection has reused.
  zap_.read_requests(now);
  while (const auto event = socket_.next_event()) on_event(*event, now);
  guard_.check(now);
  zap_.answer_requests(now, generation_);
  if (guard_.needs_timer()) poller_.wake_within(ConnectionGuard::kCheckInterval);
}

void Listener::on_event(const ZmqSocket::Event& event, TimePoint now) {
  using Type = ZmqSocket::Event::Type;
  if (event.type == Type::kHandshakeSucceeded || event.type == Type::kHandshakeFailed) {
    ++handshakes_;
  } else if (event.type == Type::kDisconnected) {
    add_if_unreported(event.descriptor, now);
    on_disconnected(event.descriptor);
  } else if (event.type == Type::kConnected) {
    Descriptor& descriptor = descriptors_[event.descriptor];
    if (descriptor.late_accepts > 0) {
      --descriptor.late_accepts;
      return;
    }
    // ZeroMQ reports no disconnect for a connection that it ends without an error.
    if (descriptor.is_in_use) on_disconnected(event.descriptor);
    add_connection(event.descriptor, now).handshakes_before = handshakes_;
  }
}

Listener::Connection& Listener::add_connection(int descriptor, TimePoint now) {
  descriptors_[descriptor].is_in_use = true;
  // The descriptor may already have been closed and reused. In that case a kDisconnected event is
  // queued, and maintain() handles it before anything acts on the descriptor.
  const BorrowedSocket socket(descriptor);
  const Id id = connection_id(descriptor, descriptors_[descriptor].generation);
  const std::string address = socket.peer_address();
  Connection& added = connections_.emplace(id, Connection{socket, address}).first->second;
  guard_.add(id, address, now);
  return added;
}

bool Listener::add_if_unreported(int descriptor, TimePoint now) {
  if (descriptors_[descriptor].is_in_use) return false;
  ++descriptors_[descriptor].late_accepts;
  add_connection(descriptor, now);
  return true;
}

void Listener::on_disconnected(int descriptor) {
  Descriptor& freed = descriptors_[descriptor];
  // The connection is missing if this listener has closed it and receive() has reported that.
  const auto ended = connections_.find(connection_id(descriptor, freed.generation));
  if (ended != connections_.end()) {
    log_if_incompatible(ended->second);
    end(ended->first, State::kDisconnected);
  }
  freed.generation = ++generation_;
  freed.is_in_use = false;
}

void Listener::log_if_incompatible(const Connection& connection) {
  // A handshake event does not name its connection, so any such event since the accept may have
  // been this one's. A refusal can thus be missed, but the peer's socket keeps reconnecting. A port
  // probe that only connects and closes does cause an event.
  const bool had_handshake =
      connection.handshakes_before != handshakes_ || !connection.routing_id.empty();
  if (connection.state != State::kOpen || had_handshake) return;
  log_.warn("handshake_refused",
            {{"address", connection.address},
             {"reason",
              "this port needs a ZeroMQ DEALER socket; the peer has another socket type, such as "
              "PUSH, PULL, PUB or SUB, or speaks another protocol"}});
}

Listener::Connections::iterator Listener::find_by_descriptor(int descriptor,
                                                             std::uint64_t generation) {
  auto found = connections_.upper_bound(connection_id(descriptor, generation));
  if (found == connections_.begin()) return connections_.end();
  --found;
  return found->first >= connection_id(descriptor, 0) ? found : connections_.end();
}

bool Listener::identify(WireMessage& message, const ZmqSocket::Origin& origin, TimePoint now) {
  if (origin.descriptor < 0) return false;
  // The user id is the value that `generation_` had during the sender's handshake.
  const bool is_current = origin.user_id >= descriptors_[origin.descriptor].generation;
  if (is_current && add_if_unreported(origin.descriptor, now)) maintain(now);
  const auto found = find_by_descriptor(origin.descriptor, origin.user_id);
  if (found == connections_.end()) return false;
  auto& [id, connection] = *found;
  guard_.on_message(id, message.header.size() + message.bodies.size());
  if (connection.routing_id.empty()) {
    // The keys may have changed since the handshake.
    connection.public_key = origin.public_key;
    check_key(id, connection);
  }
  if (connection.state == State::kClosed) return false;
  if (connection.routing_id.empty()) connection.routing_id = message.peer;
  connection.active_at = reads_;
  message.peer = peer_of(id);
  message.address = connection.address;
  return true;
}

bool Listener::take_disconnect(WireMessage& message) {
  while (!ended_.empty()) {
    const Id id = ended_.front();
    const Connection& connection = connections_.at(id);
    // A busy socket is never empty. ZeroMQ reads connections round-robin, so a connection that was
    // silent for two rounds has no messages left either.
    const bool drained =
        connection.active_at < empty_at_ ||
        reads_ - connection.active_at > 2 * connections_.size() + kReadsToNoticeInput;
    if (!drained) return false;
    const bool sent_messages = !connection.routing_id.empty();
    message = {};
    message.peer = peer_of(id);
    message.address = connection.address;
    message.disconnected = true;
    message.evicted = connection.state == State::kClosed;
    guard_.remove(id);
    connections_.erase(id);
    ended_.pop_front();
    if (sent_messages) return true;
  }
  return false;
}

bool Listener::send(std::string_view peer, std::string header,
                    const std::vector<SharedBytes>& bodies, bool with_bodies,
                    ZmqSocket::Bound bound) {
  const auto found = connections_.find(id_of_peer(peer));
  if (found == connections_.end()) return false;
  auto& [id, connection] = *found;
  if (connection.state != State::kOpen) return true;
  const bool limited = bound == ZmqSocket::Bound::kReading;
  ZmqSocket::ByteCounter& unsent = limited ? connection.unsent_replies : connection.unsent_windowed;
  if (max_unread_bytes_ > 0) {
    if (unsent == nullptr) unsent = std::make_shared<std::atomic<std::uint64_t>>(0);
    if (limited && *unsent > max_unread_bytes_) return false;
  }
  // Another peer may have claimed the routing id of a closed connection, unless the id is secret.
  const bool safe = ZapHandler::is_assigned(connection.routing_id) || connection.socket.is_open();
  if (safe && socket_.send(connection.routing_id, std::move(header), bodies, with_bodies, unsent)) {
    return true;
  }
  if (connection.socket.is_open()) return false;
  // Report success, so that the caller keeps the session until it has read the peer's last acks.
  end(id, State::kDisconnected);
  return true;
}

void Listener::close(std::string_view peer) {
  const Id id = id_of_peer(peer);
  if (connections_.contains(id)) end(id, State::kClosed);
}

void Listener::evict(Id id, std::string_view reason) {
  const Connection& connection = connections_.at(id);
  if (connection.state == State::kOpen) {
    log_.warn("connection_closed", {{"address", connection.address}, {"reason", reason}});
  }
  end(id, State::kClosed);
}

void Listener::end(Id id, State state) {
  Connection& connection = connections_.at(id);
  if (connection.state == State::kOpen) {
    if (state == State::kClosed) closer_.shut_down(connection.socket);
    connection.active_at = reads_;
    ended_.push_back(id);
    poller_.wake_within(Duration::zero());
  }
  if (connection.state != State::kClosed) connection.state = state;
}

void Listener::set_logged_in(std::string_view peer, bool logged_in) {
  const Id id = id_of_peer(peer);
  if (!logged_in) return guard_.log_out(id, clock_.now());
  if (guard_.log_in(id)) zap_.on_login(connections_.at(id).address);
}

void Listener::extend_login(std::string_view peer, Duration extra) {
  guard_.extend_login(id_of_peer(peer), extra);
}

void Listener::renew_login(std::string_view peer) {
  guard_.renew_login(id_of_peer(peer), clock_.now());
}

std::uint64_t Listener::received_bytes(std::string_view peer) const {
  const auto found = connections_.find(id_of_peer(peer));
  return found == connections_.end() ? 0 : found->second.socket.received_bytes();
}

std::uint64_t Listener::delivered_bytes(std::string_view peer) const {
  const auto found = connections_.find(id_of_peer(peer));
  return found == connections_.end() ? 0 : found->second.socket.delivered_bytes();
}

bool Listener::has_read_all(std::string_view peer) const {
  const auto found = connections_.find(id_of_peer(peer));
  return found != connections_.end() && found->second.socket.peer_has_read_all();
}

SocketEnds Listener::ends(std::string_view peer) const {
  const auto found = connections_.find(id_of_peer(peer));
  return found == connections_.end() ? SocketEnds() : found->second.socket.ends();
}

std::uint64_t Listener::unsent_bytes(std::string_view peer) const {
  const auto found = connections_.find(id_of_peer(peer));
  if (found == connections_.end()) return 0;
  const auto bytes = [](const ZmqSocket::ByteCounter& counter) {
    return counter == nullptr ? 0 : counter->load();
  };
  return bytes(found->second.unsent_windowed) + bytes(found->second.unsent_replies);
}

std::uint64_t Listener::arrived_bytes(Id id) {
  return connections_.at(id).socket.received_bytes();
}

std::uint64_t Listener::resident_bytes() {
  return resident_memory_bytes();
}

}  // namespace segue
