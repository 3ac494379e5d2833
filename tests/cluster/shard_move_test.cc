// Shard moves between real processes, with crashes, stalls and restored backups.

#include <fmt/format.h>
#include <gtest/gtest.h>
#include <signal.h>

#include <algorithm>
#include <chrono>
#include <cstdint>
#include <filesystem>
#include <optional>
#include <string>
#include <thread>
#include <utility>

#include "common/monitoring/cluster_health.h"
#include "tests/fakes/eventually.h"
#include "tests/fakes/process_usage.h"
#include "tests/fakes/steady_traffic.h"
#include "tests/fakes/test_cluster.h"

namespace segue::client {
namespace {

/// Three nodes and three shards. Node n1 leads the catalog. `queue_` is in `shard_`, on n2.
class ShardMoveProcesses : public testing::Test {
 protected:
  static constexpr std::uint64_t kLimitMib = 64;

  void SetUp() override {
    cluster_.start_all();
    ConnectionOptions options = cluster_.connection_options();
    options.full_timeout = kLong;
    connection_.emplace(Connection::open(options).value());
    queue_ = queue_on("n2");
    shard_ = admin().declare_queue(queue_).value().shard;
  }
  void TearDown() override {
    if (HasFailure()) fmt::print("{}", cluster_.logs());
  }

  Admin& admin() { return connection_->admin(); }

  std::string queue_on(const std::string& node, const QueueOptions& options = {}) {
    for (;;) {
      std::string name = fmt::format("q{}", ++queues_);
      if (admin().declare_queue(name, options).value().node == node) return name;
    }
  }

  /// Publishes the next `count` numbered messages and waits for their confirms.
  void publish(int count, std::size_t bytes = 1000) {
    for (int i = 0; i < count; ++i) {
      const std::string text = fmt::format("{:<{}}", published_++, bytes);
      ASSERT_TRUE(connection_->publisher().publish(Message::to_queue(queue_, text)));
    }
    ASSERT_TRUE(connection_->publisher().wait_for_confirms(kLong));
  }

  /// Expects that `queue` has every published message, once and in order.
  void expect_all_messages(const std::string& queue) {
    ASSERT_EQ(admin().queue_status(queue).value().ready, published_);
    Consumer consumer = connection_->subscribe(queue).value();
    for (std::uint64_t i = 0; i < published_; ++i) {
      const auto delivery = consumer.next(kLong);
      ASSERT_TRUE(delivery) << i;
      ASSERT_EQ(std::stoull(std::string(delivery->body())), i);
      delivery->ack();
    }
  }

  /// Requests a move, retrying while a restarted node reconnects.
  bool start_move(const std::string& target) {
    v1::ClusterChange change;
    client::add_move(change, shard_, target);
    return eventually([&] { return static_cast<bool>(change_cluster(admin(), change)); });
  }
  bool arrives_at(const std::string& node) {
    return eventually([&] {
      const v1::ShardDescription shard = cluster_status(admin()).value().shards().at(shard_);
      return shard.node() == node && shard.available() && !is_moving(shard);
    });
  }
  bool loses_its_copy(const std::string& node) {
    const std::string path =
        fmt::format("{}/shards/{}/checkpoint", cluster_.data_dir(node), shard_);
    return eventually([&] { return !std::filesystem::exists(path); });
  }

  void restart(const std::string& id) {
    cluster_.kill(id);
    cluster_.launch(id);
    ASSERT_TRUE(cluster_.process(id).wait_for_stderr("node_ready"));
  }
  std::string backup_path() const { return cluster_.directory() + "/backup"; }
  void restore(const std::string& node) {
    cluster_.kill(node);
    std::filesystem::remove_all(cluster_.data_dir(node));
    ASSERT_TRUE(
        cluster_.succeeds({"restore", backup_path() + "/" + node, cluster_.data_dir(node)}));
    cluster_.launch(node);
    ASSERT_TRUE(cluster_.process(node).wait_for_stderr("node_ready"));
  }

  enum class Role { kSource, kTarget, kCatalogLeader };

