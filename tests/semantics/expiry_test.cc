// Rule 25 of docs/reference/semantics/: time to live.

#include <functional>

#include "tests/fakes/eventually.h"
#include "tests/semantics/semantics_fixture.h"

namespace segue::client {
namespace {

using std::chrono::milliseconds;
using Clock = std::chrono::system_clock;  // nodes use the wall clock

class Expiry : public Semantics {
 protected:
  void queue_with_ttl(const std::string& name, int ttl_ms, bool durable = true) {
    queue(name, {{"x-message-ttl", ttl_ms}}, durable);
  }
  PublishOutcome publish_timed(const std::string& queue, const std::string& body,
                               milliseconds expiration) {
    Message message = Message::to_queue(queue, body);
    message.header.properties.expiration = expiration;
    return publish(std::move(message));
  }
  std::uint64_t ready(const std::string& name) {
    const auto status = admin().queue_status(name);
    EXPECT_TRUE(status) << status.error().to_string();
    return status ? status->ready : 0;
  }
};

TEST_F(Expiry, Line25ShorterOfQueueAndMessageTtlApplies) {
  for (const bool durable : {true, false}) {
    const std::string name = durable ? "durable" : "transient";
    queue_with_ttl(name, 3000, durable);
    const auto begin = Clock::now();
    publish_routed("", name, "by the queue");
    ASSERT_TRUE(publish_timed(name, "by itself", milliseconds(200)).confirmed);
    ASSERT_TRUE(publish_timed(name, "by the queue, too", milliseconds(60'000)).confirmed);
    // The middle message expires although it is not at the head and there is no consumer.
    ASSERT_TRUE(eventually([&] { return ready(name) == 2; }));
    // Allow 10 ms for timestamp rounding and wall-clock adjustments.
    EXPECT_GE(Clock::now() - begin, milliseconds(190));
    ASSERT_TRUE(eventually([&] { return ready(name) == 0; }));
    EXPECT_GE(Clock::now() - begin, milliseconds(2990));
    EXPECT_EQ(queue_details(admin(), name)->expired_total(), 3u);
    // The queue's byte count drops later, once the expiry is written to the WAL.
    EXPECT_TRUE(eventually([&] { return admin().queue_status(name)->bytes == 0; }));
    EXPECT_TRUE(take(name).empty());
  }
}

TEST_F(Expiry, Line25AnExpiredMessageIsNotDelivered) {
  queue("q");
  ASSERT_TRUE(publish_timed("q", "short", milliseconds(50)).confirmed);
  const auto begin = Clock::now();
  ASSERT_TRUE(publish_timed("q", "long", milliseconds(600'000)).confirmed);
  // A get must skip the expired message even if the expiry scan has not run yet.
  ASSERT_TRUE(eventually([&] { return Clock::now() - begin > milliseconds(60); }));
  EXPECT_EQ(take("q"), (Bodies{"long"}));
}

TEST_F(Expiry, Line25TtlKeepsRunningAcrossRestartsAndRequeues) {
  queue_with_ttl("q", 4000);
  queue_with_ttl("kept", 600'000);
  publish_routed("", "kept", "m");
  Clock::time_point begin;
  {
    Connection other = cluster().connect("other");
    begin = Clock::now();
    publish_routed("", "q", "m");
    const auto held = other.get("q");
    ASSERT_TRUE(held && *held);
    // An unacked message does not expire, but closing the connection requeues it.
    crash_nodes();
  }
  ASSERT_TRUE(eventually([&] { return ready("q") == 0; }));
  EXPECT_GE(Clock::now() - begin, milliseconds(3990));
  EXPECT_EQ(take("kept"), (Bodies{"m"}));
}

TEST_F(Expiry, Line25UnackedMessagesExpireWhenRequeued) {
  queue_with_ttl("q", 0);
  auto consumer = connection().subscribe("q", {.prefetch = 2});
  ASSERT_TRUE(consumer);
  publish_routed("", "q", "first");
  publish_routed("", "q", "second");
  const auto first = consumer->next(kLong);
  const auto second = consumer->next(kLong);
  ASSERT_TRUE(first && second);
  consumer->close();
  // When a third message expires, the two older ones are past their TTL too. They must survive
  // because they are unacked.
  publish_routed("", "q", "third");
  ASSERT_TRUE(eventually([&] { return ready("q") == 0; }));
  EXPECT_EQ(admin().queue_status("q")->unacked, 2u);
  first->ack();
  second->requeue();
  EXPECT_TRUE(eventually([&] { return admin().queue_status("q")->unacked == 0; }));
  EXPECT_TRUE(take("q").empty());
  EXPECT_EQ(queue_details(admin(), "q")->expired_total(), 2u);
}

TEST_F(Expiry, Line25ZeroTtlDeliversImmediatelyOrExpires) {
  queue_with_ttl("q", 0);
  publish_routed("", "q", "nobody is there");
  EXPECT_TRUE(take("q").empty());
  auto consumer = connection().subscribe("q");
  ASSERT_TRUE(consumer);
  publish_routed("", "q", "somebody is there");
  const auto delivery = consumer->next(kLong);
  ASSERT_TRUE(delivery);
  EXPECT_EQ(delivery->body(), "somebody is there");
}

TEST_F(Expiry, Line25InvalidTtlIsRefused) {
  for (const Value& value : {Value(-1), Value("soon"), Value(315'360'000'001)}) {
    QueueOptions options;
    options.arguments = {{"x-message-ttl", value}};
    const auto declared = admin().declare_queue("q", options);
    ASSERT_FALSE(declared);
    EXPECT_EQ(declared.error().code, ErrorCode::kPreconditionFailed);
    EXPECT_NE(declared.error().text.find("x-message-ttl"), std::string::npos);
  }
  EXPECT_EQ(admin().find_queue("q").error().code, ErrorCode::kNotFound);
  queue("q");
  const PublishOutcome outcome = publish_timed("q", "m", milliseconds(-1));
  EXPECT_FALSE(outcome.confirmed);
  EXPECT_EQ(outcome.error, ErrorCode::kPreconditionFailed);
  EXPECT_NE(outcome.text.find("expiration is '-1'"), std::string::npos) << outcome.text;
  // The rejection does not affect later messages.
  publish_routed("", "q", "next");
  EXPECT_EQ(take("q"), (Bodies{"next"}));
}

}  // namespace
}  // namespace segue::client
