// A node quarantines corrupt data and keeps serving the intact messages.

#include "tests/cluster/damaged_data.h"
#include "tests/fakes/eventually.h"
#include "tests/fakes/sanitized.h"

#include <sys/resource.h>

namespace segue::client {
namespace {

TEST_F(DamagedData, CorruptMessageIsQuarantinedAndTheRestAreDelivered) {
  stop_node();
  const auto location = find(".data", stored_body(1'234));
  ASSERT_TRUE(location);
  change_byte(location->first, location->second + 500);
  start_node();
  EXPECT_EQ(ready(), static_cast<std::uint64_t>(kStored));
  const std::set<int> numbers = consume(kStored - 1);
  EXPECT_FALSE(numbers.contains(1'234));
  EXPECT_EQ(ready(), 0u);
  EXPECT_NE(node_log().find("event=message_corrupt queue=q queue_id=1 sequence=1235"),
            std::string::npos)
      << node_log();
  EXPECT_NE(node_log().find(location->first.filename()), std::string::npos);
  std::string damaged = stored_body(1'234);
  damaged[500] ^= 0x10;
  EXPECT_NE(file_contents(data("quarantine")).find(damaged), std::string::npos);
  // The corrupt message was moved to the quarantine file, so its segment file can be deleted and a
  // restart does not redeliver the message.
  stop_node();
  EXPECT_FALSE(has_segments());
  start_node();
  EXPECT_EQ(ready(), 0u);
  // The cluster status lags until the node's next report.
  std::uint64_t quarantined = 0;
  ASSERT_TRUE(eventually([&] {
    quarantined = cluster_status(connection_->admin()).value().nodes().at(0).quarantined();
    return quarantined > 0;
  }));
  EXPECT_EQ(quarantined, 1u);
}

TEST_F(DamagedData, ScrubberFindsCorruptionBeforeAConsumerDoes) {
  stop_node();
  const auto location = find(".data", stored_body(500));
  ASSERT_TRUE(location);
  change_byte(location->first, location->second + 500);
  start_node();
  std::uint64_t found = 0;
  ASSERT_TRUE(eventually([&] {
    const auto nodes = collect_garbage(connection_->admin(), v1::CollectGarbage::ACTION_STATUS, "");
    found = nodes.value().at(0).scrub_found();
    return found > 0;
  }));
  EXPECT_EQ(found, 1u);
  EXPECT_EQ(ready(), static_cast<std::uint64_t>(kStored));
  EXPECT_EQ(consume(kStored - 1).size(), static_cast<std::size_t>(kStored - 1));
  EXPECT_EQ(ready(), 0u);
}

TEST_F(DamagedData, ExportWithRemoveReportsSkippedMessages) {
  stop_node();
  const auto location = find(".data", stored_body(500));
  ASSERT_TRUE(location);
  change_byte(location->first, location->second + 500);
  start_node();
  Process process("segue",
                  {"export", "q", "--remove", "--allow-pipe", "-r", cluster_.endpoint("r1")});
  EXPECT_EQ(process.wait(kLong), 1) << process.stderr_text();
  EXPECT_NE(process.stderr_text().find("1 message skipped"), std::string::npos)
      << process.stderr_text();
  EXPECT_EQ(ready(), 1u);  // only exported messages are removed
}

TEST_F(DamagedData, CorruptCheckpointPreventsStartupUntilRepaired) {
  EXPECT_EQ(consume(500, false).size(), 500u);
  stop_node();
  fs::path checkpoint;
  for (const auto& entry : fs::recursive_directory_iterator(data("shards"))) {
    if (entry.path().filename() == "checkpoint" && entry.file_size() > 150) checkpoint = entry;
  }
  ASSERT_FALSE(checkpoint.empty());
  change_byte(checkpoint, 100);
  cluster_.launch("n1");
  EXPECT_EQ(cluster_.process("n1").wait(), 71);
  EXPECT_NE(node_log().find(checkpoint.string()), std::string::npos) << node_log();
  EXPECT_NE(node_log().find("segue check --repair"), std::string::npos) << node_log();

  const std::string directory = cluster_.data_dir("n1");
  const CommandResult dry_run = check({directory, "--repair", "--dry-run"});
  EXPECT_EQ(dry_run.code, 4) << dry_run.out;
  EXPECT_NE(dry_run.out.find("would repair shards/"), std::string::npos) << dry_run.out;
  EXPECT_EQ(check({directory}).code, 1);
  const CommandResult repaired = check({directory, "--repair"});
  EXPECT_EQ(repaired.code, 4) << repaired.out;
  EXPECT_NE(repaired.out.find(" 0 unresolved"), std::string::npos) << repaired.out;
  // The repair cannot tell how many messages are missing, because the list of segment files was
  // lost with the checkpoint.
  EXPECT_NE(repaired.out.find("\nAn unknown number"), std::string::npos) << repaired.out;
  EXPECT_EQ(check({directory}).code, 0);

  start_node();
  EXPECT_EQ(ready(), static_cast<std::uint64_t>(kStored - 500));
  EXPECT_EQ(consume(kStored - 500).size(), static_cast<std::size_t>(kStored - 500));
}

TEST_F(DamagedData, DryRunHasTheSameOutputAndExitCodeAsRepair) {
  stop_node();
  const auto location = find(".data", stored_body(500));
  ASSERT_TRUE(location);
  change_byte(location->first, location->second + 500);
  const std::string directory = cluster_.data_dir("n1");
  CommandResult dry_run = check({directory, "--repair", "--dry-run", "--json"});
  const CommandResult repaired = check({directory, "--repair", "--json"});
  EXPECT_EQ(dry_run.code, 4) << dry_run.out;
  EXPECT_EQ(repaired.code, 4) << repaired.out;
  EXPECT_NE(repaired.out.find("\"lost_messages\":1,"), std::string::npos) << repaired.out;
  const std::string mark = R"("dry_run":true)";
  ASSERT_NE(dry_run.out.find(mark), std::string::npos) << dry_run.out;
  dry_run.out.replace(dry_run.out.find(mark), mark.size(), R"("dry_run":false)");
  EXPECT_EQ(dry_run.out, repaired.out);
}

TEST_F(DamagedData, RepairOfAStaleCheckpointKeepsEveryMessage) {
  const auto checkpoint = [&] {
    std::string found;
    for (const auto& entry : fs::recursive_directory_iterator(data("shards"))) {
      if (entry.path().filename() == "checkpoint" && entry.file_size() > 150) found = entry.path();
    }
    return found;
  };
  stop_node();
  const std::string path = checkpoint();
  ASSERT_FALSE(path.empty());
  const std::string older = file_contents(path);
  start_node();
  MessageHeader header;
  header.routing_key = "q";
  for (int i = kStored; i < 4 * kStored; ++i) {
    ASSERT_TRUE(connection_->publisher().publish(header, stored_body(i)));
  }
  ASSERT_TRUE(connection_->publisher().wait_for_confirms(kLong));
  stop_node();
  std::ofstream(path, std::ios::binary | std::ios::trunc) << older;

  const std::string directory = cluster_.data_dir("n1");
  EXPECT_EQ(check({directory}).code, 1);
  const CommandResult repaired = check({directory, "--repair"});
  EXPECT_EQ(repaired.code, 4) << repaired.out;
  EXPECT_NE(repaired.out.find("Missing: "), std::string::npos) << repaired.out;
  start_node();
  EXPECT_EQ(ready(), static_cast<std::uint64_t>(4 * kStored)) << repaired.out;
  EXPECT_EQ(consume(4 * kStored).size(), static_cast<std::size_t>(4 * kStored));
}

TEST(DamagedCatalog, FollowerRefetchesItAfterRepair) {
  TestCluster cluster({.routers = 1, .nodes = 2, .shards = 4});
  cluster.start_all();
  ConnectionOptions client_options = cluster.connection_options();
  client_options.full_timeout = kLong;
  Connection connection = Connection::open(client_options).value();
  for (const std::string name : {"q1", "q2", "q3", "q4", "q5", "q6"}) {
    ASSERT_TRUE(connection.admin().declare_queue(name));
    MessageHeader header;
    header.routing_key = name;
    ASSERT_TRUE(connection.publisher().publish(header, name));
  }
  ASSERT_TRUE(connection.publisher().wait_for_confirms(kLong));
  for (const char* const node : {"n1", "n2"}) {
    ASSERT_EQ(cluster.process(node).terminate(), 0);
    std::fstream file(cluster.data_dir(node) + "/catalog.db",
                      std::ios::in | std::ios::out | std::ios::binary);
    if (std::string(node) == "n1") continue;
    file.seekp(30);
    file.write("nonsense", 8);
  }
  cluster.launch("n2");
  EXPECT_EQ(cluster.process("n2").wait(), 71);
  const CommandResult repaired = check({cluster.directory() + "/data", "--repair"});
  EXPECT_EQ(repaired.code, 2) << repaired.out;
  EXPECT_NE(repaired.out.find("repaired n2/catalog.db"), std::string::npos) << repaired.out;
  cluster.start("n1");
  cluster.start("n2");
  for (const std::string name : {"q1", "q2", "q3", "q4", "q5", "q6"}) {
    const auto status = connection.admin().queue_status(name);
    ASSERT_TRUE(status) << status.error().to_string();
    EXPECT_EQ(status->ready, 1u) << name;
  }
}

TEST_F(DamagedData, ZeroedWalTailPreventsStartupUntilRepaired) {
  stop_node();
  start_node();
  ASSERT_TRUE(connection_->admin().declare_queue("earlier"));
  const auto shard_marks = [&] {
    const std::string text = file_contents(data("log_ends"));
    return text.substr(0, text.find("shard 65535"));  // omits the catalog
  };
  const std::string before = shard_marks();
  ASSERT_TRUE(connection_->publisher().publish_confirmed(Message::to_queue("q", "the tail")).get());
  // This catalog entry is lost from the WAL too, but survives in catalog.db.
  ASSERT_TRUE(connection_->admin().declare_queue("in-zeroed-part"));
  ASSERT_TRUE(eventually([&] {
    const std::string catalog =
        file_contents(data("catalog.db")) + file_contents(data("catalog.db-wal"));
    return shard_marks() != before && catalog.find("in-zeroed-part") != std::string::npos;
  }));
  cluster_.process("n1").kill_now();
  for (const auto& entry : fs::directory_iterator(data("wal"))) {
    const std::string content = file_contents(entry.path());
    const std::size_t at = content.find("the tail");
    if (at == std::string::npos) continue;
    fs::resize_file(entry.path(), at / 4096 * 4096);
    fs::resize_file(entry.path(), content.size());
  }
  cluster_.launch("n1");
  ASSERT_EQ(cluster_.process("n1").wait(), 71);
  EXPECT_NE(node_log().find("are lost"), std::string::npos) << node_log();
  EXPECT_EQ(check({cluster_.data_dir("n1")}).code, 1);
  EXPECT_EQ(check({cluster_.data_dir("n1"), "--repair"}).code, 4);
  start_node();
  EXPECT_EQ(ready(), static_cast<std::uint64_t>(kStored));

  ASSERT_TRUE(connection_->admin().declare_queue("later"));
  cluster_.kill("n1");
  ASSERT_NO_FATAL_FAILURE(start_node());
  EXPECT_TRUE(connection_->admin().queue_status("later"));
}

TEST_F(DamagedData, EmptiedIndexIsRebuiltAndItsRedeliveriesAreReported) {
  stop_node();
  start_node();
  consume(100, false);
  stop_node();
  auto location = find(".data", stored_body(100));
  ASSERT_TRUE(location);
  fs::resize_file(location->first.replace_extension(".index"), 0);
  ASSERT_NO_FATAL_FAILURE(start_node());
  EXPECT_NE(node_log().find("ERROR event=settled_messages_reappeared queue=q "), std::string::npos)
      << node_log();
  EXPECT_EQ(consume(kStored).size(), static_cast<std::size_t>(kStored));
  stop_node();
  EXPECT_EQ(check({cluster_.data_dir("n1")}).code, 0);
}

TEST_F(DamagedData, NodeOutOfDescriptorsNamesTheCauseAndLosesNothing) {
  if (kSanitized) GTEST_SKIP() << "the sanitizers need descriptors themselves";
  const pid_t node = cluster_.process("n1").pid();
  rlimit before{};
  ASSERT_EQ(::prlimit(node, RLIMIT_NOFILE, nullptr, &before), 0);
  // The limit is not 0, because it also caps the number of descriptors that poll() accepts.
  const rlimit exhausted{10, before.rlim_max};
  ASSERT_EQ(::prlimit(node, RLIMIT_NOFILE, &exhausted, nullptr), 0);
  // Do not wait for the confirm yet. If the node has not opened its next WAL file, the publish
  // waits until descriptors are available again.
  ASSERT_TRUE(connection_->publisher().publish(Message::to_queue("q", stored_body(kStored))));
  ASSERT_TRUE(eventually([&] {
    return node_log().find("Too many open files; raise") != std::string::npos;
  })) << node_log();
  ASSERT_EQ(::prlimit(node, RLIMIT_NOFILE, &before, nullptr), 0);
  ASSERT_TRUE(connection_->publisher().wait_for_confirms(kLong));
  EXPECT_EQ(consume(kStored + 1).size(), static_cast<std::size_t>(kStored + 1));
  stop_node();
}

}  // namespace
}  // namespace segue::client