  /// Moves the shard back and forth under load, and kills `victim` just after a different step each
  /// time. The simulator covers the exact instants between steps.
  void kill_at_each_step(Role victim) {
    SteadyTraffic traffic(cluster_, queue_on("n2"));
    std::string source = "n2";
    std::string target = "n3";
    const auto node = [&](Role role) {
      return role == Role::kSource ? source : role == Role::kTarget ? target : std::string("n1");
    };
    const std::pair<Role, const char*> steps[] = {{Role::kSource, "shard_move_started"},
                                                  {Role::kTarget, "shard_installed"},
                                                  {Role::kSource, "shard_sealed"},
                                                  {Role::kTarget, "shard_resumed"},
                                                  {Role::kSource, "shard_dropped"}};
    for (const auto& [role, event] : steps) {
      SCOPED_TRACE(event);
      ASSERT_NO_FATAL_FAILURE(publish(300));
      Process& witness = cluster_.process(node(role));
      const std::size_t old_log = witness.stderr_text().size();
      ASSERT_TRUE(start_move(target));
      // A step can take less than a millisecond, so poll without a backoff.
      const auto deadline = std::chrono::steady_clock::now() + kLong;
      while (witness.stderr_text().find(event, old_log) == std::string::npos) {
        ASSERT_LT(std::chrono::steady_clock::now(), deadline);
        std::this_thread::sleep_for(std::chrono::microseconds(100));
      }
      ASSERT_NO_FATAL_FAILURE(restart(node(victim)));
      ASSERT_NO_FATAL_FAILURE(publish(10));
      ASSERT_TRUE(arrives_at(target));
      ASSERT_TRUE(loses_its_copy(source));
      ASSERT_TRUE(traffic.makes_progress()) << traffic.failure();
      std::swap(source, target);
    }
    expect_all_messages(queue_);
  }

