// Two virtual hosts compete for the node's lookahead, while a model checks the order of each key.
#include <iostream>
#include <set>

#include "common/base/random.h"
#include "tests/node/shards/delivery/groups_fixture.h"

namespace segue::node {
namespace {

class LookaheadShares : public MessageGroupsTest {
 protected:
  // Each queue has one consumer, whose number is the queue's id.
  static constexpr std::uint64_t kBatch = 1;
  static constexpr std::uint64_t kShop = 2;

  /// Starts a node whose pool holds about 31,000 messages.
  void start(bool is_strict) {
    disk = storage::FakeDiskDataCenter();
    definitions.clear();
    ready_.clear();
    unacked_.clear();
    keys_.clear();
    options.memory_limit = 64 << 20;
    options.free_disk_limit = 0;
    open();
    for (const std::uint64_t queue : {kBatch, kShop}) {
      define(queue);
      v1::QueueDefinition& definition = definitions.back();
      definition.set_vhost(queue == kBatch ? "batch" : "shop");
      (*definition.mutable_arguments())["x-message-groups"].set_bool_value(true);
      (*definition.mutable_arguments())["x-strict-order"].set_bool_value(is_strict ||
                                                                         queue == kShop);
      center->add_queue(definition);
      subscribe(queue, queue, {.prefetch = 2000});
    }
  }

  /// Publishes to the queue of `batch`. Each body has its key and its sequence number.
  void publish_keys(const std::string& keys, std::size_t body_bytes = 10) {
    std::vector<std::string> bodies;
    for (const char key : keys) {
      keys_ += key;
      ready_[key].insert(keys_.size());
      bodies.push_back(key + std::to_string(keys_.size()));
      bodies.back().resize(body_bytes, ' ');
    }
    const std::uint64_t batch = publish(bodies, kBatch);
    run(1);
    ASSERT_TRUE(confirm_of(batch) != nullptr && !confirm_of(batch)->has_error());
  }

  /// Lets time pass, and checks that each delivery of `batch` is the oldest ready one of its key.
  void run(int ticks) {
    for (int i = 0; i < ticks; ++i) {
      tick();
      for (int j = 0; j < 10; ++j) run_iteration();
      for (const SeenMessage& message : take(kBatch)) {
        std::set<std::uint64_t>& ready = ready_[message.body[0]];
        const std::uint64_t sequence = std::stoull(message.body.substr(1));
        ASSERT_TRUE(ready.contains(sequence)) << message.body;
        ASSERT_TRUE(message.body[0] == '-' || sequence == *ready.begin()) << message.body;
        ready.erase(sequence);
        unacked_[message.number] = sequence;
      }
    }
  }

  /// Blocks one key of `shop` with many messages. Returns true if another key's message passes
  /// them.
  bool shop_looks_past(std::size_t messages) {
    for (std::size_t sent = 0; sent < messages; sent += 1000)
      publish(std::vector<std::string>(1000, "h"), kShop);
    publish({"o"}, kShop);
    run(20);
    return take_bodies(kShop) == std::vector<std::string>{"h", "o"};
  }

  void requeue(std::uint64_t number, std::uint64_t delay_ms) {
    const std::uint64_t sequence = unacked_.extract(number).mapped();
    ready_[keys_[sequence - 1]].insert(sequence);
    settle(kBatch, number, number, v1::OUTCOME_REQUEUE, 0, kRouter, delay_ms);
  }

  /// Acknowledges most deliveries, and requeues the others, with or without a backoff.
  void settle_all(SeededRandom& random) {
    while (!unacked_.empty()) {
      const std::uint64_t number = unacked_.begin()->first;
      if (random.below(50) == 0) {
        requeue(number, random.below(2) * 150);
      } else {
        settle(kBatch, number, number);
        unacked_.erase(number);
      }
    }
  }

