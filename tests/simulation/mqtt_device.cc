#include "tests/simulation/mqtt_device.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

namespace segue::simulation {

namespace {

enum MqttType {
  kConnect = 1,
  kConnack,
  kPublish,
  kPubrec = 5,
  kPubrel,
  kPubcomp,
  kSubscribe,
  kSuback
};

std::string mqtt_number(std::size_t number) {
  return {static_cast<char>(number >> 8), static_cast<char>(number)};
}
std::string mqtt_text(const std::string& text) {
  return mqtt_number(text.size()) + text;
}
std::uint16_t read_mqtt_number(std::string_view bytes) {
  return static_cast<std::uint16_t>(static_cast<std::uint8_t>(bytes.at(0)) << 8 |
                                    static_cast<std::uint8_t>(bytes.at(1)));
}

}  // namespace

MqttDevice::MqttDevice(World& world, Cluster& cluster, std::string name)
    : Host(world, std::move(name)), cluster_(cluster) {
  wake();
}

bool MqttDevice::has_all_of(const MqttDevice& sender) const {
  const auto found = received_.find(sender.id());
  return !is_restless() && exchanges_.empty() && unreleased_.empty() &&
         (found == received_.end() ? 0 : found->second) == sender.published_;
}

Duration MqttDevice::iterate() {
  if (connection_) input_ += connection_->receive();
  while (input_.size() >= 2) {
    // The device receives only packets below 128 bytes, whose Remaining Length takes one byte.
    const std::size_t size = 2 + static_cast<std::size_t>(input_[1]);
    if (input_.size() < size) break;
    const std::string packet = input_.substr(0, size);
    input_.erase(0, size);
    heard_at_ = world_.now();
    if (is_restless() && world_.one_in(packets_per_drop_)) {
      drop();
    } else {
      on_packet(static_cast<std::uint8_t>(packet[0]) >> 4, std::string_view(packet).substr(2));
    }
  }
  // Afterwards the device is patient, so that a stalled connection fails the run.
  const bool gives_up = is_restless() && world_.now() > heard_at_ + 2s;
  if (connection_ && (gives_up || connection_->is_closed())) drop();
  if (world_.now() < next_action_) return next_action_ - world_.now();
  if (!connection_) connect();
  while (is_open_ && is_restless() && exchanges_.size() < window_) {
    std::uint16_t unused = 1;
    while (std::ranges::count(exchanges_, unused, &Exchange::packet_id) > 0) ++unused;
    send(exchanges_.emplace_back(Exchange{unused, published_++}), false);
    next_action_ = world_.now() + world_.up_to(400ms);
    if (world_.one_in(3)) break;
  }
  return 50ms;
}

void MqttDevice::connect() {
  SimulatedRouter& router = world_.pick(cluster_.routers());
  world_.trace(id(), "connects to " + router.id());
  heard_at_ = world_.now();
  connection_ =
      TcpConnection::open(world_, *this, router, {.protocol = "mqtt", .has_delay_spikes = true});
  send(kConnect << 4, mqtt_text("MQTT") + '\4' + '\0' + mqtt_number(0) + mqtt_text(id()));
}

void MqttDevice::drop() {
  world_.trace(id(), "drops its connection");
  if (world_.one_in(2)) connection_->close();
  connection_.reset();
  input_.clear();
  is_open_ = false;
  next_action_ = world_.now() + 1ms + world_.up_to(300ms);
}

void MqttDevice::send(int first_byte, std::string_view body) {
  const std::string header{static_cast<char>(first_byte), static_cast<char>(body.size())};
  connection_->send(header + std::string(body));
}

void MqttDevice::send(const Exchange& exchange, bool is_repeat) {
  world_.trace(id(),
               fmt::format("sends {} id={} of '{} {}'", exchange.is_released ? "PUBREL" : "PUBLISH",
                           exchange.packet_id, id(), exchange.number));
  const std::string packet_id = mqtt_number(exchange.packet_id);
  if (exchange.is_released) return send(kPubrel << 4 | 2, packet_id);
  send(kPublish << 4 | (is_repeat ? 8 : 0) | 4,
       fmt::format("{}{}{} {}", mqtt_text("t/" + id()), packet_id, id(), exchange.number));
}

void MqttDevice::on_packet(int type, std::string_view body) {
  if (type == kConnack) return on_connack(body);
  if (type == kPublish) return on_publish(body);
  const std::uint16_t packet_id = read_mqtt_number(body);
  world_.trace(id(), fmt::format("receives type={} id={}", type, packet_id));
  if (type == kSuback) {
    is_subscribed_ = body.at(2) == 2;
    if (!is_subscribed_) drop();
    return;
  }
  if (type == kPubrel) {
    const auto released = unreleased_.extract(packet_id);
    if (released && delivers_at_release_) deliver(released.mapped());
    return send(kPubcomp << 4, mqtt_number(packet_id));
  }
  const auto exchange = std::ranges::find(exchanges_, packet_id, &Exchange::packet_id);
  if (exchange == exchanges_.end() || type != (exchange->is_released ? kPubcomp : kPubrec))
    return world_.fail(
        fmt::format("unexpected packet: {} got type {} for id {}", id(), type, packet_id));
  if (std::exchange(exchange->is_released, true)) {
    exchanges_.erase(exchange);
  } else {
    send(*exchange, false);
  }
}

void MqttDevice::on_connack(std::string_view body) {
  world_.trace(id(), fmt::format("receives CONNACK {}", int{body.at(1)}));
  if (body.at(1) != 0) return drop();
  if (has_session_ && body.at(0) == 0) world_.fail("session lost: of " + id());
  is_open_ = has_session_ = true;
  if (!is_subscribed_) send(kSubscribe << 4 | 2, mqtt_number(100) + mqtt_text("t/+") + '\2');
  for (const Exchange& exchange : exchanges_) send(exchange, true);
}

void MqttDevice::on_publish(std::string_view body) {
  body.remove_prefix(std::size_t{2} + read_mqtt_number(body));
  const std::uint16_t packet_id = read_mqtt_number(body);
  const std::string payload(body.substr(2));
  world_.trace(id(), fmt::format("receives PUBLISH id={} of '{}'", packet_id, payload));
  if (unreleased_.emplace(packet_id, payload).second && !delivers_at_release_) deliver(payload);
  send(kPubrec << 4, mqtt_number(packet_id));
}

void MqttDevice::deliver(const std::string& payload) {
  const std::string sender = payload.substr(0, payload.find(' '));
  const auto number = received_[sender]++;
  const std::string expected = fmt::format("{} {}", sender, number);
  if (payload == expected) return;
  const bool is_repeat = std::stoull(payload.substr(sender.size())) < number;
  world_.fail(fmt::format("{}: {} got '{}' instead of '{}'", is_repeat ? "repeated" : "skipped",
                          id(), payload, expected));
}

}  // namespace segue::simulation
