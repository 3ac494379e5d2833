#include "tests/simulation/mqtt_device.h"
#include "tests/fakes/output_bytes.h"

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

/// A TCP connection. Bytes in flight can outlive it, and arrive after those of a newer one.
class MqttDevice::Connection final : public tcp::Socket,
                                     public std::enable_shared_from_this<Connection> {
 public:
  using Type = tcp::SocketEvent::Type;

  Connection(World& world, Host& device, SimulatedRouter& router)
      : world_(world), device_(device), router_(router) {}

  void to_router(Type type, std::string text = {}) {
    const Duration delay = world_.one_in(200) ? world_.up_to(1s) : world_.up_to(3ms);
    sent_until_ = std::max(sent_until_, world_.now() + delay);
    world_.at(sent_until_, [this, self = shared_from_this(), type, bytes = std::move(text)] {
      if (is_broken() || std::exchange(has_ended_, has_ended_ || type == Type::kClosed)) return;
      tcp::SocketEvent event{type, id_, bytes};
      if (type == Type::kOpened) event.socket = self;
      event.protocol = "mqtt";
      router_.post(std::move(event));
    });
  }
  bool is_broken() const { return !router_.is_up() || router_.starts() != starts_; }

  void read_until(std::uint64_t) override {}
  std::size_t write(tcp::OutputQueue queue) override {
    const std::string bytes = tcp::bytes_of(std::move(queue));
    to_device(bytes, false);
    return bytes.size();
  }
  void close(bool) override { abort(); }
  void abort() override {
    to_device("", true);
    to_router(Type::kClosed);
  }

  std::string input;
  bool is_closed = false;

 private:
  void to_device(const std::string& bytes, bool closes) {
    written_until_ = std::max(written_until_, world_.now() + world_.up_to(3ms));
    world_.at(written_until_, [this, self = shared_from_this(), bytes, closes] {
      input += bytes;
      is_closed |= closes;
      device_.wake();
    });
  }

  World& world_;
  Host& device_;
  SimulatedRouter& router_;
  const std::uint64_t starts_ = router_.starts();
  const std::uint64_t id_ = router_.next_socket_id();
  TimePoint sent_until_{};
  TimePoint written_until_{};
  bool has_ended_ = false;
};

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
  // The device's packets are short, so their length has one byte.
  while (connection_ && connection_->input.size() >= 2) {
    std::string& input = connection_->input;
    const std::string packet = input.substr(0, 2 + static_cast<std::size_t>(input[1]));
    input.erase(0, packet.size());
    heard_at_ = world_.now();
    if (is_restless() && world_.one_in(packets_per_drop_)) {
      drop();
    } else {
      on_packet(static_cast<std::uint8_t>(packet[0]) >> 4, std::string_view(packet).substr(2));
    }
  }
  // Afterwards the device is patient, so that a stalled connection fails the run.
  const bool gives_up = is_restless() && world_.now() > heard_at_ + 2s;
  if (connection_ && (gives_up || connection_->is_closed || connection_->is_broken())) drop();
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
  connection_ = std::make_shared<Connection>(world_, *this, router);
  connection_->to_router(Connection::Type::kOpened, "127.0.0.1");
  send(kConnect << 4, mqtt_text("MQTT") + '\4' + '\0' + mqtt_number(0) + mqtt_text(id()));
}

void MqttDevice::drop() {
  world_.trace(id(), "drops its connection");
  if (world_.one_in(2)) connection_->to_router(Connection::Type::kClosed);
  connection_.reset();
  is_open_ = false;
  next_action_ = world_.now() + 1ms + world_.up_to(300ms);
}

void MqttDevice::send(int first_byte, std::string_view body) {
  const std::string header{static_cast<char>(first_byte), static_cast<char>(body.size())};
  connection_->to_router(Connection::Type::kData, header + std::string(body));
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
