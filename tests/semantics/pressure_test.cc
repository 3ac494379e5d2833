// Rule 35 of docs/reference/semantics/: backpressure affects only the overloaded node's shards.

#include <fcntl.h>
#include <sys/file.h>
#include <unistd.h>

#include <cstdlib>
#include <fstream>
#include <future>
#include <mutex>

#include "tests/fakes/eventually.h"
#include "tests/fakes/preload.h"
#include "tests/semantics/semantics_fixture.h"

namespace segue::client {
namespace {

/// Records a connection's blocked and unblocked notifications. Thread-safe.
class BlockedRecorder {
 public:
  void listen(ConnectionOptions& options) {
    options.on_blocked = [this](const BlockedState& state) {
      const std::lock_guard lock(mutex_);
      states_.push_back(state);
    };
  }
  /// Waits until the latest notification matches `blocked`, and returns it.
  BlockedState wait_for(bool blocked, std::chrono::milliseconds timeout) {
    if (!eventually([&] { return is(blocked); }, timeout)) {
      ADD_FAILURE() << "the client was never " << (blocked ? "blocked" : "unblocked");
      return {};
    }
    const std::lock_guard lock(mutex_);
    return states_.back();
  }
  bool is(bool blocked) {
    const std::lock_guard lock(mutex_);
    return !states_.empty() && states_.back().blocked == blocked;
  }

 private:
  std::mutex mutex_;
  std::vector<BlockedState> states_;
};

class Pressure : public Semantics {
 protected:
  Pressure()
      : Semantics(
            "memory_limit: 64MiB\n"
            "storage:\n  data_dir: ${DATA}\n"
            "  free_disk_limit: ${TEST_FREE_DISK_LIMIT:-16MiB}\n"
            "  wal_file_bytes: 4MiB\n  wal_reserve_bytes: 4MiB\n  checkpoint_wal_bytes: 16MiB\n"
            "  segment_bytes: 1MiB\n"
            "limits:\n  max_message_bytes: 256KiB\n  max_frame_bytes: 1MiB\n") {}

