#include "router/publish/partition_router.h"

#include <gtest/gtest.h>

#include "tests/router/router_fixture.h"

namespace segue::router {
namespace {

/// Provides the queue `a` on n1. Its partitions are on n2, and go by the routing key.
class PartitionRouterTest : public RouterFixture {
 protected:
  void SetUp() override {
    begin();
    create_queue("a", 0);
    create_exchange("x", "fanout");
    create_binding("x", "a", "");
    client.emplace(*router, clients, "c1");
    client->open("producer");
  }

  /// Replaces the open partitions with `count` new ones, whose ids start at `first_id`.
  void resize(std::uint64_t first_id, std::uint32_t count) {
    v1::QueueDefinition& queue = queues["a"];
    const auto earlier = queue.partitions();
    queue.clear_partitions();
    queue.set_key_source("routing-key");
    for (std::uint32_t index = 0; index < count; ++index) {
      v1::Partition& partition = *queue.add_partitions();
      partition.set_id(first_id + index);
      partition.set_index(index);
      partition.set_count(count);
      partition.set_shard(2);
    }
    for (const v1::Partition& sealed : earlier)
      (*queue.add_partitions() = sealed).set_state(v1::Partition::STATE_DRAINING);
    *next_entry().add_changes()->mutable_queue_updated() = queue;
    feed();
  }
  /// Publishes a message for each character, which is both its key and its body.
  void publish(std::uint64_t first_seq, const std::string& keys) {
    std::vector<TestClient::Message> messages;
    for (const char key : keys) messages.push_back({"x", std::string(1, key), std::string(1, key)});
    client->publish(first_seq, messages);
  }
  void refuse_as_sealed(const v1::ShardPublish& part) {
    v1::NodeFrame frame;
    v1::ShardConfirm& answer = *frame.mutable_confirms()->add_confirms();
    answer.set_batch_id(part.batch_id());
    v1::QueueRefusal& refusal = *answer.add_refusals();
    refusal.set_queue_id(part.targets(0).queue_id());
    refusal.set_sealed(true);
    refusal.add_messages(0);
    from_node("n2", frame);
  }

  std::optional<TestClient> client;
};

TEST_F(PartitionRouterTest, KeepsAKeyInOnePartitionAndConfirmsOnceAllHaveAnswered) {
  resize(100, 2);
  publish(1, "abcdefghabcdefgh");
  const auto parts = n2.publishes();
  ASSERT_EQ(parts.size(), 2u);
  EXPECT_EQ(parts[0].bodies.size() + parts[1].bodies.size(), 16u);
  EXPECT_EQ(parts[0].bodies.find_first_of(parts[1].bodies), std::string::npos);
  EXPECT_NE(parts[0].publish.producer_id(), parts[1].publish.producer_id());
  confirm("n2", parts[0].publish.batch_id());
  EXPECT_TRUE(client->quiet());
  confirm("n2", parts[1].publish.batch_id());
  EXPECT_EQ(text_of(client->next_confirm().confirmed()), "1-16");
}

TEST_F(PartitionRouterTest, TheFirstSplitWaitsForPublishesToTheOriginalQueue) {
  publish(1, "a");
  resize(100, 2);
  publish(2, "a");
  EXPECT_TRUE(n2.publishes().empty());
  confirm("n1", n1.publishes().at(0).publish.batch_id());
  EXPECT_EQ(n2.publishes().size(), 1u);
}

TEST_F(PartitionRouterTest, AMessageThatASealedPartitionRefusesStaysAheadOfLaterOnes) {
  resize(100, 1);
  publish(1, "a");
  const v1::ShardPublish first = n2.publishes().at(0).publish;
  resize(200, 1);
  publish(2, "b");
  EXPECT_TRUE(n2.publishes().empty());
  refuse_as_sealed(first);
  const auto resent = n2.publishes();
  ASSERT_EQ(resent.size(), 2u);
  EXPECT_EQ(resent[0].bodies + resent[1].bodies, "ab");
  EXPECT_EQ(resent[0].publish.targets(0).queue_id(), 200u);
  EXPECT_TRUE(client->quiet());
}

TEST_F(PartitionRouterTest, ARefusalThatOvertakesTheCatalogWaitsForTheNewPartitions) {
  resize(100, 1);
  publish(1, "a");
  refuse_as_sealed(n2.publishes().at(0).publish);
  EXPECT_TRUE(n2.publishes().empty());
  resize(200, 1);
  confirm("n2", n2.publishes().at(0).publish.batch_id());
  EXPECT_EQ(text_of(client->next_confirm().confirmed()), "1");
}

TEST_F(PartitionRouterTest, RejectsARefusedMessageIfTheCatalogNeverReportsTheResize) {
  resize(100, 1);
  publish(1, "a");
  refuse_as_sealed(n2.publishes().at(0).publish);
  clock.advance(config.timeouts.shard_unavailable_timeout);
  router->end_iteration();
  const v1::Confirm result = client->next_confirm();
  ASSERT_EQ(result.rejected_size(), 1);
  EXPECT_EQ(result.rejected(0).error().code(), number(Code::kCatalogUnavailable));
}

}  // namespace
}  // namespace segue::router