  TestCluster cluster_{{.shards = 3,
                        .yaml = fmt::format("memory_limit: {}MiB\n{}", kLimitMib, kSmallFiles),
                        .log_level = "info"}};
  std::optional<Connection> connection_;
  std::string queue_;
  std::uint32_t shard_ = 0;
  int queues_ = 0;
  std::uint64_t published_ = 0;
};

TEST_F(ShardMoveProcesses, SurvivesAKillOfTheSourceAtEachStep) {
  kill_at_each_step(Role::kSource);
}

TEST_F(ShardMoveProcesses, SurvivesAKillOfTheTargetAtEachStep) {
  kill_at_each_step(Role::kTarget);
}

TEST_F(ShardMoveProcesses, SurvivesAKillOfTheCatalogLeaderAtEachStep) {
  kill_at_each_step(Role::kCatalogLeader);
}

TEST_F(ShardMoveProcesses, ReturnsToANodeWhoseWalHasRecordsOfTheOldCopy) {
  const std::string dead = queue_on("n1");
  QueueOptions expiring;
  expiring.arguments = {
      {"x-message-ttl", 0}, {"x-dead-letter-exchange", ""}, {"x-dead-letter-routing-key", dead}};
  const std::string durable = queue_on("n2", expiring);
  expiring.durable = false;
  const std::string transient = queue_on("n2", expiring);
  std::uint64_t letters = 0;
  const auto use_shard = [&] {
    publish(20);
    for (const std::string& queue : {durable, transient}) {
      ASSERT_TRUE(connection_->publisher().publish_confirmed(Message::to_queue(queue, "m")).get());
      ++letters;
    }
    ASSERT_TRUE(eventually([&] { return admin().queue_status(dead).value().ready == letters; }));
  };
  ASSERT_NO_FATAL_FAILURE(use_shard());
  for (const char* const node : {"n3", "n2"}) {
    ASSERT_TRUE(cluster_.move_shard(shard_, node));
    ASSERT_NO_FATAL_FAILURE(use_shard());
  }
  for (const char* const node : {"n2", "n3"}) {
    cluster_.kill(node);
    EXPECT_TRUE(cluster_.succeeds({"check", cluster_.data_dir(node)}));
    cluster_.launch(node);
  }
  ASSERT_NO_FATAL_FAILURE(use_shard());
  EXPECT_TRUE(arrives_at("n2"));
  expect_all_messages(queue_);
}

TEST_F(ShardMoveProcesses, BoundsWalAndMemoryWithALargeBacklogAndAStalledTarget) {
  constexpr std::size_t kMessageBytes = 32 << 10;
  constexpr int kPerMib = 32;
  SteadyTraffic moving(cluster_, queue_on("n2"));
  const std::string neighbour = queue_on("n1");
  ASSERT_TRUE(cluster_.move_shard(admin().declare_queue(neighbour).value().shard, "n2"));
  SteadyTraffic staying(cluster_, neighbour);
  ASSERT_NO_FATAL_FAILURE(publish(kLimitMib * kPerMib, kMessageBytes));
  ASSERT_TRUE(start_move("n3"));
  ASSERT_TRUE(cluster_.process("n2").wait_for_stderr("shard_move_started"));

  // The target's own shard has no leader while the target is stopped.
  cluster_.process("n3").kill(SIGSTOP);
  ASSERT_NO_FATAL_FAILURE(publish(32 * kPerMib, kMessageBytes));
  EXPECT_TRUE(staying.makes_progress()) << staying.failure();
  // Each WAL file has 1 MiB.
  const std::filesystem::directory_iterator wal(cluster_.data_dir("n2") + "/wal");
  EXPECT_LT(std::distance(begin(wal), end(wal)), 24);
  cluster_.process("n3").kill(SIGCONT);

  ASSERT_TRUE(arrives_at("n3"));
  EXPECT_TRUE(moving.makes_progress()) << moving.failure();
  for (const char* const node : {"n2", "n3"}) {
    EXPECT_LE(ProcessUsage::of(cluster_.process(node).pid()).peak_kib, kLimitMib << 10) << node;
  }
  expect_all_messages(queue_);
}

TEST_F(ShardMoveProcesses, ARestoredSourceDoesNotServeItsOldCopy) {
  const std::uint32_t staying = admin().declare_queue(queue_on("n1")).value().shard;
  ASSERT_TRUE(cluster_.move_shard(staying, "n2"));
  ASSERT_NO_FATAL_FAILURE(publish(10));
  // A clean stop ensures that the backup's catalog places both shards on n2.
  ASSERT_EQ(cluster_.process("n2").terminate(), 0);
  ASSERT_TRUE(cluster_.succeeds({"backup", cluster_.data_dir("n2"), backup_path() + "/n2"}));
  cluster_.start("n2");
  ASSERT_TRUE(start_move("n3"));
  ASSERT_TRUE(arrives_at("n3"));
  ASSERT_NO_FATAL_FAILURE(publish(10));

  // Without the catalog leader, n2 cannot know which of its two shards it still owns.
  cluster_.kill("n1");
  ASSERT_NO_FATAL_FAILURE(restore("n2"));
  std::optional<v1::ShardReport> report;
  ASSERT_TRUE(eventually([&] {
    const auto status = shard_status(admin());
    if (status && status->shards().at(staying).has_report())
      report = status->shards(staying).report();
    return report.has_value();
  }));
  EXPECT_FALSE(report->serving());
  EXPECT_NE(report->problem().find("restored"), std::string::npos) << report->problem();
  ASSERT_NO_FATAL_FAILURE(publish(10));

  cluster_.start("n1");
  ASSERT_TRUE(arrives_at("n3"));
  EXPECT_TRUE(cluster_.process("n2").wait_for_stderr("shard_dropped"));
  expect_all_messages(queue_);
}

TEST_F(ShardMoveProcesses, ARestoredTargetDoesNotServeTheShardAsEmpty) {
  ASSERT_NO_FATAL_FAILURE(publish(10));
  ASSERT_TRUE(cluster_.succeeds({"backup", "--online", backup_path()}));
  ASSERT_TRUE(cluster_.move_shard(shard_, "n3"));
  ASSERT_NO_FATAL_FAILURE(restore("n3"));
  EXPECT_TRUE(cluster_.process("n3").wait_for_stderr("shard_not_served"));
  EXPECT_TRUE(eventually([&] {
    const v1::ClusterStatusOk status = shard_status(admin()).value();
    return !status.shards().at(shard_).available() &&
           std::ranges::count_if(status.shards(), &v1::ShardDescription::available) == 2;
  }));

  cluster_.kill("n3");
  Process accept("segue-node", {"--config", cluster_.config(), "--id", "n3", "--accept-data-loss"});
  ASSERT_EQ(accept.wait(kLong), 0) << accept.stderr_text();
  cluster_.start("n3");
  published_ = 0;
  ASSERT_NO_FATAL_FAILURE(publish(3));
  expect_all_messages(queue_);
}

}  // namespace
}  // namespace segue::client
