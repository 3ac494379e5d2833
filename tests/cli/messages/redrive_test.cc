#include "cli/messages/redrive.h"

#include <gtest/gtest.h>

namespace segue::cli {
namespace {

client::Table death(const std::string& queue, const std::string& key) {
  return {{"queue", queue}, {"reason", "rejected"}, {"routing-keys", client::Array{key}}};
}

// Returns a message that was dead-lettered first by "work" and last by "retry".
client::MessageHeader dead_letter() {
  client::MessageHeader result{"dlx", "dead", false, {}};
  result.properties.message_id = "id";
  result.properties.headers = {
      {"x-death", client::Array{death("retry", "k2"), death("work", "k1")}},
      {"x-first-death-queue", "work"},
      {"x-last-death-queue", "retry"},
      {"mine", 1}};
  return result;
}

TEST(Redrive, ReturnsToOriginalQueueWithoutDeathHeaders) {
  RedrivePlan plan;
  const auto last = redriven(plan, dead_letter());
  ASSERT_TRUE(last);
  EXPECT_EQ(last->exchange, "");
  EXPECT_EQ(last->routing_key, "retry");
  EXPECT_TRUE(last->mandatory);
  EXPECT_EQ(last->properties.message_id, "id");
  EXPECT_EQ(last->properties.headers, (client::Table{{"mine", 1}}));
  plan.back_to_first = true;
  plan.keep_headers = true;
  const auto first = redriven(plan, dead_letter());
  ASSERT_TRUE(first);
  EXPECT_EQ(first->routing_key, "work");
  EXPECT_EQ(first->properties.headers.size(), 4u);
}

TEST(Redrive, RecordsOriginalExchangeAndKey) {
  client::MessageHeader message = dead_letter();
  client::Table work = death("work", "order.eu");
  work["exchange"] = "events";
  message.properties.headers["x-death"] = client::Array{death("retry", "k2"), work};
  RedrivePlan plan;
  plan.back_to_first = true;
  EXPECT_EQ(
      redriven(plan, message)->properties.headers,
      (client::Table{
          {"mine", 1}, {"x-original-exchange", "events"}, {"x-original-routing-key", "order.eu"}}));
}

TEST(Redrive, FindsOriginalKeyRegardlessOfEntryOrder) {
  // Queue "work" dead-lettered the message a second time, so its x-death entry is now first.
  client::MessageHeader message = dead_letter();
  message.properties.headers["x-death"] =
      client::Array{death("work", "order.eu"), death("retry", "k2")};
  message.properties.headers["x-first-death-reason"] = "rejected";
  RedrivePlan plan;
  plan.to_exchange = "x";
  EXPECT_EQ(redriven(plan, message)->routing_key, "order.eu");
}

TEST(Redrive, AlwaysRemovesDeduplicationId) {
  RedrivePlan plan;
  client::MessageHeader message = dead_letter();
  message.properties.headers["x-deduplication-id"] = "7";
  EXPECT_EQ(redriven(plan, message)->properties.headers, (client::Table{{"mine", 1}}));
  plan.keep_headers = true;
  EXPECT_FALSE(redriven(plan, message)->properties.headers.contains("x-deduplication-id"));
  plan.to_queue = "q";
  EXPECT_FALSE(redriven(plan, message)->properties.headers.contains("x-deduplication-id"));
  plan.to_queue.reset();
  plan.to_exchange = "x";
  EXPECT_FALSE(redriven(plan, message)->properties.headers.contains("x-deduplication-id"));
}

TEST(Redrive, FallsBackToXDeathArray) {
  client::Properties properties = dead_letter().properties;
  properties.headers.erase("x-first-death-queue");
  properties.headers.erase("x-last-death-queue");
  EXPECT_EQ(death_queue(properties, true), "work");
  EXPECT_EQ(death_queue(properties, false), "retry");
}

TEST(Redrive, UsesOriginalKeyUnlessOverridden) {
  RedrivePlan plan;
  plan.to_exchange = "x";
  EXPECT_EQ(redriven(plan, dead_letter())->routing_key, "k1");
  EXPECT_EQ(redriven(plan, {"", "own", false, {}})->routing_key, "own");
  plan.routing_key = "";
  EXPECT_EQ(redriven(plan, dead_letter())->routing_key, "");
  plan.to_exchange.reset();
  plan.to_queue = "q";
  plan.keep_headers = true;
  EXPECT_EQ(redriven(plan, dead_letter())->routing_key, "q");
  EXPECT_EQ(redriven(plan, dead_letter())->properties.headers.size(), 4u);
}

TEST(Redrive, StripsDeathHeadersForAnExplicitDestination) {
  RedrivePlan plan;
  plan.to_queue = "q";
  EXPECT_EQ(redriven(plan, dead_letter())->properties.headers, (client::Table{{"mine", 1}}));
  plan.to_queue.reset();
  plan.to_exchange = "x";
  EXPECT_EQ(redriven(plan, dead_letter())->properties.headers, (client::Table{{"mine", 1}}));
}

TEST(Redrive, FailsWithoutValidDeathHeaders) {
  EXPECT_FALSE(redriven({}, {"", "q", false, {}}));
  client::MessageHeader odd = dead_letter();
  odd.properties.headers = {{"x-death", client::Array{1}}, {"x-last-death-queue", 3}};
  EXPECT_FALSE(redriven({}, odd));
  odd.properties.headers = {{"x-death", "text"}};
  EXPECT_FALSE(redriven({}, odd));
  odd.properties.headers = {{"x-death", client::Array{}}};
  EXPECT_FALSE(redriven({}, odd));
}

}  // namespace
}  // namespace segue::cli
