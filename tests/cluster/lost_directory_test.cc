// A lost or outdated data directory must be detected, and one command must recover from it.

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <filesystem>
#include <initializer_list>
#include <string>

#include "tests/fakes/eventually.h"
#include "tests/fakes/test_cluster.h"

namespace segue::client {
namespace {

namespace fs = std::filesystem;

/// A running cluster whose catalog leader is n1.
class LostDirectory : public testing::Test {
 protected:
  explicit LostDirectory(int nodes = 2) : cluster_({.routers = 1, .nodes = nodes, .shards = 4}) {}

  void SetUp() override { cluster_.start_all(); }
  void stop(std::initializer_list<const char*> ids) {
    for (const char* const id : ids)
      EXPECT_EQ(cluster_.process(id).terminate(), 0) << cluster_.logs();
  }
  void start_healthy(std::initializer_list<const char*> ids) {
    for (const char* const id : ids) cluster_.start(id);
    EXPECT_TRUE(cluster_.wait_ready()) << cluster_.logs();
  }
  void expect_refused(const std::string& node, const std::string& reason) {
    cluster_.launch(node);
    EXPECT_EQ(cluster_.process(node).wait(), 73);
    EXPECT_THAT(cluster_.process(node).stderr_text(), testing::HasSubstr(reason));
    EXPECT_FALSE(fs::exists(cluster_.data_dir(node)));
  }
  void run_once(const std::string& node, const std::string& flag, int exit_code = 0) {
    Process process("segue-node", {"--config", cluster_.config(), "--id", node, flag});
    EXPECT_EQ(process.wait(), exit_code) << process.stderr_text();
  }
  /// Removes the data directory together with the marker file beside it.
  void lose_volume(const std::string& node) {
    fs::remove_all(cluster_.data_dir(node));
    EXPECT_TRUE(fs::remove(cluster_.data_dir(node) + ".started"));
  }
  void back_up(const char* node) {
    stop({node});
    fs::copy(cluster_.data_dir(node), cluster_.directory() + "/copy", fs::copy_options::recursive);
    start_healthy({node});
  }
  /// Puts the copy back like an image of the volume, which leaves no evidence of the later run.
  void restore(const std::string& node) {
    fs::remove(cluster_.data_dir(node) + ".log_ends");
    fs::remove_all(cluster_.data_dir(node));
    fs::rename(cluster_.directory() + "/copy", cluster_.data_dir(node));
  }

  /// Declares queues until one is placed on `node`, and returns its name.
  std::string queue_on(const std::string& node, const QueueOptions& options = {}) {
    Connection connection = cluster_.connect();
    for (;;) {
      const DeclaredQueue queue =
          connection.admin().declare_queue("q" + std::to_string(++queues_), options).value();
      if (queue.node == node) return queue.name;
    }
  }
  /// Publishes one message and returns `queue`.
  std::string filled(const std::string& queue) {
    EXPECT_TRUE(
        cluster_.connect().publisher().publish_confirmed(Message::to_queue(queue, "m")).get());
    return queue;
  }
  /// Returns the number of ready messages, or -1 if the queue does not exist.
  int ready(const std::string& queue) {
    const auto status = cluster_.connect().admin().queue_status(queue);
    return status ? static_cast<int>(status->ready) : -1;
  }

