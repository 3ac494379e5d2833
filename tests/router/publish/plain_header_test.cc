#include "router/publish/plain_header.h"

#include <gtest/gtest.h>

#include <functional>
#include <string>

#include "common/proto_helpers/protobuf_setup.h"
#include "router/publish/property_checks.h"
#include "segue/v1/types.pb.h"

namespace segue::router {
namespace {

v1::MessageHeader everyday_header() {
  v1::MessageHeader header;
  header.set_exchange("events");
  header.set_routing_key("order.créé");
  header.set_mandatory(true);
  v1::Properties& properties = *header.mutable_properties();
  properties.set_message_id("6f1c2a90");
  properties.set_reply_to("answers");
  properties.set_expiration("6000");
  properties.set_timestamp_ms(1'800'000'000'000);
  (*properties.mutable_headers())["x-trace"].set_string_value("abc");
  (*properties.mutable_headers())["attempt"].set_int_value(-3);
  (*properties.mutable_headers())["score"].set_double_value(0.5);
  v1::MqttProperties& mqtt = *properties.mutable_mqtt();
  mqtt.set_qos(1);
  mqtt.set_retain(true);
  mqtt.set_client_id("sensor");
  mqtt.set_expires_ms(1'800'000'006'000);
  mqtt.set_correlation_data("\xff");
  mqtt.add_user_properties()->set_name("unit");
  return header;
}

TEST(PlainHeader, ReturnsTheRoutingFields) {
  const std::string bytes = everyday_header().SerializeAsString();
  EXPECT_EQ(scan_plain_header(bytes), (RoutingFields{"events", "order.créé", true}));
  EXPECT_EQ(scan_plain_header(""), RoutingFields());
}

TEST(PlainHeader, ExcludesEveryPropertyThatTheRouterChecks) {
  const auto is_plain_with = [](const std::function<void(v1::Properties&)>& change) {
    v1::MessageHeader header = everyday_header();
    change(*header.mutable_properties());
    return scan_plain_header(header.SerializeAsString()).has_value();
  };
  EXPECT_FALSE(is_plain_with([](auto& to) { to.set_user_id("admin"); }));
  EXPECT_FALSE(is_plain_with([](auto& to) { to.set_reply_to("amq.reply-to"); }));
  EXPECT_FALSE(is_plain_with([](auto& to) { to.set_expiration("soon"); }));
  EXPECT_FALSE(is_plain_with([](auto& to) { to.set_delay_ms(-1); }));
  EXPECT_FALSE(is_plain_with([](auto& to) { to.mutable_mqtt()->set_topic("v/1.2"); }));
  EXPECT_FALSE(is_plain_with([](auto& to) { to.set_deliver_at_ms(-1); }));
  EXPECT_FALSE(is_plain_with([](auto& to) { (*to.mutable_headers())["t"].mutable_table_value(); }));
  for (const char* name : {"x-death", "x-first-death-queue", "x-last-death-queue"}) {
    EXPECT_FALSE(is_plain_with([&](auto& to) { (*to.mutable_headers())[name].set_int_value(1); }))
        << name;
  }
}

// A header that skips the parser must not break the consumers that do parse it.
TEST(PlainHeader, AgreesWithProtobufOnEveryChangedOrInsertedByte) {
  silence_protobuf();
  const std::string original = everyday_header().SerializeAsString();
  for (std::size_t at = 0; at < original.size(); ++at) {
    for (int change = 0; change < 512; ++change) {
      std::string bytes = original;
      bytes.replace(at, change / 256, 1, static_cast<char>(change));
      const auto plain = scan_plain_header(bytes);
      if (!plain) continue;
      v1::MessageHeader parsed;
      ASSERT_TRUE(parsed.ParseFromString(bytes)) << "change " << change << " at " << at;
      ASSERT_EQ(plain,
                (RoutingFields{parsed.exchange(), parsed.routing_key(), parsed.mandatory()}));
      ASSERT_FALSE(bad_property(parsed.properties()).has_value());
    }
  }
}

TEST(PlainHeader, ExcludesPaddedTagsAndLengths) {
  EXPECT_FALSE(scan_plain_header(std::string("\x8a\x80\x80\x80\x80\x00\x00", 7)));
  EXPECT_FALSE(scan_plain_header(std::string("\x0a\x80\x80\x80\x80\x80\x00", 7)));
}

}  // namespace
}  // namespace segue::router
