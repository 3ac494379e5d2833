#include <cstdint>
#include <string>

#include "tests/router/delivery/delivery_path_fixture.h"

namespace segue::router {
namespace {

class RevocationsTest : public DeliveryPathTest {
 protected:
  void revoke(std::uint64_t id, std::uint64_t first, std::uint64_t last,
              const std::string& node = "n1") {
    v1::NodeFrame frame;
    v1::ConsumerEvent& event = *frame.mutable_consumer_events()->add_events();
    event.set_consumer(id);
    event.mutable_revoked()->set_reason(v1::REVOKE_REASON_CANCELLED);
    v1::Range& numbers = *event.mutable_revoked()->add_numbers();
    numbers.set_first(first);
    numbers.set_last(last);
    from_node(node, frame);
  }
  void expect_revoked(std::uint64_t consumer, std::uint64_t first, std::uint64_t last,
                      v1::RevokeReason reason = v1::REVOKE_REASON_CANCELLED) {
    const v1::Revoked revoked = client->next().revoked();
    EXPECT_EQ(revoked.consumer(), consumer);
    EXPECT_EQ(revoked.reason(), reason);
    ASSERT_EQ(revoked.tags_size(), 1);
    EXPECT_EQ(revoked.tags(0).first(), first);
    EXPECT_EQ(revoked.tags(0).last(), last);
  }
  /// Gets a message from queue `a`, and returns the subscription.
  std::uint64_t get_one() {
    v1::Request get;
    get.mutable_get()->set_queue("a");
    client->request(2, get);
    const v1::QueueRequest request = n1.requests().at(0);
    v1::QueueReply reply;
    reply.set_request_id(request.request_id());
    *reply.mutable_delivery() =
        delivery(request.get().consumer(), 1, 1, "").deliveries().deliveries(0);
    queue_reply("n1", reply);
    client->next_reply();
    return request.get().consumer();
  }
};

TEST_F(RevocationsTest, AReportThatOvertakesItsDeliveryFollowsIt) {
  const std::uint64_t id = start_consumer(7);
  deliver(id, 1, 2);
  EXPECT_TRUE(client->next().has_deliver());
  revoke(id, 2, 3);
  expect_revoked(7, 2, 2);
  EXPECT_TRUE(client->quiet());
  deliver(id, 3, 2);
  EXPECT_TRUE(client->next().has_deliver());
  expect_revoked(7, 3, 3);
  EXPECT_TRUE(client->quiet());
}

TEST_F(RevocationsTest, IgnoresANodeThatDoesNotServeTheQueue) {
  const std::uint64_t id = start_consumer(7);
  deliver(id, 1, 1);
  EXPECT_TRUE(client->next().has_deliver());
  revoke(id, 1, 1, "n2");
  EXPECT_TRUE(client->quiet());
}

TEST_F(RevocationsTest, SettlingARevokedDeliveryOfADeletedQueueIsNoError) {
  const std::uint64_t id = start_consumer(7);
  deliver(id, 1, 3);
  EXPECT_TRUE(client->next().has_deliver());
  settle(7, 1, 1);
  cancelled("n1", id, Code::kNotFound);
  expect_revoked(7, 2, 3, v1::REVOKE_REASON_QUEUE_DELETED);
  EXPECT_TRUE(client->next().has_consumer_cancelled());

  v1::ClientFrame frame;
  frame.mutable_settle()->set_consumer(7);
  v1::SettledTags& tags = *frame.mutable_settle()->add_settled();
  tags.mutable_tags()->set_first(2);
  tags.mutable_tags()->set_last(3);
  tags.set_outcome(v1::OUTCOME_RELEASE);
  tags.set_was_revoked(true);
  client->send(frame);
  EXPECT_TRUE(client->quiet());
}

TEST_F(RevocationsTest, RevokesAGet) {
  revoke(get_one(), 1, 1);
  expect_revoked(0, 1, 1);
}

TEST_F(RevocationsTest, AnExtendedGetCanStillBeSettled) {
  get_one();
  settle(0, 1, 1, 0, v1::OUTCOME_EXTEND);
  EXPECT_EQ(n1.settles().size(), 1U);
  settle(0, 1, 1);
  EXPECT_TRUE(client->quiet());
  EXPECT_EQ(n1.settles().at(0).settled(0).outcome(), v1::OUTCOME_ACK);
}

}  // namespace
}  // namespace segue::router
