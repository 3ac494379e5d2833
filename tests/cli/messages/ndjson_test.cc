#include "cli/messages/ndjson.h"

#include <gtest/gtest.h>

#include <cmath>

#include "cli/messages/field_values.h"
#include "segue/v1/types.pb.h"

namespace segue::cli {
namespace {

std::string line_error(std::string_view line) {
  const Result<client::Message> message = parse_message(line, {});
  EXPECT_FALSE(message.is_ok()) << line;
  return message.is_ok() ? "" : message.status().message();
}

TEST(Ndjson, ReadsAMessage) {
  client::MessageHeader defaults;
  defaults.exchange = "ex";
  defaults.routing_key = "default";
  const Result<client::Message> message = parse_message(
      R"({"payload": "text", "routing_key": "a.b", "mandatory": true,
          "properties": {"content_type": "text/plain", "priority": 3, "expiration_ms": 60000,
                         "timestamp_ms": 1700000000000, "headers": {"n": 1, "x": [1.5, null]}}})",
      defaults);
  ASSERT_TRUE(message.is_ok()) << message.status().message();
  EXPECT_EQ(message->body, "text");
  EXPECT_EQ(message->header.exchange, "ex");
  EXPECT_EQ(message->header.routing_key, "a.b");
  EXPECT_TRUE(message->header.mandatory);
  EXPECT_EQ(message->header.properties.content_type, "text/plain");
  EXPECT_EQ(message->header.properties.priority, 3u);
  EXPECT_EQ(message->header.properties.expiration, std::chrono::milliseconds(60'000));
  EXPECT_EQ(message->header.properties.headers.at("n"), client::Value(1));
}

TEST(Ndjson, RoundTripsAMessage) {
  client::Properties properties;
  properties.message_id = "m1";
  properties.delivery_mode = 2;
  properties.timestamp = client::Timestamp(std::chrono::milliseconds(-5));
  properties.group_id = "customer 7";
  properties.headers = {{"bytes", client::Bytes{std::string("\0\xFF", 2)}},
                        {"time", client::Timestamp(std::chrono::milliseconds(7))},
                        {"table", client::Table{{"deep", client::Array{1, "two", 3.5, true}}}},
                        {"void", client::Value()}};
  const std::string body("\0binary\xFF\n", 9);
  const std::string line = message_line("q", {"ex", "key", body, true, 4}, properties);
  EXPECT_EQ(line.find('\n'), line.size() - 1);
  const Result<client::Message> message = parse_message(line, {});
  ASSERT_TRUE(message.is_ok()) << message.status().message();
  EXPECT_EQ(message->body, body);
  EXPECT_EQ(message->header.exchange, "ex");
  EXPECT_EQ(message->header.routing_key, "key");
  EXPECT_EQ(message->header.properties, properties);
}

TEST(Ndjson, OmitsDelayOfDeliveredMessage) {
  client::Properties properties;
  properties.delay = std::chrono::milliseconds(1500);
  properties.deliver_at = client::Timestamp(std::chrono::milliseconds(1'700'000'000'000));
  properties.group_id = "customer 7";
  const auto delivered = parse_message(message_line("q", {"", "q", "b", false, 0}, properties), {});
  ASSERT_TRUE(delivered.is_ok()) << delivered.status().message();
  EXPECT_EQ(delivered->header.properties.delay.count(), 0);
  EXPECT_FALSE(delivered->header.properties.deliver_at);
  EXPECT_EQ(delivered->header.properties.group_id, "customer 7");
  // A browsed message keeps its delay.
  const auto browsed = parse_message(browsed_line("q", {1, "", "q", "b", 1, 2000}, properties), {});
  ASSERT_TRUE(browsed.is_ok()) << browsed.status().message();
  EXPECT_EQ(browsed->header.properties, properties);
}

TEST(Ndjson, WritesTextBodiesAsText) {
  EXPECT_EQ(
      message_line("q", {"", "q", "hi \"you\"", false, 0}, {}),
      "{\"queue\":\"q\",\"exchange\":\"\",\"routing_key\":\"q\",\"redelivered\":false,"
      "\"delivery_count\":0,\"payload\":\"hi \\\"you\\\"\",\"payload_encoding\":\"string\"}\n");
}

TEST(Ndjson, TagsOnlyValuesThatWouldBeMisread) {
  EXPECT_EQ(value_json(client::Table{{"$oid", "65a1"}}), R"({"$oid":"65a1"})");
  EXPECT_EQ(value_json(client::Table{{"$bytes", 1}}), R"({"$table":{"$bytes":1}})");
  EXPECT_EQ(value_json(client::Array{2.0, -HUGE_VAL, std::nan("")}),
            R"([2.0,{"$double":"-Infinity"},{"$double":"NaN"}])");
}

TEST(Ndjson, PublishesARepeatedRetainedMessageAsAnOrdinaryOne) {
  v1::MqttProperties mqtt;
  mqtt.set_repeats_since(7);
  client::Properties properties;
  properties.mqtt_encoding = mqtt.SerializeAsString();
  const auto message = parse_message(message_line("q", {"", "q", "b", false, 0}, properties), {});
  ASSERT_TRUE(message.is_ok()) << message.status().message();
  EXPECT_EQ(message->header.properties.mqtt_encoding, "");
}

TEST(Ndjson, NamesInvalidMember) {
  EXPECT_NE(line_error("[]").find("expected an object"), std::string::npos);
  EXPECT_NE(line_error("{}").find("\"payload\""), std::string::npos);
  EXPECT_NE(line_error(R"({"payload": "a", "payload_encoding": "hex"})").find("payload_encoding"),
            std::string::npos);
  EXPECT_NE(line_error(R"({"payload": 1})").find("\"payload\" must be a string"),
            std::string::npos);
  EXPECT_NE(line_error(R"({"payload": "?", "payload_encoding": "base64"})").find("base64"),
            std::string::npos);
  EXPECT_NE(line_error(R"({"payload": "", "key": "x"})").find("unknown member \"key\""),
            std::string::npos);
  EXPECT_NE(line_error(R"({"payload": "", "mandatory": 1})").find("true or false"),
            std::string::npos);
  EXPECT_NE(
      line_error(R"({"payload": "", "properties": {"priority": -1}})").find("0 to 4294967295"),
      std::string::npos);
  EXPECT_NE(
      line_error(R"({"payload": "", "properties": {"expiration_ms": -1}})").find("expiration_ms"),
      std::string::npos);
  EXPECT_NE(line_error(R"({"payload": "", "properties": {"delay_ms": -1}})").find("delay_ms"),
            std::string::npos);
  EXPECT_NE(
      line_error(R"({"payload": "", "properties": {"deliver_at_ms": 0}})").find("deliver_at_ms"),
      std::string::npos);
  EXPECT_NE(line_error(R"({"payload": "", "properties": {"headers": {"a": {"$bytes": 1}}}})")
                .find("\"a\": \"$bytes\" must be base64"),
            std::string::npos);
  for (const std::string member :
       {R"("headers": {"a": {"$double": "1"}})", R"("headers": {"a": {"$table": 1}})",
        R"("amqp_encoding": "?")", R"("mqtt_encoding": "/w==")"}) {
    EXPECT_TRUE(line_error(R"({"payload": "", "properties": {)" + member + "}}")
                    .starts_with(member.substr(0, member.find(':'))));
  }
}

TEST(Assignment, MakesANumberOnlyIfItPrintsAsTheSameText) {
  const auto value_of = [](const std::string& text) {
    client::Table table;
    EXPECT_TRUE(add_assignment(table, "v=" + text));
    return table["v"];
  };
  for (const char* text : {"007", "00", "-0", "-07", "1e3", "1.10", "+5", "12345678901234567890"}) {
    EXPECT_EQ(value_of(text), client::Value(text));
  }
  for (const std::int64_t number : {INT64_MIN, std::int64_t{-7}, std::int64_t{0}, INT64_MAX}) {
    EXPECT_EQ(value_of(std::to_string(number)), client::Value(number));
  }
}

TEST(Assignment, TypesValues) {
  client::Table table;
  ASSERT_TRUE(add_assignment(table, "n=12"));
  ASSERT_TRUE(add_assignment(table, "b=true"));
  ASSERT_TRUE(add_assignment(table, "t=a=b"));
  ASSERT_TRUE(add_assignment(table, "q=\"12\""));
  ASSERT_TRUE(add_assignment(table, "e="));
  EXPECT_EQ(table.at("n"), client::Value(12));
  EXPECT_EQ(table.at("b"), client::Value(true));
  EXPECT_EQ(table.at("t"), client::Value("a=b"));
  EXPECT_EQ(table.at("q"), client::Value("12"));
  EXPECT_EQ(table.at("e"), client::Value(""));
  ASSERT_TRUE(add_assignment(table, "void"));
  EXPECT_EQ(table.at("void"), client::Value());
  EXPECT_FALSE(add_assignment(table, ""));
  EXPECT_FALSE(add_assignment(table, "n=13"));
  EXPECT_EQ(table.at("n"), client::Value(12));
  EXPECT_FALSE(add_assignment(table, "=x"));
  ASSERT_TRUE(add_header(table, "x-deduplication-id=12"));
  EXPECT_EQ(table.at("x-deduplication-id"), client::Value("12"));
  ASSERT_TRUE(add_header(table, "x-other=12"));
  EXPECT_EQ(table.at("x-other"), client::Value(12));
}

}  // namespace
}  // namespace segue::cli
