// Tests that targets, queues and virtual hosts do not delay each other's dead letters.
#include <gtest/gtest.h>

#include <array>
#include <iostream>

#include "common/base/random.h"
#include "tests/fakes/environment.h"
#include "tests/node/shards/dead_letter/dead_letter_world.h"

namespace segue::node {
namespace {

/// Queue 1 on node 0 dead-letters everything. The key "a" leads to queue 2 on node 1, "b" to queue
/// 3 on node 2, and "ab" to both.
class DeadLetterIsolation : public ::testing::Test {
 protected:
  using Bodies = std::vector<std::string>;

  DeadLetterIsolation() : world(3) {
    declare_source(1);
    world.declare(2, 1, {});
    world.declare(3, 2, {});
    world.set_route("a", {2});
    world.set_route("b", {3});
    world.set_route("ab", {2, 3});
  }
  void declare_source(std::uint64_t id, const std::string& vhost = "") {
    world.declare(id, 0,
                  {.arguments = {{"x-dead-letter-exchange", world.text("")},
                                 {"x-max-length", world.number(0)}},
                   .vhost = vhost});
  }
  void limit(std::uint64_t id, std::uint32_t node, const char* argument, std::int64_t value) {
    world.declare(id, node,
                  {.arguments = {{argument, world.number(value)},
                                 {"x-overflow", world.text("reject-publish")}}});
  }
  std::uint64_t publish(const std::string& key, const std::string& body, std::uint64_t queue = 1,
                        std::size_t header_bytes = 0) {
    v1::MessageHeader header;
    header.set_routing_key(key);
    header.mutable_properties()->set_app_id(std::string(header_bytes, 'x'));
    return world.publish(body, queue, header);
  }
  /// Publishes numbered messages with the keys "a" and "ab" in turn, and a last one with "b".
  Bodies publish_mixed(int count) {
    Bodies bodies;
    for (int i = 0; i < count; ++i) {
      bodies.push_back(std::to_string(i) + std::string(20'000, 'x'));
      publish(i % 2 == 0 ? "a" : "ab", bodies.back());
    }
    publish("b", "last");
    return bodies;
  }
  /// Returns the size of the batches that node 0 has sent to node 1.
  std::size_t bytes_in_transit() {
    std::size_t bytes = 0;
    for (const auto& [batch, bodies] : world.in_transit(0, 1)) {
      bytes += batch.batch().size() + bodies.size();
    }
    return bytes;
  }

  DeadLetterWorld world;
};

TEST_F(DeadLetterIsolation, FullTargetDelaysOnlyItsOwnLetters) {
  world.full = {2};
  const Bodies bodies = publish_mixed(400);
  world.run_until_idle();
  EXPECT_EQ(world.drain(3).size(), 201u);
  EXPECT_EQ(world.status(1).dead_lettering(), 400u);
  world.crash(0);
  world.full = {};
  world.run_until_idle();
  EXPECT_TRUE(world.drain(2) == bodies);
  EXPECT_EQ(world.drain(3).size(), 0u);
  EXPECT_EQ(world.status(1).dead_lettering(), 0u);
}

TEST_F(DeadLetterIsolation, SilentNodeDelaysOnlyItsOwnLetters) {
  world.silent = {1};
  const Bodies bodies = publish_mixed(400);
  world.run_until_idle();
  EXPECT_EQ(world.drain(3).size(), 201u);
  EXPECT_LT(bytes_in_transit(), 3u << 20);
  world.silent = {};
  world.run_until_idle();
  EXPECT_TRUE(world.drain(2) == bodies);
  EXPECT_EQ(world.drain(3).size(), 0u);
}

TEST_F(DeadLetterIsolation, UnroutableLetterDelaysNoOther) {
  publish("nowhere", "x");
  publish("b", "y");
  world.run_until_idle(3);
  EXPECT_EQ(world.drain(3), Bodies{"y"});
  EXPECT_EQ(world.status(1).dead_letter_dropped(), 0u);
}

TEST_F(DeadLetterIsolation, WaitingLetterFollowsNewBindings) {
  world.full = {2};
  publish("a", "old");
  publish("b", "new");
  world.run_until_idle();
  world.set_route("a", {3});
  world.run_until_idle();
  EXPECT_EQ(world.drain(3), (Bodies{"new", "old"}));
}

TEST_F(DeadLetterIsolation, SmallLetterDoesNotOvertakeOneThatDoesNotFit) {
  limit(2, 1, "x-max-length-bytes", 5);
  for (const char* body : {"111", "222", "3"}) publish("a", body);
  world.run_until_idle(1);
  publish("a", "4");
  world.run_until_idle();
  EXPECT_EQ(world.status(2).ready(), 1u);
  limit(2, 1, "x-max-length-bytes", 100);
  world.run_until_idle();
  EXPECT_EQ(world.drain(2), (Bodies{"111", "222", "3", "4"}));
}

TEST_F(DeadLetterIsolation, TargetsLearnWhichLettersHaveLeftWhileOneWaits) {
  world.full = {3};
  publish("b", "waits");
  for (int i = 0; i < 17'000; ++i) publish("a", "");
  world.run_until_idle();
  ASSERT_EQ(world.status(1).dead_lettering(), 1u);
  publish("a", "");
  for (int i = 0; i < 3; ++i) world.run_iteration(0);
  ASSERT_EQ(world.in_transit(0, 1).size(), 1u);
  const v1::ShardPublish& batch = world.in_transit(0, 1).front().first;
  ASSERT_EQ(batch.settled_size(), 1);
  EXPECT_EQ(batch.settled(0).first(), batch.settled_below() + 1);
  world.set_route("b", {2});
  world.run_until_idle();
  EXPECT_EQ(world.status(2).ready(), 17'002u);
}

TEST_F(DeadLetterIsolation, FanOutOfALargeHeaderIsSentInSteps) {
  std::vector<std::uint64_t> targets;
  for (std::uint64_t id = 100; id < 400; ++id) {
    world.declare(id, 1, {});
    targets.push_back(id);
  }
  world.set_route("all", targets);
  publish("all", "x", 1, 50'000);
  for (int i = 0; i < 20; ++i) world.run_iteration(0);
  EXPECT_LT(bytes_in_transit(), 3u << 20);
  world.run_until_idle();
  for (const std::uint64_t id : targets) ASSERT_EQ(world.status(id).ready(), 1u);
  EXPECT_EQ(world.status(1).dead_lettering(), 0u);
}

TEST_F(DeadLetterIsolation, VirtualHostsTakeTurns) {
  for (std::uint64_t id = 100; id < 150; ++id) {
    declare_source(id, "busy");
    for (int i = 0; i < 10; ++i) publish("a", "", id, 50'000);
  }
  for (int i = 0; i < 3; ++i) world.run_iteration(0);
  EXPECT_LT(bytes_in_transit(), 2u << 20);
  publish("b", "quiet");
  for (int i = 0; i < 5; ++i) world.run_iteration(0);
  EXPECT_EQ(world.in_transit(0, 2).size(), 1u);
  for (int i = 0; i < 100; ++i) world.run_iteration(0);
  EXPECT_LT(bytes_in_transit(), 9u << 20);
}

TEST_F(DeadLetterIsolation, ExpensiveRoutingContinuesInLaterIterations) {
  world.expensive = {"a"};
  for (std::uint64_t id = 100; id < 110; ++id) {
    declare_source(id, "busy");
    publish("a", "", id);
  }
  for (int i = 0; i < 3; ++i) world.run_iteration(0);
  publish("b", "quiet");
  for (int i = 0; i < 4; ++i) world.run_iteration(0);
  EXPECT_EQ(world.in_transit(0, 2).size(), 1u);
  EXPECT_LE(world.in_transit(0, 1).size(), 1u);
  world.run_until_idle();
  EXPECT_EQ(world.status(2).ready(), 10u);
}

TEST_F(DeadLetterIsolation, EachTargetGetsItsLettersOnceAndInOrder) {
  std::cout << "seed " << effort() << std::endl;
  SeededRandom random(effort());
  limit(2, 1, "x-max-length", 3);
  limit(3, 2, "x-max-length-bytes", 9000);
  std::map<std::uint64_t, Bodies> expected;
  std::map<std::uint64_t, Bodies> received;
  const auto take = [&](std::uint64_t queue) {
    const auto got = world.get(queue, true);
    if (got) received[queue].push_back(got->body);
    world.run_iteration(static_cast<std::uint32_t>(queue - 1));
    return got.has_value();
  };
  for (std::uint64_t step = 0; step < 20'000 * effort(); ++step) {
    const auto node = static_cast<std::uint32_t>(1 + random.below(2));
    const std::uint64_t choice = random.below(200);
    if (choice < 8) {
      const std::string key = std::array{"a", "b", "ab"}[random.below(3)];
      const std::string body = std::to_string(step) + std::string(random.below(5000), 'x');
      publish(key, body);
      world.run_iteration(0);
      if (key != "b") expected[2].push_back(body);
      if (key != "a") expected[3].push_back(body);
    } else if (choice < 35) {
      take(node + 1);
    } else if (choice < 85) {
      world.carry(0, node);
    } else if (choice < 125) {
      world.run_iteration(node);
      world.answer(node);
    } else if (choice < 160) {
      world.clock.advance(std::chrono::milliseconds(random.below(150)));
      world.tick(0);
    } else if (choice == 160) {
      world.break_link(0, node);
    } else if (choice < 170) {
      world.restore_link(0, node);
    } else if (choice == 170 && random.below(8) == 0) {
      world.crash(0);
    } else {
      world.run_iteration(0);
    }
  }
  limit(2, 1, "x-max-length", 1'000'000);
  limit(3, 2, "x-max-length-bytes", 1'000'000'000);
  world.run_until_idle();
  EXPECT_EQ(world.status(1).dead_lettering(), 0u);
  for (const std::uint64_t queue : {2, 3}) {
    while (take(queue)) {
    }
    EXPECT_EQ(received[queue].size(), expected[queue].size());
    EXPECT_TRUE(received[queue] == expected[queue]) << "queue " << queue;
  }
}

}  // namespace
}  // namespace segue::node