  TestCluster cluster_;
  int queues_ = 0;
};

TEST_F(LostDirectory, EmptyNodeStartsOnlyAfterTheLossIsAccepted) {
  for (const auto& [node, other] : {std::pair{"n2", "n1"}, std::pair{"n1", "n2"}}) {
    const std::string lost = filled(queue_on(node));
    const std::string kept = filled(queue_on(other));
    stop({node});
    lose_volume(node);
    expect_refused(node, "--accept-data-loss");
    run_once(node, "--recover-catalog", 73);
    run_once(node, "--accept-data-loss");
    start_healthy({node});
    EXPECT_EQ(ready(filled(lost)), 1);
    EXPECT_EQ(ready(kept), 1);
  }
}

TEST_F(LostDirectory, EmptyFollowerWaitsForTheLeader) {
  filled(queue_on("n2"));
  stop({"n1", "n2"});
  lose_volume("n2");
  run_once("n2", "--accept-data-loss", 69);
  cluster_.start("n2");
  ASSERT_TRUE(cluster_.process("n2").wait_for_stderr("waiting_for_catalog_leader"));
  cluster_.launch("n1");
  EXPECT_EQ(cluster_.process("n2").wait(), 73) << cluster_.logs();
}

TEST_F(LostDirectory, EmptyLeaderThatStartsAloneServesNothing) {
  const std::string kept = filled(queue_on("n2"));
  stop({"n1", "n2"});
  lose_volume("n1");
  cluster_.launch("n1");
  const auto declared = cluster_.connect().admin().declare_queue("new");
  ASSERT_FALSE(declared);
  EXPECT_THAT(declared.error().text, testing::HasSubstr("was lost"));
  stop({"r1", "n1"});
  cluster_.start("n1");
  cluster_.start("r1");
  Process declare("segue", {"queue", "declare", "new", "--timeout", "3s"},
                  {"SEGUE_ROUTER=" + cluster_.endpoint("r1")});
  EXPECT_EQ(declare.wait(), 69) << declare.stderr_text();

  cluster_.launch("n2");
  ASSERT_TRUE(cluster_.process("n2").wait_for_stderr("catalog_leader_is_behind"));
  stop({"n1"});
  run_once("n1", "--recover-catalog", 73);
  run_once("n1", "--accept-data-loss");
  start_healthy({"n1"});
  EXPECT_EQ(ready(kept), 1);
}

TEST_F(LostDirectory, OneCommandRecoversAnOutdatedOrDamagedCatalog) {
  const std::string old = filled(queue_on("n1"));
  back_up("n1");
  const std::string newer = filled(queue_on("n2"));
  stop({"n1"});
  restore("n1");
  run_once("n1", "--recover-catalog");
  start_healthy({"n1"});
  // The leader's WAL now skips the recovered entries, which must not prevent the next recovery.
  const std::string newest = filled(queue_on("n2"));
  stop({"n1"});
  fs::resize_file(cluster_.data_dir("n1") + "/catalog.db", 5000);
  run_once("n1", "--recover-catalog");
  start_healthy({"n1"});
  for (const std::string& queue : {old, newer, newest}) EXPECT_EQ(ready(queue), 1) << queue;
}

TEST_F(LostDirectory, DeadLettersOfARestoredNodeAreNotTakenForDuplicates) {
  const std::string target = queue_on("n1");
  QueueOptions options;
  options.arguments = {
      {"x-message-ttl", 1}, {"x-dead-letter-exchange", ""}, {"x-dead-letter-routing-key", target}};
  const std::string source = queue_on("n2", options);
  back_up("n2");
  filled(source);
  ASSERT_TRUE(eventually([&] { return ready(target) == 1; }));
  stop({"n2"});
  restore("n2");
  start_healthy({"n2"});
  filled(source);
  EXPECT_TRUE(eventually([&] { return ready(target) == 2; }));
}

class LostOnlyDirectory : public LostDirectory {
 protected:
  LostOnlyDirectory() : LostDirectory(1) {}
};

TEST_F(LostOnlyDirectory, IsDetectedWithoutOtherNodes) {
  stop({"r1", "n1"});
  fs::remove_all(cluster_.data_dir("n1"));
  expect_refused("n1", "n1.started");
  run_once("n1", "--accept-data-loss");
  start_healthy({"n1", "r1"});
}

/// The leader was restored from a backup, and created queues while n2 was stopped.
class DivergedCatalogs : public LostDirectory {
 protected:
  void SetUp() override {
    LostDirectory::SetUp();
    common_on_n1_ = filled(queue_on("n1"));
    common_on_n2_ = filled(queue_on("n2"));
    back_up("n1");
    const int at_backup = queues_;
    original_ = filled(queue_on("n2"));
    const int lost_entries = queues_ - at_backup;
    stop({"r1", "n1", "n2"});
    restore("n1");
    cluster_.start("n1");
    cluster_.start("r1");
    // Give the leader the higher index, so that indexes alone do not reveal the conflict.
    for (int i = 0; i < lost_entries; ++i) forked_on_n2_ = queue_on("n2");
    forked_on_n1_ = filled(queue_on("n1"));
  }
  void expect_detected(const std::string& reason) {
    cluster_.launch("n2");
    EXPECT_TRUE(cluster_.process("n2").wait_for_stderr(reason)) << cluster_.logs();
    Connection connection = cluster_.connect();
    EXPECT_TRUE(eventually(
        [&] { return !cluster_status(connection.admin()).value().catalog_available(); }));
  }

  std::string common_on_n1_, common_on_n2_, original_, forked_on_n1_, forked_on_n2_;
};

TEST_F(DivergedCatalogs, TheOriginalCanBeKept) {
  expect_detected("diverged");
  stop({"r1", "n1"});
  run_once("n1", "--recover-catalog", 73);
  run_once("n1", "--accept-data-loss");
  start_healthy({"n1", "r1"});
  for (const std::string& queue :
       {common_on_n1_, common_on_n2_, original_, filled(queue_on("n2"))}) {
    EXPECT_EQ(ready(queue), 1) << queue;
  }
  EXPECT_EQ(ready(forked_on_n1_), -1);
}

TEST_F(DivergedCatalogs, StoredQueuesRevealTheConflictAndTheForkCanBeKept) {
  fs::remove(cluster_.data_dir("n2") + "/catalog.db");
  expect_detected("catalog_leader_is_behind");
  stop({"n2"});
  run_once("n2", "--recover-catalog", 73);
  run_once("n2", "--accept-data-loss");
  stop({"n1"});
  start_healthy({"n1", "n2"});
  for (const std::string& queue :
       {common_on_n2_, forked_on_n1_, filled(forked_on_n2_), filled(queue_on("n2"))}) {
    EXPECT_EQ(ready(queue), 1) << queue;
  }
  EXPECT_EQ(ready(original_), -1);
}

}  // namespace
}  // namespace segue::client
