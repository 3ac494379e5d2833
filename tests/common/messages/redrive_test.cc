#include "common/messages/redrive.h"

#include <gtest/gtest.h>

#include <nlohmann/json.hpp>

#include "common/json/reader/field_json.h"

namespace segue {
namespace {

JsonValue death_entry(const std::string& queue, const std::string& key) {
  return {{"queue", queue}, {"reason", "rejected"}, {"routing-keys", JsonValue::array({key})}};
}

// Returns the headers of a message that was dead-lettered first by "work" and last by "retry".
JsonValue death_headers() {
  return {{"x-death", JsonValue::array({death_entry("retry", "k2"), death_entry("work", "k1")})},
          {"x-first-death-queue", "work"},
          {"x-last-death-queue", "retry"},
          {"mine", 1}};
}

v1::MessageHeader dead_letter(const JsonValue& headers = death_headers()) {
  v1::MessageHeader result;
  result.set_exchange("dlx");
  result.set_routing_key("dead");
  result.mutable_properties()->set_message_id("id");
  result.mutable_properties()->set_delay_ms(5);
  result.mutable_properties()->set_deliver_at_ms(5);
  *result.mutable_properties()->mutable_headers() = *fields_of(*parse_json(headers.dump()));
  return result;
}

std::string headers_after(const RedrivePlan& plan, const JsonValue& headers = death_headers()) {
  return json_of(redriven(plan, dead_letter(headers)).value().properties().headers());
}

TEST(Redrive, ReturnsToOriginalQueueWithoutDeathHeaders) {
  RedrivePlan plan;
  const auto last = redriven(plan, dead_letter());
  ASSERT_TRUE(last);
  EXPECT_EQ(last->exchange(), "");
  EXPECT_EQ(last->routing_key(), "retry");
  EXPECT_EQ(last->direct_queue(), "retry");
  EXPECT_EQ(last->properties().message_id(), "id");
  EXPECT_EQ(last->properties().delay_ms(), 0);
  EXPECT_EQ(last->properties().deliver_at_ms(), 0);
  EXPECT_EQ(headers_after(plan), R"({"mine":1})");
  plan.back_to_first = true;
  plan.keep_headers = true;
  const auto first = redriven(plan, dead_letter());
  ASSERT_TRUE(first);
  EXPECT_EQ(first->routing_key(), "work");
  EXPECT_EQ(first->properties().headers().size(), 4u);
}

TEST(Redrive, RestoresTheRouteThatTheMessageHadInItsQueue) {
  JsonValue headers = death_headers();
  headers["x-death"][1]["exchange"] = "events";
  for (const RedrivePlan& plan :
       {RedrivePlan{{}, {}, true, {}}, RedrivePlan{"work", {}, false, {}}}) {
    v1::MessageHeader back = redriven(plan, dead_letter(headers)).value();
    EXPECT_EQ(back.direct_queue() + " " + back.exchange() + " " + back.routing_key(),
              "work events k1");
    EXPECT_EQ(json_of(back.properties().headers()), R"({"mine":1})");
    use_default_exchange(back);
    EXPECT_EQ(back.exchange() + " " + back.routing_key(), " work");
    EXPECT_EQ(json_of(back.properties().headers()),
              R"({"mine":1,"x-original-exchange":"events","x-original-routing-key":"k1"})");
  }
}

TEST(Redrive, FindsOriginalKeyRegardlessOfEntryOrder) {
  // Queue "work" dead-lettered the message a second time, so its x-death entry is now first.
  JsonValue headers = death_headers();
  std::swap(headers["x-death"][0], headers["x-death"][1]);
  headers["x-first-death-reason"] = "rejected";
  RedrivePlan plan;
  plan.to_exchange = "x";
  EXPECT_EQ(redriven(plan, dead_letter(headers))->routing_key(), "k1");
}

TEST(Redrive, KeepsTheDeduplicationId) {
  const JsonValue headers = {{"x-deduplication-id", "7"}, {"x-last-death-queue", "q"}};
  RedrivePlan plan;
  EXPECT_EQ(headers_after(plan, headers), R"({"x-deduplication-id":"7"})");
  EXPECT_TRUE(redriven(plan, dead_letter(headers))->is_moved());
  plan.to_exchange = "x";
  EXPECT_TRUE(redriven(plan, dead_letter(headers))->is_moved());
}

TEST(Redrive, FallsBackToXDeathArray) {
  JsonValue headers = death_headers();
  headers.erase("x-first-death-queue");
  headers.erase("x-last-death-queue");
  RedrivePlan plan;
  EXPECT_EQ(redriven(plan, dead_letter(headers))->routing_key(), "retry");
  plan.back_to_first = true;
  EXPECT_EQ(redriven(plan, dead_letter(headers))->routing_key(), "work");
}

TEST(Redrive, UsesOriginalKeyUnlessOverridden) {
  RedrivePlan plan;
  plan.to_exchange = "x";
  EXPECT_EQ(redriven(plan, dead_letter())->routing_key(), "k1");
  EXPECT_EQ(redriven(plan, dead_letter(JsonValue::object()))->routing_key(), "dead");
  plan.routing_key = "";
  EXPECT_EQ(redriven(plan, dead_letter())->routing_key(), "");
  plan.to_exchange.reset();
  plan.to_queue = "q";
  plan.keep_headers = true;
  EXPECT_EQ(redriven(plan, dead_letter())->routing_key(), "dead");
  EXPECT_EQ(redriven(plan, dead_letter())->properties().headers().size(), 4u);
}

TEST(Redrive, StripsDeathHeadersForAnExplicitDestination) {
  RedrivePlan plan;
  plan.to_queue = "q";
  EXPECT_EQ(headers_after(plan), R"({"mine":1})");
  plan.to_queue.reset();
  plan.to_exchange = "x";
  EXPECT_EQ(headers_after(plan), R"({"mine":1})");
}

TEST(Redrive, FailsWithoutValidDeathHeaders) {
  EXPECT_FALSE(redriven({}, v1::MessageHeader()));
  for (const char* const odd : {R"({"x-death": [1], "x-last-death-queue": 3})",
                                R"({"x-death": "text"})", R"({"x-death": []})"}) {
    EXPECT_FALSE(redriven({}, dead_letter(*parse_json(odd)))) << odd;
  }
}

}  // namespace
}  // namespace segue
