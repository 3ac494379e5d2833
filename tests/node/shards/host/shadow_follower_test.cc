#include <fmt/format.h>
#include <gtest/gtest.h>

#include <chrono>
#include <cstdlib>
#include <iostream>
#include <map>
#include <memory>
#include <random>
#include <string>
#include <utility>

#include "tests/node/shards/host/movable_node.h"

namespace segue::node {
namespace {

/// Runs the same random operations on a shard that keeps moving and on one that never does. The
/// moving shard has a follower with another clock and memory limit.
class ShadowRun {
 public:
  explicit ShadowRun(std::uint64_t seed) : random_(seed) {
    for (MovableNode* node : {&control_, leader_.get()}) {
      std::uint64_t id = 0;
      for (const bool durable : {true, false}) {
        node->declare_with(++id, durable, {{"x-max-priority", 2}, {"x-retry-delay", 1500}});
        node->declare_with(++id, durable,
                           {{"x-message-ttl", 3000}, {"x-deduplication-window", 4000}});
        node->declare_with(
            ++id, durable, {{"x-max-length", 4}, {"x-delivery-limit", 1}},
            {{"x-overflow", "reject-publish-dlx"}, {"x-dead-letter-exchange", "dead"}});
      }
    }
  }

  void step() {
    const std::uint64_t operation = random_();
    ASSERT_EQ(operate(*leader_, operation), operate(control_, operation));
    ++seq_;
    if (random_() % 6 == 0) advance_move();  // with the operation's entries still uncommitted
    control_.run();
    leader_->run();
    if (follower_) disturb_follower();
    ASSERT_EQ(counts(*leader_), counts(control_));
  }

 private:
  static constexpr std::uint64_t kQueues = 6;

  /// Runs the operation that `seed` selects, and returns what the client saw.
  std::string operate(MovableNode& node, std::uint64_t seed) const {
    std::minstd_rand choose(static_cast<std::uint32_t>(seed));
    const std::uint64_t queue = 1 + choose() % kQueues;
    const auto kind = choose() % 40;
    if (kind < 14) {
      v1::Properties properties;
      properties.set_priority(static_cast<std::uint32_t>(choose() % 3));
      if (queue % 3 == 1 && choose() % 3 == 0) properties.set_delay_ms(2000);
      (*properties.mutable_headers())["x-deduplication-id"].set_string_value(
          std::to_string(choose() % 6));
      node.send(kind < 2 ? 1 + choose() % seq_ : seq_, {queue, queue % kQueues + 1}, properties);
    } else if (kind < 18) {
      node.tick(std::chrono::seconds(1));
      node.run();
    } else if (kind == 18) {
      return std::to_string(node.purge(queue).reply.purged());
    } else if (const auto got = node.get(queue, queue).messages; !got.empty()) {
      constexpr v1::Outcome kOutcomes[] = {v1::OUTCOME_ACK, v1::OUTCOME_REQUEUE, v1::OUTCOME_REJECT,
                                           v1::OUTCOME_RELEASE, v1::OUTCOME_EXTEND};
      node.settle(queue, got[0].number, got[0].number, kOutcomes[choose() % 5]);
      return fmt::format("{} {} {}", got[0].body, got[0].redelivered, got[0].delivery_count);
    }
    return {};
  }

  void advance_move() {
    if (!follower_) {
      follower_ = std::make_unique<MovableNode>();
      follower_->options.memory_limit = random_() % 2 == 0 ? 256 << 10 : 64 << 20;
      return follower_->follow(*leader_);
    }
    if (random_() % 5 == 0) {
      leader_->host().end_export(MovableNode::kId);
      return follower_.reset();
    }
    const v1::ShardHandover handover = leader_->seal();
    follower_->clock = leader_->clock;
    follower_->catch_up();
    if (random_() % 2 == 0) {
      ASSERT_EQ(digest(*follower_), digest(*leader_));
    }
    if (random_() % 3 > 0) std::swap(leader_, follower_);
    leader_->lead(leader_->shard_status().epoch + 1, &handover);
    follower_.reset();
    // No router joins the new leader, so unacknowledged messages are released.
    control_.center->on_peer_lost(kRouter);
    leader_->center->on_peer_lost(kRouter);
  }

  void disturb_follower() {
    if (random_() % 2 == 0) follower_->catch_up();
    if (random_() % 8 == 0) follower_->checkpoint();
    if (random_() % 8 == 0) leader_->checkpoint();
    const std::int64_t skew_ms = random_() % 2 == 0 ? 86'400'000 : -86'400'000;
    follower_->center->on_tick(follower_->clock.now(), follower_->clock.wall_ms() + skew_ms);
  }

  static std::string counts(MovableNode& node) {
    // Expired messages leave the counts at the next sweep.
    node.tick(std::chrono::milliseconds(500));
    node.run();
    std::string text;
    for (std::uint64_t id = 1; id <= kQueues; ++id) {
      const v1::QueueDescription queue = node.status(id);
      text += fmt::format("{}: {} ready, {} unacked, {} delayed, {} dead, {} bytes\n", id,
                          queue.ready(), queue.unacked(), queue.delayed(), queue.dead_lettering(),
                          queue.bytes());
    }
    node.output->replies.clear();
    return text;
  }

  /// Returns the logged state by lane id, with the shard's own state under id 0.
  static std::map<std::uint64_t, std::string> digest(MovableNode& node) {
    node.checkpoint();
    v1::ShardState state;
    EXPECT_TRUE(state.ParseFromString(node.disk.checkpoint_state(MovableNode::kId)));
    std::map<std::uint64_t, std::string> parts;
    for (v1::QueueState& lane : *state.mutable_queues()) {
      if (lane.next_sequence() == 1) continue;
      // Replicas discard elapsed backoffs and expired ids at different times.
      lane.clear_resting();
      lane.clear_dedupe();
      lane.clear_arrivals();  // each replica reads its own clock
      std::string& text = parts[lane.queue_id()] = lane.ShortDebugString();
      for (const Sequence sequence : node.disk.stored_sequences(QueueId{lane.queue_id()})) {
        text += fmt::format(" {}", sequence.value);
      }
    }
    state.clear_queues();
    parts[0] = state.ShortDebugString();
    return parts;
  }

  std::mt19937_64 random_;
  std::uint64_t seq_ = 1;
  MovableNode control_;
  std::unique_ptr<MovableNode> leader_ = std::make_unique<MovableNode>();
  std::unique_ptr<MovableNode> follower_;
};

TEST(ShadowFollowerTest, AMovingShardBehavesLikeOneThatStays) {
  const std::uint64_t seeds = std::getenv("SEGUE_SOAK") != nullptr ? 400 : 10;
  for (std::uint64_t seed = 1; seed <= seeds; ++seed) {
    std::cout << "seed " << seed << std::endl;
    ShadowRun run(seed);
    for (int step = 0; step < 300; ++step) ASSERT_NO_FATAL_FAILURE(run.step()) << "step " << step;
  }
}

}  // namespace
}  // namespace segue::node
