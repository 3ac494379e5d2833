#include "common/zmq/zap_handler.h"

#include <fmt/format.h>
#include <zmq.h>

#include <algorithm>

#include "common/base/check.h"
#include "common/sockets/borrowed_socket.h"
#include "common/text/ip_address.h"

namespace segue {
namespace {

// Positions of the frames in a request.
constexpr std::size_t kZapRoute = 0;
constexpr std::size_t kZapRequestId = 3;
constexpr std::size_t kZapAddress = 5;
constexpr std::size_t kZapMechanism = 7;
constexpr std::size_t kZapPublicKey = 8;

// Both the peer and the ZAP reply can set the routing id, and ZeroMQ keeps the id that it reads
// last. Delaying the reply lets ZeroMQ read the peer's id first.
constexpr Duration kZapReplyDelay = std::chrono::milliseconds(2);
constexpr std::string_view kAssignedIdPrefix = "\x01zap";

/// Returns the peer's public key as Z85 text, or an empty string if the peer does not encrypt.
std::string zap_public_key(const std::vector<std::string>& frames) {
  if (frames[kZapMechanism] != "CURVE") return {};
  const std::string& key = frames.at(kZapPublicKey);
  std::string text(key.size() * 5 / 4, '\0');
  zmq_z85_encode(text.data(), reinterpret_cast<const std::uint8_t*>(key.data()), key.size());
  return text;
}

}  // namespace

TimePoint& HandshakeThrottle::full_at(std::string_view address) {
  return full_at_[std::hash<std::string>()(host_network(std::string(address))) % full_at_.size()];
}

bool HandshakeThrottle::take(std::string_view address, TimePoint now) {
  TimePoint& full = full_at(address);
  const TimePoint later = std::max(full, now) + kRefillInterval;
  if (later > now + kBurst * kRefillInterval) return false;
  full = later;
  return true;
}

ZapHandler::ZapHandler(ZmqContext& context, Poller& poller, Logger& log)
    : poller_(poller), log_(log), socket_(context, ZmqSocket::Kind::kRouter, {}) {
  SEGUE_CHECK(socket_.bind("inproc://zeromq.zap.01").is_ok());
  poller_.add(socket_);
}

ZapHandler::~ZapHandler() {
  poller_.remove(socket_);
}

void ZapHandler::read_requests(TimePoint now) {
  for (auto frames = socket_.receive_frames(); !frames.empty(); frames = socket_.receive_frames()) {
    SEGUE_CHECK(frames.size() > kZapMechanism);
    requests_.push_back({now + kZapReplyDelay, std::move(frames)});
  }
}

void ZapHandler::answer_requests(TimePoint now, std::uint64_t user_id) {
  for (; !requests_.empty(); requests_.pop_front()) {
    const Request& request = requests_.front();
    if (now < request.due) return poller_.wake_within(request.due - now);
    const std::string reason = refusal(request, now);
    if (!reason.empty()) {
      log_.warn("handshake_refused",
                {{"address", unmapped_address(request.frames[kZapAddress])}, {"reason", reason}});
    }
    socket_.send_frames({request.frames[kZapRoute], "", "1.0", request.frames[kZapRequestId],
                         reason.empty() ? "200" : "400", "",
                         fmt::format("{} {}", user_id, zap_public_key(request.frames)),
                         routing_id_metadata()});
  }
}

std::string ZapHandler::refusal(const Request& request, TimePoint now) {
  const std::string address = unmapped_address(request.frames[kZapAddress]);
  // Without an address, ZeroMQ does not record the descriptor, and the peer could forge it.
  if (address.empty()) return "the peer has already disconnected";
  if (request.frames[kZapMechanism] != "CURVE") {
    // An unencrypted peer can keep its own routing id by sending it late. The throttle slows down
    // the search for an id that collides with one of ZeroMQ's automatic ids.
    const bool unix_socket = address.starts_with("localhost");
    if (unix_socket || throttle_.take(address, now)) return {};
    return "too many connections from this address ended without a login";
  }
  const std::string key = zap_public_key(request.frames);
  if (admits(key)) return {};
  return fmt::format("the public key {} is not in the configured key files", key);
}

std::string ZapHandler::routing_id_metadata() {
  // 28 bytes, which ZeroMQ stores without a heap allocation.
  const std::string id = fmt::format("{}{:016x}{:08x}", kAssignedIdPrefix, random_.next_u64(),
                                     random_.next_u64() >> 32);
  // The format is a one-byte name length, the name, a four-byte value length and the value.
  return std::string("\x08Identity\0\0\0", 12) + static_cast<char>(id.size()) + id;
}

bool ZapHandler::is_assigned(std::string_view routing_id) {
  return routing_id.starts_with(kAssignedIdPrefix);
}

}  // namespace segue
