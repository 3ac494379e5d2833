// After a failed sync the state of the written data is unknown, so the node must stop.

#include <gtest/gtest.h>

#include <algorithm>
#include <filesystem>
#include <future>
#include <string>
#include <vector>

#include "tests/fakes/preload.h"
#include "tests/fakes/test_cluster.h"

namespace segue::client {
namespace {

using std::chrono::seconds;

struct SyncTarget {
  const char* name;
  const char* path_part;  // part of the path of the file whose sync fails
};

class FailingSync : public testing::TestWithParam<SyncTarget> {
 protected:
  static constexpr std::size_t kBody = 16 << 10;
  static constexpr std::size_t kWindow = 64;
  static constexpr std::size_t kMaxMessages = 20'000;

  static TestCluster::Options options() {
    return {.nodes = 1,
            .shards = 1,
            .yaml =
                "memory_limit: 64MiB\nstorage:\n  data_dir: ${DATA}\n  wal_file_bytes: 4MiB\n"
                "  wal_reserve_bytes: 4MiB\n  checkpoint_wal_bytes: 8MiB\n"
                "  segment_bytes: 1MiB\n  free_disk_limit: 16MiB\n"
                "limits:\n  max_message_bytes: 256KiB\n  max_frame_bytes: 1MiB\n"
                "timeouts:\n  shard_unavailable_timeout: 1s\n",
            .log_level = "error"};
  }
  void SetUp() override {
    cluster_.start("n1", preload(SEGUE_FAILING_SYNC, "SEGUE_TEST_SYNC_FAILS=" + control_file_));
    cluster_.start("r1");
  }
  static std::string body(std::size_t number) {
    std::string text = std::to_string(number);
    text.resize(kBody, ' ');
    return text;
  }
  /// Publishes kWindow messages and counts the confirms before the first rejection. Returns false
  /// if a message was rejected.
  bool publish(Connection& connection) {
    std::vector<std::future<Result<Confirmation>>> outcomes;
    for (std::size_t i = 0; i < kWindow; ++i) {
      outcomes.push_back(
          connection.publisher().publish_confirmed(Message::to_queue("q", body(confirmed_ + i))));
    }
    return std::all_of(outcomes.begin(), outcomes.end(),
                       [this](std::future<Result<Confirmation>>& outcome) {
                         if (!outcome.get()) return false;
                         ++confirmed_;
                         return true;
                       });
  }

  TestCluster cluster_{options()};
  const std::string control_file_ = cluster_.directory() + "/sync-fails";
  std::size_t confirmed_ = 0;
};

TEST_P(FailingSync, StopsTheNodeAndLosesNothingConfirmed) {
  Connection connection = cluster_.connect();
  ASSERT_TRUE(connection.admin().declare_queue("q"));
  ASSERT_TRUE(publish(connection)) << cluster_.logs();
  TempDir staging;
  std::filesystem::rename(staging.write("order", GetParam().path_part), control_file_);
  Process& node = cluster_.process("n1");
  const bool catalog = std::string(GetParam().path_part) == "/catalog.db";
  while (!node.wait(std::chrono::milliseconds(0)) && confirmed_ < kMaxMessages) {
    if (catalog) (void)connection.admin().declare_queue("q" + std::to_string(confirmed_));
    if (!publish(connection)) break;
  }
  ASSERT_EQ(node.wait(seconds(30)), 71) << confirmed_ << " confirmed\n" << cluster_.logs();
  EXPECT_NE(node.stderr_text().find(GetParam().path_part), std::string::npos) << node.stderr_text();

  std::filesystem::remove(control_file_);
  cluster_.start("n1");
  auto consumer = connection.subscribe("q", {.prefetch = 256});
  ASSERT_TRUE(consumer) << consumer.error().to_string();
  for (std::size_t i = 0; i < confirmed_; ++i) {
    const auto delivery = consumer.value().next(seconds(20));
    ASSERT_TRUE(delivery) << i << ": " << delivery.error().to_string() << cluster_.logs();
    ASSERT_EQ(delivery.value().body(), body(i));
    delivery.value().ack();
  }
}

INSTANTIATE_TEST_SUITE_P(Files, FailingSync,
                         testing::Values(SyncTarget{"Log", "/wal/"}, SyncTarget{"Data", ".data"},
                                         SyncTarget{"Index", ".index"},
                                         SyncTarget{"Checkpoint", "/checkpoint"},
                                         SyncTarget{"Catalog", "/catalog.db"}),
                         [](const auto& param) { return std::string(param.param.name); });

}  // namespace
}  // namespace segue::client
