// A node must report files that disappeared while it was stopped, and must not delete others.

#include <gtest/gtest.h>

#include <filesystem>
#include <optional>
#include <string>

#include "tests/fakes/filled_queue.h"
#include "tests/fakes/test_cluster.h"

namespace segue::client {
namespace {

namespace fs = std::filesystem;
constexpr int kInFiles = 4'000;

/// A one-node cluster whose queue "q" holds kInFiles messages.
class LostFiles : public ::testing::Test {
 protected:
  LostFiles() : cluster_(options()) {}

  static TestCluster::Options options() {
    TestCluster::Options options{.routers = 1, .nodes = 1, .shards = 2};
    options.yaml = kSmallFiles;
    return options;
  }
  void SetUp() override {
    cluster_.start_all();
    ConnectionOptions client_options = cluster_.connection_options();
    client_options.full_timeout = kLong;
    connection_.emplace(Connection::open(client_options).value());
    ASSERT_TRUE(connection_->admin().declare_queue("q"));
    ASSERT_TRUE(fill(*connection_, "q", kInFiles));
  }

  fs::path data(const std::string& name) const { return cluster_.data_dir("n1") + "/" + name; }
  fs::path kept() const { return cluster_.directory() + "/kept"; }
  void expect_refused(const std::string& reason) {
    cluster_.launch("n1");
    EXPECT_EQ(cluster_.process("n1").wait(), 71);
    EXPECT_NE(cluster_.process("n1").stderr_text().find(reason), std::string::npos)
        << cluster_.process("n1").stderr_text();
  }
  std::uint64_t ready_after_start() {
    cluster_.start("n1");
    const auto status = connection_->admin().queue_status("q");
    EXPECT_TRUE(status) << status.error().to_string();
    return status ? status->ready : 0;
  }

  TestCluster cluster_;
  std::optional<Connection> connection_;
};

TEST_F(LostFiles, MissingShardsPreventStartupUntilRestored) {
  ASSERT_EQ(cluster_.process("n1").terminate(), 0);
  fs::rename(data("shards"), kept());
  expect_refused("checkpoint is missing");
  fs::remove_all(data("shards"));
  fs::rename(kept(), data("shards"));
  EXPECT_EQ(ready_after_start(), static_cast<std::uint64_t>(kInFiles));
}

TEST_F(LostFiles, MissingWalAfterAKillPreventsStartup) {
  cluster_.process("n1").kill_now();
  fs::rename(data("wal"), kept());
  expect_refused("/log_ends");
  fs::remove_all(data("wal"));
  fs::rename(kept(), data("wal"));
  EXPECT_EQ(ready_after_start(), static_cast<std::uint64_t>(kInFiles));
}

TEST_F(LostFiles, MissingWalAfterACleanStopLosesNothing) {
  ASSERT_EQ(cluster_.process("n1").terminate(), 0);
  fs::remove_all(data("wal"));
  EXPECT_EQ(ready_after_start(), static_cast<std::uint64_t>(kInFiles));
}

TEST_F(LostFiles, MissingSegmentIsLoggedAndOtherMessagesRemain) {
  ASSERT_EQ(cluster_.process("n1").terminate(), 0);
  fs::path removed;
  for (const auto& entry : fs::recursive_directory_iterator(data("shards"))) {
    if (entry.path().extension() == ".data") removed = entry.path();
  }
  ASSERT_FALSE(removed.empty());
  fs::remove(removed);
  const std::uint64_t ready = ready_after_start();
  EXPECT_LT(ready, static_cast<std::uint64_t>(kInFiles));
  EXPECT_GT(ready, 0u);
  const std::string lost =
      "event=messages_lost queue=q queue_id=1 messages=" + std::to_string(kInFiles - ready);
  const std::string text = cluster_.process("n1").stderr_text();
  EXPECT_NE(text.find(lost), std::string::npos) << text;
  EXPECT_NE(text.find(removed.filename().string()), std::string::npos) << text;
}

}  // namespace
}  // namespace segue::client
