// Fuzzes two MQTT connections, from their CONNECT packets on. The output must be whole packets,
// each PUBLISH must be valid, and no state may remain once the clients have disconnected.
//
// The input is a sequence of steps: u8 control, u8 size, bytes. Unless `control` has kRaw, the
// bytes are a packet without its Remaining Length. The client "c" has a kept session.
#include "common/names/mqtt_names.h"
#include "router/protocols/mqtt/protocol.h"
#include "router/wire/big_endian.h"
#include "tests/fakes/output_bytes.h"
#include "tests/fuzz/fuzzed_router.h"

namespace {

using segue::tcp::SocketEvent;
namespace mqtt = segue::router::mqtt;
namespace v1 = segue::v1;

enum Control : std::uint8_t {
  kSecondClient = 1,
  kReconnect = 2,  // before the step
  kRaw = 4,
  kWait = 128,  // lets the node reply and time pass afterwards
};

class CheckedMqttSocket final : public segue::tcp::Socket {
 public:
  void read_until(std::uint64_t) override {}
  std::size_t write(segue::tcp::OutputQueue queue) override {
    const std::string bytes = segue::tcp::bytes_of(std::move(queue));
    unreported += bytes.size();
    segue::router::InputBuffer output;
    output.add(bytes);
    while (!output.unread().empty()) {
      std::optional<mqtt::Packet> packet;
      SEGUE_CHECK(!mqtt::peek_packet(output, mqtt::Version::k5, SIZE_MAX, packet) && packet);
      SEGUE_CHECK((packet->type == mqtt::Type::kConnAck) != std::exchange(answered_, true));
      // In MQTT 5, this takes the properties for part of the payload. A topic alias has no topic.
      mqtt::Publish publish;
      if (packet->type == mqtt::Type::kPublish &&
          mqtt::parse(*packet, mqtt::Version::k311, publish))
        SEGUE_CHECK(packet->body.starts_with(std::string(2, '\0')));
      output.consume(packet->size);
    }
    return 0;
  }
  std::size_t memory_bytes() const override { return unreported; }
  void close(bool) override {}
  void abort() override {}

  std::size_t unreported = 0;

 private:
  bool answered_ = false;
};

/// Returns what earlier clients would have left, so that a short input can resume a session.
v1::CatalogEntry mqtt_queues() {
  v1::CatalogEntry entry;
  std::uint64_t id = 10;
  const auto add_queue = [&](const std::string& name) -> auto& {
    v1::QueueDefinition& queue = *entry.add_changes()->mutable_queue_created();
    queue.set_id(++id);
    queue.set_vhost("/");
    queue.set_name(name);
    queue.set_durable(true);
    return *queue.mutable_arguments();
  };
  const auto add_binding = [&](const std::string& queue, const std::string& key) -> auto& {
    v1::BindingDefinition& binding = *entry.add_changes()->mutable_binding_created();
    binding.set_number(++id);
    binding.set_vhost("/");
    binding.set_exchange("amq.topic");
    binding.set_queue(queue);
    binding.set_routing_key(key);
    return *binding.mutable_arguments();
  };
  for (const char* name : {segue::kMqttRetainedQueue, segue::kMqttRecordQueue})
    add_queue(name)["x-last-value"].set_bool_value(true);
  const std::string session = segue::session_queue_name("c");
  add_queue(session)["x-expires"].set_int_value(86'400'000);
  add_binding(session, "#") = mqtt::binding_arguments("#", {.qos = 2});
  add_queue("mqtt-share-g/a");
  add_binding("mqtt-share-g/a", "a")[segue::kMqttFilterArgument].set_string_value("a");
  return entry;
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* bytes, std::size_t size) {
  segue::fuzz::FuzzedRouter fuzzed;
  fuzzed.router.add_protocol<mqtt::Protocol>("mqtt");
  fuzzed.node.change_catalog(mqtt_queues());
  fuzzed.node.send_replies(fuzzed.router);
  const auto send = [&](SocketEvent event) { fuzzed.router.on_socket_event(event); };
  struct Peer {
    std::uint64_t id = 0;
    std::shared_ptr<CheckedMqttSocket> socket;
  } peers[2];
  std::uint64_t last_id = 0;

  for (segue::router::Reader input({reinterpret_cast<const char*>(bytes), size});
       !input.at_end();) {
    const std::uint64_t control = input.number(1);
    Peer& peer = peers[control & kSecondClient];
    if (peer.id == 0 || (control & kReconnect) != 0) {
      if (peer.id != 0) send({SocketEvent::Type::kClosed, peer.id});
      peer = {++last_id, std::make_shared<CheckedMqttSocket>()};
      send({.type = SocketEvent::Type::kOpened,
            .id = peer.id,
            .text = "127.0.0.1",
            .socket = peer.socket,
            .protocol = "mqtt"});
    }
    std::string data(input.short_string());
    if ((control & kRaw) == 0 && !data.empty()) {
      std::string length;
      mqtt::append_variable_integer(length, data.size() - 1);
      data.insert(1, length);
    }
    if (!data.empty()) send({SocketEvent::Type::kData, peer.id, data});
    if ((control & kWait) == 0) continue;
    // Resuming a session takes several requests, one after the other. A tick is the most expensive
    // part of an input, so stop once the node has nothing to answer.
    for (int round = 0; round < 6 && (round == 0 || fuzzed.node.has_replies()); ++round) {
      fuzzed.router.end_iteration();
      send({SocketEvent::Type::kWritten, peer.id, {}, std::exchange(peer.socket->unreported, 0)});
      fuzzed.advance(std::chrono::milliseconds(20));
    }
  }

  for (const Peer& peer : peers) {
    if (peer.id != 0) send({SocketEvent::Type::kClosed, peer.id});
  }
  // Each unanswered request must time out before the connection reads its next packet, and a will
  // can be delayed for a day.
  for (std::size_t round = 0; round <= size && fuzzed.router.socket_count() > 0; ++round)
    fuzzed.advance(std::chrono::hours(24));
  for (int round = 0; round < 8; ++round) fuzzed.advance(std::chrono::hours(24));
  fuzzed.finish();
  SEGUE_CHECK(fuzzed.router.socket_count() == 0);
  return 0;
}
