// Fuzzes the MQTT codec. An accepted PUBLISH must keep its topic and properties when it is stored
// and delivered, and any stored header must yield a valid PUBLISH.
//
// The input is a sequence of packets in both versions, and also a serialized MessageHeader.
#include <algorithm>
#include <tuple>

#include "common/base/check.h"
#include "common/names/mqtt_topics.h"
#include "router/protocols/mqtt/codec/messages.h"
#include "router/protocols/mqtt/codec/packet_writer.h"

namespace {

namespace mqtt = segue::router::mqtt;
using mqtt::PropertyId;

struct ReadablePacketWriter : mqtt::PacketWriter {
  const std::string& bytes() const { return buffer_; }
};

using Properties = std::vector<std::tuple<PropertyId, std::uint32_t, std::string, std::string>>;

/// Returns the properties that must arrive unchanged. Only the user properties have an order.
Properties forwarded(const mqtt::PropertyList& list) {
  Properties properties;
  for (const mqtt::PropertyList::Entry& entry : list.entries) {
    if (entry.id != PropertyId::kTopicAlias && entry.id != PropertyId::kMessageExpiry &&
        entry.id != PropertyId::kWillDelay) {
      properties.emplace_back(entry.id, entry.number, entry.name, entry.text);
    }
  }
  std::stable_sort(properties.begin(), properties.end(), [](const auto& left, const auto& right) {
    return std::get<0>(left) < std::get<0>(right);
  });
  return properties;
}

/// Returns the topic and properties that a client reads from the delivery of a stored message.
std::pair<std::string, Properties> deliver(std::string_view header) {
  mqtt::DeliveryConverter converter("amq.topic");
  const mqtt::Message& message = converter.convert(header);
  mqtt::Connect connect;
  connect.version = mqtt::Version::k5;
  ReadablePacketWriter writer;
  writer.configure(connect);
  writer.publish({message.topic, message.qos, false, false, 1, message.properties,
                  std::string_view("payload")});

  segue::router::InputBuffer input;
  input.add(writer.bytes());
  std::optional<mqtt::Packet> packet;
  SEGUE_CHECK(!mqtt::peek_packet(input, connect.version, SIZE_MAX, packet) && packet);
  mqtt::Publish publish;
  SEGUE_CHECK(!mqtt::parse(*packet, connect.version, publish) && publish.payload == "payload");
  return {std::string(publish.topic), forwarded(publish.properties)};
}

void check_message(const mqtt::Publish& publish) {
  if (publish.topic.empty() || publish.topic.size() > segue::kMaxTopicBytes) return;
  SEGUE_CHECK(segue::filter_matches(publish.topic, publish.topic));
  segue::v1::MessageHeader header;
  mqtt::fill_header(publish, 1'700'000'000'000, header);
  const std::pair expected(std::string(publish.topic), forwarded(publish.properties));
  SEGUE_CHECK(deliver(header.SerializeAsString()) == expected);
  SEGUE_CHECK(deliver(mqtt::retained_header(header, publish.topic, true).SerializeAsString()) ==
              expected);
}

void check_packet(const mqtt::Packet& packet, mqtt::Version version) {
  if (packet.type == mqtt::Type::kConnect) {
    mqtt::Connect connect;
    if (!mqtt::parse(packet, connect) && connect.will) check_message(*connect.will);
  } else if (packet.type == mqtt::Type::kPublish) {
    mqtt::Publish publish;
    if (!mqtt::parse(packet, version, publish)) check_message(publish);
  } else if (packet.type == mqtt::Type::kSubscribe || packet.type == mqtt::Type::kUnsubscribe) {
    mqtt::Subscribe subscribe;
    if (mqtt::parse(packet, version, subscribe)) return;
    for (const mqtt::Subscribe::Entry& entry : subscribe.entries) {
      const std::string filter(segue::without_group(entry.filter));
      std::string topic = filter;
      std::ranges::replace(topic, '+', 'x');
      std::ranges::replace(topic, '#', 'x');
      SEGUE_CHECK(segue::filter_matches(filter, topic));
    }
  } else {
    mqtt::Ack ack;
    (void)mqtt::parse(packet, version, ack);
  }
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* bytes, std::size_t size) {
  const std::string data(reinterpret_cast<const char*>(bytes), size);
  for (const mqtt::Version version : {mqtt::Version::k311, mqtt::Version::k5}) {
    segue::router::InputBuffer input;
    input.add(data);
    for (std::optional<mqtt::Packet> packet;
         !mqtt::peek_packet(input, version, 1 << 16, packet) && packet; packet.reset()) {
      check_packet(*packet, version);
      input.consume(packet->size);
    }
  }
  // A larger header could have more properties than the parser accepts.
  if (size < 1 << 16) deliver(data);
  return 0;
}