  /// A queue and its shard.
  struct Placement {
    std::string queue;
    std::uint32_t shard = 0;
  };
  std::map<std::string, Placement> a_queue_of_each_node() {
    std::map<std::string, Placement> placements;
    for (int i = 0; placements.size() < 2; ++i) {
      const std::string name = "q" + std::to_string(i);
      queue(name);
      const auto status = admin().queue_status(name);
      placements[status->node] = {name, status->shard};
    }
    return placements;
  }
  /// Returns the node that is not the catalog leader.
  std::string other_node() { return cluster().node_ids()[1]; }
};

TEST_F(Pressure, Line35OnlyTheNodeWithoutDiskSpaceRejects) {
  const auto placements = a_queue_of_each_node();
  const Placement blocked = placements.at(other_node());
  const Placement free = placements.at(cluster().node_ids()[0]);
  publish_routed("", blocked.queue, "before");
  cluster().kill(other_node());
  cluster().start(other_node(), {"TEST_FREE_DISK_LIMIT=16TiB"});
  const PublishOutcome outcome = publish("", blocked.queue, "refused");
  EXPECT_FALSE(outcome.confirmed);
  EXPECT_EQ(outcome.error, ErrorCode::kShardBlocked);
  EXPECT_NE(outcome.text.find("shard " + std::to_string(blocked.shard)), std::string::npos)
      << outcome.text;
  EXPECT_NE(outcome.text.find("disk"), std::string::npos) << outcome.text;
  publish_routed("", free.queue, "taken");
  EXPECT_EQ(take(free.queue), (Bodies{"taken"}));
  // The blocked queue can still be consumed.
  EXPECT_EQ(take(blocked.queue), (Bodies{"before"}));
  const auto status = cluster_status(admin());
  ASSERT_TRUE(status);
  for (const v1::ShardDescription& shard : status->shards()) {
    EXPECT_EQ(shard.blocked_reason().empty(), shard.node() != other_node()) << shard.shard();
  }
  // Restart with the normal disk limit. Stop cleanly, because after a kill the message consumed
  // above could reappear.
  ASSERT_EQ(cluster().process(other_node()).terminate(), 0) << cluster().logs();
  cluster().start(other_node());
  publish_routed("", blocked.queue, "after");
  EXPECT_EQ(take(blocked.queue), (Bodies{"after"}));
}

TEST_F(Pressure, Line35ClientIsNotifiedOfBlockedShardsAndTheReason) {
  const auto placements = a_queue_of_each_node();
  const Placement waits = placements.at(other_node());
  const Placement free = placements.at(cluster().node_ids()[0]);
  BlockedRecorder recorder;
  ConnectionOptions options = cluster().connection_options("publisher");
  recorder.listen(options);
  auto publisher = Connection::open(options);
  ASSERT_TRUE(publisher);
  cluster().kill(other_node());
  auto outcome = publisher->publisher().publish_confirmed(Message::to_queue(waits.queue, "waits"));
  const BlockedState state = recorder.wait_for(true, kLong);
  EXPECT_EQ(state.shards, (std::vector<std::uint32_t>{waits.shard}));
  EXPECT_NE(state.reason.find(other_node()), std::string::npos) << state.reason;
  // The same session can still publish to other shards.
  EXPECT_TRUE(publisher->publisher().publish_confirmed(Message::to_queue(free.queue, "m")).get());
  cluster().start(other_node());
  EXPECT_TRUE(outcome.get());
  recorder.wait_for(false, kLong);
  EXPECT_EQ(take(waits.queue), (Bodies{"waits"}));
}

// A node that cannot flush segments keeps new messages in memory until it reaches its limit.
TEST_F(Pressure, Line35MemoryLimitBlocksOneNodeUntilMessagesAreConsumed) {
  const auto placements = a_queue_of_each_node();
  const Placement full = placements.at(other_node());
  const Placement free = placements.at(cluster().node_ids()[0]);
  const std::string stuck = cluster().directory() + "/sync-waits";
  cluster().kill(other_node());
  cluster().start(other_node(), preload(SEGUE_FAILING_SYNC, "SEGUE_TEST_SYNC_WAITS=" + stuck));
  const int lock = ::open(stuck.c_str(), O_RDWR | O_CREAT | O_CLOEXEC, 0600);
  ASSERT_GE(lock, 0);
  ASSERT_EQ(::flock(lock, LOCK_EX), 0);
  ASSERT_EQ(::write(lock, ".data", 5), 5);
  BlockedRecorder recorder;
  ConnectionOptions options = cluster().connection_options("publisher");
  recorder.listen(options);
  auto publisher = Connection::open(options);
  ASSERT_TRUE(publisher);
  std::vector<std::future<Result<Confirmation>>> outcomes;
  const std::string body(16 << 10, 'x');
  constexpr std::size_t kTooMany = 4'000;  // this many bodies would fill the node's memory_limit
  while (!recorder.is(true) && outcomes.size() < kTooMany) {
    outcomes.push_back(
        publisher->publisher().publish_confirmed(Message::to_queue(full.queue, body)));
    // Pace the publishes so that few are in flight when the node blocks.
    if (outcomes.size() % 16 == 0) outcomes.back().wait_for(std::chrono::milliseconds(200));
  }
  const BlockedState state = recorder.wait_for(true, kLong);
  EXPECT_EQ(state.shards, (std::vector<std::uint32_t>{full.shard}));
  EXPECT_NE(state.reason.find("memory"), std::string::npos) << state.reason;
  EXPECT_NE(state.reason.find(other_node()), std::string::npos) << state.reason;
  EXPECT_GT(state.timeout.count(), 0);
  const auto status = cluster_status(admin());
  ASSERT_TRUE(status);
  for (const v1::ShardDescription& shard : status->shards()) {
    EXPECT_EQ(shard.blocked_reason().find("memory") != std::string::npos,
              shard.node() == other_node())
        << shard.shard() << ": " << shard.blocked_reason();
  }
  // The session can still publish to other shards and consume from the blocked one.
  EXPECT_TRUE(publisher->publisher().publish_confirmed(Message::to_queue(free.queue, "m")).get());
  EXPECT_EQ(take(free.queue), (Bodies{"m"}));
  EXPECT_TRUE(recorder.is(true));
  auto consumer = connection().subscribe(full.queue, ConsumerOptions{});
  ASSERT_TRUE(consumer);
  std::size_t taken = 0;
  const auto deadline = std::chrono::steady_clock::now() + kLong;
  while (!recorder.is(false) && std::chrono::steady_clock::now() < deadline) {
    const auto delivery = consumer->next(std::chrono::milliseconds(10));
    if (!delivery) continue;
    delivery->ack();
    ++taken;
  }
  EXPECT_TRUE(recorder.is(false)) << taken << " of " << outcomes.size() << " taken";
  for (auto& outcome : outcomes) EXPECT_TRUE(outcome.get());
  // Releasing the lock unblocks the node's disk syncs, so the messages that were being flushed can
  // be delivered.
  ::close(lock);
  for (; taken < outcomes.size(); ++taken) {
    const auto delivery = consumer->next(kLong);
    ASSERT_TRUE(delivery) << taken << " of " << outcomes.size();
    delivery->ack();
  }
  EXPECT_TRUE(
      publisher->publisher().publish_confirmed(Message::to_queue(full.queue, "after")).get());
}

}  // namespace
}  // namespace segue::client