  /// Reserves some messages, and then removes a few of them.
  void take_some(SeededRandom& random) {
    const std::uint64_t first = 1 + random.below(keys_.size());
    reply_of(send_take(kBatch, v1::TakeMessages::ACTION_RESERVE, 1, {first, first + 50}));
    run(1);
    const auto removed =
        reply_of(send_take(kBatch, v1::TakeMessages::ACTION_REMOVE, 1, {first, first + 20}));
    for (const v1::Range& range : removed.reply.take_messages().taken()) {
      for (std::uint64_t sequence = range.first(); sequence <= range.last(); ++sequence)
        ASSERT_EQ(ready_[keys_[sequence - 1]].erase(sequence), 1u);
    }
    run(1);
  }

  std::size_t unsettled() const {
    std::size_t count = unacked_.size();
    for (const auto& [key, sequences] : ready_) count += sequences.size();
    return count;
  }

  std::string keys_;  // of each message of `batch`
  std::map<char, std::set<std::uint64_t>> ready_;
  std::map<std::uint64_t, std::uint64_t> unacked_;  // sequences by delivery number
};

TEST_F(LookaheadShares, AVirtualHostUsesTheWholePoolUntilAnotherNeedsIt) {
  start(/*is_strict=*/true);
  for (int i = 0; i < 40; ++i) publish_keys(std::string(1000, 'a'));
  run(10);
  EXPECT_GT(status(kBatch).crowded_key().messages(), 31'000u);

  EXPECT_TRUE(shop_looks_past(14'000));
  const v1::CrowdedKey crowded = status(kBatch).crowded_key();
  EXPECT_NEAR(static_cast<double>(crowded.messages()), 31'400 - 14'000, 1000);
  EXPECT_TRUE(crowded.is_vhost_at_share());
  EXPECT_FALSE(status(kShop).has_crowded_key());
  EXPECT_TRUE(logger.contains("vhost=batch"));
  EXPECT_FALSE(logger.contains("vhost=shop"));

  purge(kShop);
  run(10);
  EXPECT_GT(status(kBatch).crowded_key().messages(), 31'000u);
}

TEST_F(LookaheadShares, GivingBackKeepsTheOrderOfEveryKey) {
  for (std::uint64_t seed = 1; seed <= 4; ++seed) {
    std::cout << "seed " << seed << '\n' << std::flush;
    SeededRandom random(seed);
    const bool is_strict = seed % 2 == 0;
    const std::size_t body_bytes = seed <= 2 ? 10 : 400;  // the larger ones are spilled to disk
    start(is_strict);
    // The key "a" is in backoff. Messages of other keys pass it, and are still unacknowledged when
    // the lookahead shrinks.
    publish_keys("a");
    ASSERT_EQ(unacked_.size(), 1u);
    requeue(unacked_.begin()->first, 60'000);
    for (int i = 0; i < 30; ++i) {
      std::string keys(1000, 'a');
      for (int j = 0; j < 20; ++j)
        keys[random.below(keys.size())] = i < 20 ? '-' : "-bcdefgh"[random.below(8)];
      publish_keys(keys, body_bytes);
    }
    run(10);
    for (const auto& [number, sequence] : std::map(unacked_)) {
      if (random.below(4) == 0) requeue(number, 5000);
    }
    ASSERT_TRUE(shop_looks_past(15'000));
    ASSERT_LT(status(kBatch).crowded_key().messages(), 18'000u);
    for (int i = 0; i < 5; ++i) take_some(random);
    for (const auto& [number, sequence] : std::map(unacked_)) {
      if (random.below(2) == 0) requeue(number, random.below(2) * 150);
    }
    run(40);
    check_counts();
    if (is_strict) {
      // One delivery at a time would take too long.
      (*definitions[0].mutable_arguments())["x-strict-order"].set_bool_value(false);
      center->add_queue(definitions[0]);
    }
    tick(std::chrono::minutes(1));
    for (int round = 0; round < 2000 && unsettled() > 0 && !HasFatalFailure(); ++round) {
      run(1);
      settle_all(random);
    }
    ASSERT_EQ(unsettled(), 0u);
    run(2);
    check_counts();
  }
}

}  // namespace
}  // namespace segue::node
