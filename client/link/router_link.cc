#include "client/link/router_link.h"

#include <algorithm>
#include <random>
#include <utility>

namespace segue::client {

namespace {

// How long a closing socket may take to flush a final Close frame.
constexpr std::chrono::milliseconds kLinger{200};
constexpr int kHighWaterMarkFrames = 1'000'000;

ZmqSocket::Options socket_options(std::size_t max_frame_bytes, const CurveKeys& curve) {
  ZmqSocket::Options options;
  options.curve = curve;
  options.detect_other_protocols = true;
  options.max_frame_bytes = static_cast<std::int64_t>(max_frame_bytes);
  // Flow control already bounds the frames in flight. Set ZeroMQ's queue limit very high, so that a
  // briefly stalled router does not cause a disconnect.
  options.high_water_mark = kHighWaterMarkFrames;
  return options;
}

}  // namespace

NameLookup::Resolver shuffling_resolver(NameLookup::Resolver resolver, std::uint64_t seed) {
  return [resolve = std::move(resolver), seed](const std::string& host) {
    segue::Result<std::vector<std::string>> addresses = resolve(host);
    if (addresses.is_ok()) {
      std::ranges::sort(*addresses);  // DNS may rotate its answers
      std::ranges::shuffle(*addresses, std::mt19937_64(seed));
    }
    return addresses;
  };
}

RouterLink::RouterLink(ZmqContext& context, Poller& poller, std::size_t max_frame_bytes,
                       ClientKeys keys, NameLookup::Resolver resolver)
    : max_frame_bytes_(max_frame_bytes),
      keys_(std::move(keys)),
      resolver_(std::move(resolver)),
      context_(context),
      poller_(poller),
      connection_(std::in_place, context_, poller_, socket_options(max_frame_bytes_, keys_.curve),
                  resolver_) {}

RouterLink::~RouterLink() {
  disconnect();
}

segue::Status RouterLink::connect(const std::string& endpoint) {
  disconnect();
  // A key file can be unreadable while it is being replaced. The previous keys then stay in use.
  if (const auto changed = keys_.reload(); changed.is_ok() && *changed) {
    connection_.emplace(context_, poller_, socket_options(max_frame_bytes_, keys_.curve),
                        resolver_);
  }
  return connection_->open(endpoint);
}

void RouterLink::disconnect() {
  // Discard unsent frames if the connection has failed. Otherwise ZeroMQ would keep connecting in
  // the background and could deliver the Hello of an abandoned session.
  connection_->close(broken().empty() ? kLinger : std::chrono::milliseconds(0));
}

bool RouterLink::send(std::string header, const std::vector<SharedBytes>& bodies,
                      bool with_bodies) {
  return connection_->send(std::move(header), bodies, with_bodies);
}

bool RouterLink::receive(WireMessage& message) {
  return connection_->receive(message);
}

std::string_view RouterLink::broken() {
  switch (connection_->failure()) {
    case ZmqSocket::Failure::kRefused:
      broken_ = connection_->local_error();
      return broken_.empty() ? std::string_view("nothing is listening") : broken_;
    case ZmqSocket::Failure::kHandshake:
      return "the handshake failed; a key may be wrong, only one side encrypts, or the port is "
             "for TLS or MQTT";
    case ZmqSocket::Failure::kOtherProtocol:
      return "this port is for AMQP or another protocol; use the router's ZeroMQ port, which is "
             "5680 by default";
    case ZmqSocket::Failure::kLost:
      return "the connection ended";
    case ZmqSocket::Failure::kNone:
      break;
  }
  return {};
}

ErrorReason RouterLink::broken_reason() {
  switch (connection_->failure()) {
    case ZmqSocket::Failure::kHandshake:
      return ErrorReason::kHandshakeFailed;
    case ZmqSocket::Failure::kOtherProtocol:
      return ErrorReason::kOtherProtocol;
    default:
      return ErrorReason::kOther;
  }
}

}  // namespace segue::client
