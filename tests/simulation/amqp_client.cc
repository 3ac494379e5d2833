#include "tests/simulation/amqp_client.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "router/wire/big_endian.h"

namespace segue::simulation {

namespace {

constexpr std::size_t kAmqpFrameMax = 128 << 10;
constexpr std::chrono::seconds kAmqpHeartbeat{2};

}  // namespace

AmqpClient::AmqpClient(World& world, SimulatedRouter& target, std::string name, std::string vhost,
                       std::uint64_t bytes_per_second)
    : Host(world, std::move(name)),
      vhost_(std::move(vhost)),
      connection_(TcpConnection::open(world, *this, target,
                                      {.protocol = "amqp", .bytes_per_second = bytes_per_second})) {
  wake();
}

void AmqpClient::call(MethodId method, Arguments arguments) {
  awaits_reply_ = true;
  send(method, arguments);
  wake();
}

void AmqpClient::kill() {
  if (has_ended()) return;
  connection_->close();
  vanish();
}

void AmqpClient::vanish() {
  if (std::exchange(state_, State::kEnded) == State::kEnded) return;
  world_.trace(id(), "ends");
  connection_->drop_unsent();
  on_ended();
}

Duration AmqpClient::iterate() {
  // Once the router has closed, even a client that has stalled reads on, to learn the reason.
  while (!has_ended() && (is_reading() || connection_->is_closed())) {
    if (read_frame()) continue;
    const std::string arrived = connection_->receive();
    if (arrived.empty()) break;
    input_.erase(0, std::exchange(handled_bytes_, 0)).append(arrived);
  }
  if (!has_ended() && connection_->is_closed()) on_closed_by_router("the socket was closed");
  if (has_ended()) return 1h;

  const Duration idle = is_open() ? act() : 1h;
  if (world_.now() >= heartbeat_at_) {
    heartbeat_at_ = world_.now() + kAmqpHeartbeat / 2;
    if (is_open() && !is_backed_up()) send_frame(FrameType::kHeartbeat, 0, "");
  }
  connection_->send(std::exchange(output_, {}));
  return std::min(idle, heartbeat_at_ - world_.now());
}

bool AmqpClient::read_frame() {
  router::Reader frame(std::string_view(input_).substr(handled_bytes_));
  const auto type = static_cast<FrameType>(frame.number(1));
  frame.number(2);  // the channel
  const std::string_view payload = frame.long_string();
  frame.number(1);  // the end marker
  if (!frame.ok()) return false;
  handled_bytes_ += router::amqp::kFrameOverhead + payload.size();

  if (type == FrameType::kMethod) {
    const Result<Method> method = Method::parse(payload);
    SEGUE_CHECK(method.status().is_ok());
    handle_method(*method);
  } else if (type == FrameType::kHeader) {
    body_bytes_ = router::Reader(payload.substr(4)).number(8);
    body_.reserve(body_bytes_);
  } else if (type == FrameType::kBody && body_.append(payload).size() >= body_bytes_) {
    on_body(body_);
    body_.clear();
  }
  return true;
}

void AmqpClient::handle_method(const Method& method) {
  using enum router::amqp::MethodId;
  switch (method.id()) {
    case kConnectionStart:
      return send(kConnectionStartOk,
                  {"", "PLAIN", std::string_view("\0guest\0guest", 12), "en_US"});
    case kConnectionTune:
      send(kConnectionTuneOk, {1, kAmqpFrameMax, kAmqpHeartbeat.count()});
      return send(kConnectionOpen, {vhost_, "", false});
    case kConnectionOpenOk:
      return send(kChannelOpen, {""});
    case kChannelOpenOk:
      state_ = State::kOpen;
      return on_open();
    case kConnectionClose:
    case kChannelClose:
      return on_closed_by_router(method.bytes("reply-text"));
    case kQueueDeclareOk:
    case kQueuePurgeOk:
      awaits_reply_ = false;
      message_count_ = method.number("message-count");
      return;
    default:
      return on_method(method);
  }
}

void AmqpClient::on_closed_by_router(std::string_view reason) {
  world_.trace(id(), fmt::format("was closed: {}", reason));
  if (!may_be_closed()) world_.fail(fmt::format("closed without cause: {}: {}", id(), reason));
  kill();
}

void AmqpClient::send(MethodId method, Arguments arguments) {
  std::string payload;
  router::amqp::append_method(payload, method, arguments);
  const bool is_for_connection = class_of(method) == router::amqp::kConnectionClass;
  send_frame(FrameType::kMethod, is_for_connection ? 0 : 1, payload);
}

void AmqpClient::send_content(std::string_view body, bool is_persistent) {
  std::string header;
  router::append_number(header, router::amqp::kBasicClass, 2);
  router::append_number(header, 0, 2);  // the weight
  router::append_number(header, body.size(), 8);
  router::append_number(header, 0x1000, 2);  // only the delivery mode follows
  router::append_number(header, is_persistent ? 2 : 1, 1);
  send_frame(FrameType::kHeader, 1, header);
  constexpr std::size_t kPartBytes = kAmqpFrameMax - router::amqp::kFrameOverhead;
  for (std::size_t start = 0; start < body.size(); start += kPartBytes)
    send_frame(FrameType::kBody, 1, body.substr(start, kPartBytes));
}

void AmqpClient::send_frame(FrameType type, std::uint16_t channel, std::string_view payload) {
  router::append_number(output_, static_cast<std::uint8_t>(type), 1);
  router::append_number(output_, channel, 2);
  router::append_number(output_, payload.size(), 4);
  output_.append(payload).push_back('\xCE');
  if (output_.size() >= kAmqpFrameMax / 2) connection_->send(std::exchange(output_, {}));
}

}  // namespace segue::simulation
