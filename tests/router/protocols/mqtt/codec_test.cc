// The cases of the MQTT codec that a client cannot easily cause. See also
// tests/operations/protocols/test_mqtt_packets.py.
#include <gtest/gtest.h>

#include "router/protocols/mqtt/codec/messages.h"
#include "router/protocols/mqtt/codec/packet_writer.h"

namespace segue::router::mqtt {
namespace {

using namespace std::string_literals;

struct MqttOutput : PacketWriter {
  explicit MqttOutput(Version version, std::uint32_t max_packet_bytes = 0) {
    Connect connect;
    connect.version = version;
    connect.properties.entries.push_back({PropertyId::kMaximumPacketSize, max_packet_bytes});
    configure(connect);
  }
  std::string take() { return std::exchange(buffer_, {}); }
};

TEST(MqttPacketWriter, ReplacesReasonCodesThatAPacketDoesNotHave) {
  MqttOutput output(Version::k5);
  output.ack_filters(Type::kSubAck, 1, "\x01\x88\x97", "");
  EXPECT_EQ(output.take(), "\x90\x06\x00\x01\x00\x01\x80\x97"s);
  output.ack_filters(Type::kUnsubAck, 1, "\x11\x88\x97", "");
  EXPECT_EQ(output.take(), "\xB0\x06\x00\x01\x00\x11\x80\x80"s);
}

TEST(MqttPacketWriter, SendsNoReasonsToVersion311) {
  MqttOutput output(Version::k311);
  output.disconnect({Reason::kSessionTakenOver, "text"});
  output.refuse({Reason::kMalformedPacket, "text"});
  EXPECT_EQ(output.take(), "");
  output.refuse({Reason::kNotAuthorized, "text"});
  EXPECT_EQ(output.take(), "\x20\x02\x00\x05"s);
  output.ack_filters(Type::kSubAck, 1, "\x02\x87", "text");
  EXPECT_EQ(output.take(), "\x90\x04\x00\x01\x02\x80"s);
}

TEST(MqttPacketWriter, OmitsAReasonStringThatIsNotUtf8) {
  MqttOutput output(Version::k5);
  output.disconnect({Reason::kAdministrativeAction, "cut in the middle of \xE2\x82"});
  EXPECT_EQ(output.take(), "\xE0\x01\x98"s);
}

TEST(MqttPacketWriter, KnowsTheExactSizeWhereTheLengthGrows) {
  for (const std::size_t boundary : {1u << 7, 1u << 14, 1u << 21}) {
    for (std::size_t size = boundary - 8; size < boundary; ++size) {
      const std::string payload(size, 'x');
      const PacketWriter::Delivery delivery{"a", 1, false, false, 1, "", payload};
      MqttOutput output(Version::k5);
      output.publish(delivery);
      const auto written = static_cast<std::uint32_t>(output.take().size());
      EXPECT_TRUE(MqttOutput(Version::k5, written).fits(delivery)) << size;
      EXPECT_FALSE(MqttOutput(Version::k5, written - 1).fits(delivery)) << size;
    }
  }
}

TEST(MqttDeliveryConverter, IgnoresForgedProperties) {
  v1::MessageHeader header;
  header.set_routing_key("public.a");
  v1::MqttProperties& forged = *header.mutable_properties()->mutable_mqtt();
  forged.set_topic("secret/a");
  forged.set_qos(3);
  forged.set_response_topic("a/#");
  forged.set_content_type("a\0b"s);
  forged.set_correlation_data(std::string(1 << 16, 'x'));
  forged.add_user_properties()->set_name(std::string(1 << 16, 'x'));
  DeliveryConverter converter("amq.topic");
  const Message& message = converter.convert(header.SerializeAsString());
  EXPECT_EQ(message.topic, "public/a");
  EXPECT_EQ(message.qos, 2);
  EXPECT_EQ(message.properties, "");
}

}  // namespace
}  // namespace segue::router::mqtt
