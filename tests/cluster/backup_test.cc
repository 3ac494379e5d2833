// `segue backup` and `segue restore` with real nodes.

#include <fmt/format.h>
#include <gtest/gtest.h>

#include <array>
#include <atomic>
#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <map>
#include <optional>
#include <string>
#include <thread>
#include <vector>

#include "tests/fakes/admin_requests.h"
#include "tests/fakes/eventually.h"
#include "tests/fakes/test_cluster.h"

namespace segue::client {
namespace {

namespace fs = std::filesystem;
constexpr int kMessagesBeforeBackup = 3'000;  // messages in each queue when the backup begins
constexpr int kAcked = 500;
constexpr std::array kQueues{"q1", "q2", "q3", "q4"};

TestCluster::Options small_files(int nodes, const std::string& rate = "64MiB") {
  TestCluster::Options options{.routers = 1, .nodes = nodes, .shards = 4};
  options.yaml = "gc: {bytes_per_second: " + rate + "}\n" + kSmallFiles;
  return options;
}

CommandResult segue(const std::vector<std::string>& arguments) {
  Process process("segue", arguments);
  const auto code = process.wait(kLong);
  return {code, process.stdout_text(), process.stderr_text()};
}

Connection connect(const TestCluster& cluster) {
  ConnectionOptions options = cluster.connection_options();
  options.full_timeout = kLong;
  options.reconnect_max = std::chrono::milliseconds(100);
  return Connection::open(options).value();
}

std::string body(int number) {
  std::string text = std::to_string(number) + " ";
  text.resize(1000, 'x');
  return text;
}
int number_of(std::string_view text) {
  return std::atoi(std::string(text).c_str());
}

void publish(Connection& connection, int first, int end) {
  for (const char* const queue : kQueues) {
    const PreparedHeader header = PreparedHeader::to_queue(queue);
    for (int i = first; i < end; ++i) {
      ASSERT_TRUE(connection.publisher().publish(header, body(i)));
    }
  }
}

/// Consumes the queue and checks that its message numbers are consecutive. Returns their half-open
/// range.
std::pair<int, int> drain(Connection& connection, const std::string& queue) {
  const auto count = static_cast<int>(connection.admin().queue_status(queue).value().ready);
  Consumer consumer = connection.subscribe(queue).value();
  int first = -1;
  for (int i = 0; i < count; ++i) {
    const auto delivery = consumer.next(kLong);
    EXPECT_TRUE(delivery) << queue << " " << i;
    if (!delivery) break;
    const int number = number_of(delivery->body());
    if (first < 0) first = number;
    EXPECT_EQ(number, first + i) << queue;
    EXPECT_EQ(delivery->body(), body(number));
    delivery->ack();
  }
  return {first, first + count};
}

/// Returns the total size of the queues' segment files.
std::uint64_t stored_bytes(Connection& connection) {
  std::uint64_t bytes = 0;
  for (const char* const queue : kQueues) {
    bytes += queue_details(connection.admin(), queue).value().disk_bytes();
  }
  return bytes;
}

bool has_data_files(const std::string& directory) {
  std::error_code error;
  for (auto at = fs::recursive_directory_iterator(directory, error);
       !error && at != fs::recursive_directory_iterator(); at.increment(error)) {
    if (at->path().extension() == ".data") return true;
  }
  return false;
}

void fill(Connection& connection) {
  for (const char* const queue : kQueues) ASSERT_TRUE(connection.admin().declare_queue(queue));
  publish(connection, 0, kMessagesBeforeBackup);
  ASSERT_TRUE(connection.publisher().wait_for_confirms(kLong));
}

void ack_first(Connection& connection, const std::string& queue, int count) {
  ConsumerOptions options;
  options.prefetch = static_cast<std::uint32_t>(count);
  Consumer consumer = connection.subscribe(queue, options).value();
  for (int i = 0; i < count; ++i) {
    const auto delivery = consumer.next(kLong);
    ASSERT_TRUE(delivery);
    if (i + 1 < count) {
      delivery->ack();
    } else {
      ASSERT_TRUE(delivery->ack_confirmed().get());
    }
  }
  consumer.close();
}

TEST(Backup, OnlineBackupHasEveryConfirmedMessageWithoutGaps) {
  TestCluster cluster(small_files(2));
  cluster.start_all();
  Connection connection = connect(cluster);
  ASSERT_NO_FATAL_FAILURE(fill(connection));
  ASSERT_TRUE(eventually([&] { return stored_bytes(connection) > (4 << 20); }));
  ASSERT_NO_FATAL_FAILURE(ack_first(connection, "q1", kAcked));

  std::atomic<bool> stop = false;
  std::atomic<int> published = kMessagesBeforeBackup;
  std::thread busy([&] {
    Connection own = connect(cluster);
    for (int i = kMessagesBeforeBackup; !stop; i += 20) {
      publish(own, i, i + 20);
      published = i + 20;
    }
    EXPECT_TRUE(own.publisher().wait_for_confirms(kLong));
  });
  const std::string target = cluster.directory() + "/backup";
  const CommandResult backed_up =
      segue({"backup", "--online", target, "-r", cluster.endpoint("r1")});
  stop = true;
  busy.join();
  ASSERT_EQ(backed_up.code, 0) << backed_up.out << backed_up.err << cluster.logs();
  EXPECT_NE(backed_up.out.find("backup of node n1: "), std::string::npos) << backed_up.out;
  EXPECT_LT(backed_up.out.find("node n2"), backed_up.out.find("node n1")) << "the leader goes last";
  for (const char* const node : {"n1", "n2"}) {
    EXPECT_FALSE(fs::exists(cluster.data_dir(node) + "/backup.links"));
  }
  const CommandResult checked = segue({"check", target});
  EXPECT_EQ(checked.code, 0) << checked.out << checked.err;
  // Shell completion adds a trailing slash to directory names.
  const CommandResult one = segue({"backup", "--online", cluster.directory() + "/one/", "--node",
                                   "n2", "-r", cluster.endpoint("r1")});
  EXPECT_EQ(one.code, 0) << one.out << one.err;
  const CommandResult again = segue({"backup", "--online", target, "-r", cluster.endpoint("r1")});
  EXPECT_EQ(again.code, 1) << again.out << again.err;
  EXPECT_NE(again.err.find("is not empty"), std::string::npos) << again.err;
  EXPECT_TRUE(fs::exists(target + "/n1/manifest"));

  TestCluster fresh(small_files(2));
  for (const char* const node : {"n1", "n2"}) {
    const CommandResult restored = segue({"restore", target + "/" + node, fresh.data_dir(node)});
    ASSERT_EQ(restored.code, 0) << restored.out << restored.err;
  }
  fresh.start_all();
  Connection other = connect(fresh);
  for (const std::string queue : kQueues) {
    const auto [first, end] = drain(other, queue);
    EXPECT_EQ(first, queue == "q1" ? kAcked : 0) << queue;
    EXPECT_GE(end, kMessagesBeforeBackup) << queue;
    EXPECT_LE(end, published) << queue;
  }
  // The restored cluster accepts new messages.
  ASSERT_NO_FATAL_FAILURE(publish(other, 0, 10));
  EXPECT_TRUE(other.publisher().wait_for_confirms(kLong));
}

TEST(Backup, RestoresAWholeClusterAfterMovesAndAHandover) {
  TestCluster cluster(small_files(2));
  cluster.start_all();
  Connection connection = connect(cluster);
  ASSERT_NO_FATAL_FAILURE(fill(connection));
  ASSERT_TRUE(cluster.add_node("n3"));
  ASSERT_TRUE(cluster.remove_node("n1"));
  const std::string online = cluster.directory() + "/online";
  ASSERT_TRUE(cluster.succeeds({"backup", "--online", online}));
  for (const char* const id : {"r1", "n2", "n3"}) cluster.kill(id);
  const std::string offline = cluster.directory() + "/offline";
  ASSERT_TRUE(cluster.succeeds({"backup", cluster.directory() + "/data", offline}));

  for (const std::string& backup : {online, offline}) {
    TestCluster fresh(small_files(3));
    fresh.unconfigure("n1");
    // A removal after the backup must not outlive the restore.
    fs::create_directories(fresh.directory() + "/data");
    ASSERT_TRUE(std::ofstream(fresh.data_dir("n2") + ".removed"));
    ASSERT_TRUE(fresh.succeeds({"restore", backup, fresh.directory() + "/data"}));
    EXPECT_FALSE(fs::exists(fresh.data_dir("n2") + ".removed"));
    EXPECT_TRUE(fresh.succeeds({"check", fresh.directory() + "/data"}));
    fresh.start_all();
    Connection other = connect(fresh);
    EXPECT_TRUE(other.admin().declare_queue("new"));
    for (const std::string queue : kQueues) {
      EXPECT_EQ(drain(other, queue), std::make_pair(0, kMessagesBeforeBackup)) << queue;
    }
  }

  // A damaged or missing backup of one node prevents the restore of the others.
  const std::string data = cluster.directory() + "/restored";
  fs::remove(online + "/n3/log_ends");
  EXPECT_EQ(segue({"restore", online, data}).code, 1);
  fs::remove_all(online + "/n3");
  const CommandResult partial = segue({"restore", online, data});
  EXPECT_EQ(partial.code, 1);
  EXPECT_NE(partial.err.find("has no backup of node n3"), std::string::npos) << partial.err;
  EXPECT_FALSE(fs::exists(data + "/n2"));
}

TEST(Backup, WaitsForMoves) {
  TestCluster cluster(small_files(1));
  cluster.start_all();
  Connection connection = connect(cluster);
  ASSERT_NO_FATAL_FAILURE(fill(connection));
  ASSERT_TRUE(eventually([&] { return stored_bytes(connection) > (6 << 20); }));
  ASSERT_TRUE(cluster.add_node("n2"));
  const std::uint32_t shard = connection.admin().declare_queue("q1").value().shard;
  v1::ClusterChange change;
  client::add_move(change, shard, "n2");
  change.set_bytes_per_second(1);
  ASSERT_TRUE(change_cluster(connection.admin(), change));
  const std::string target = cluster.directory() + "/backup";
  Process backup("segue", {"backup", "--online", target, "-r", cluster.endpoint("r1")});
  ASSERT_TRUE(backup.wait_for_stderr("waiting for shard moves")) << backup.stderr_text();
  EXPECT_FALSE(fs::exists(target));

  change.Clear();
  change.add_cancel_move(shard);
  ASSERT_TRUE(change_cluster(connection.admin(), change));
  EXPECT_EQ(backup.wait(kLong), 0) << backup.stderr_text();
}

/// Sends the requests of `segue backup --online` one by one.
class BackupInSteps : public testing::Test {
 protected:
  static constexpr std::uint64_t kId = 7;

  void SetUp() override {
    cluster_.start_all();
    connection_.emplace(connect(cluster_));
    for (const char* const queue : kQueues) {
      queue_on_[cluster_.node_of(admin().declare_queue(queue).value().shard)] = queue;
    }
    ASSERT_EQ(queue_on_.size(), 2u);
    ASSERT_NO_FATAL_FAILURE(send_to(queue_on_["n1"]));
    for (const char* const node : {"n1", "n2"}) {
      ASSERT_TRUE(ask(node, v1::NodeBackup::ACTION_PREPARE));
    }
    ASSERT_TRUE(eventually([&] {
      const bool first_waits = state("n1").waiting();
      return state("n2").waiting() && first_waits;
    }));
  }

  Admin& admin() { return connection_->admin(); }
  std::string target() const { return cluster_.directory() + "/backup"; }

  Result<v1::Reply> ask(const std::string& node, v1::NodeBackup::Action action,
                        std::uint64_t id = kId) {
    v1::Request request;
    request.mutable_node_backup()->set_node(node);
    request.mutable_node_backup()->set_action(action);
    request.mutable_node_backup()->set_target(target() + "/" + node);
    request.mutable_node_backup()->set_id(id);
    return call(admin(), request);
  }
  v1::NodeBackupOk state(const std::string& node, std::uint64_t id = kId) {
    return ask(node, v1::NodeBackup::ACTION_STATUS, id).value().node_backup_ok();
  }
  void snapshot(const std::string& node) {
    ASSERT_TRUE(ask(node, v1::NodeBackup::ACTION_SNAPSHOT));
    ASSERT_TRUE(eventually([&] { return state(node).waiting(); }));
  }
  void send_to(const std::string& queue) {
    ASSERT_TRUE(connection_->publisher().publish(PreparedHeader::to_queue(queue), body(0)));
    ASSERT_TRUE(connection_->publisher().wait_for_confirms(kLong));
  }

  TestCluster cluster_{small_files(2)};
  std::optional<Connection> connection_;
  std::map<std::string, std::string> queue_on_;
};

TEST_F(BackupInSteps, HasAMessageThatMovesBetweenTheSnapshots) {
  // Neither a step out of order nor a request of another backup has an effect.
  EXPECT_FALSE(ask("n1", v1::NodeBackup::ACTION_COPY));
  EXPECT_FALSE(ask("n1", v1::NodeBackup::ACTION_HOLD, kId + 1));
  EXPECT_TRUE(ask("n1", v1::NodeBackup::ACTION_CANCEL, kId + 1));
  for (const char* const node : {"n1", "n2"}) ASSERT_TRUE(ask(node, v1::NodeBackup::ACTION_HOLD));
  ASSERT_NO_FATAL_FAILURE(snapshot("n2"));
  Consumer consumer = connection_->subscribe(queue_on_["n1"]).value();
  const Delivery delivery = consumer.next(kLong).value();
  ASSERT_NO_FATAL_FAILURE(send_to(queue_on_["n2"]));
  auto acked = delivery.ack_confirmed();
  ASSERT_TRUE(
      eventually([&] { return admin().queue_status(queue_on_["n1"]).value().unacked == 0; }));
  ASSERT_NO_FATAL_FAILURE(send_to(queue_on_["n1"]));  // commits after any logged ack
  ASSERT_NO_FATAL_FAILURE(snapshot("n1"));
  for (const char* const node : {"n1", "n2"}) ASSERT_TRUE(ask(node, v1::NodeBackup::ACTION_COPY));
  EXPECT_TRUE(acked.get());
  for (const char* const node : {"n1", "n2"}) {
    ASSERT_TRUE(eventually([&] { return state(node).state() == v1::NodeBackupOk::STATE_DONE; }));
  }

  TestCluster fresh(small_files(2));
  ASSERT_TRUE(fresh.succeeds({"restore", target(), fresh.directory() + "/data"}));
  fresh.start_all();
  EXPECT_EQ(connect(fresh).admin().queue_status(queue_on_["n1"]).value().ready, 2u);
}

TEST_F(BackupInSteps, NodesResumeAndCleanUpIfTheRequestsStop) {
  ASSERT_TRUE(ask("n1", v1::NodeBackup::ACTION_HOLD));
  ASSERT_NO_FATAL_FAILURE(snapshot("n1"));
  ASSERT_NO_FATAL_FAILURE(ack_first(*connection_, queue_on_["n1"], 1));
  for (const char* const node : {"n1", "n2"}) {
    // A query without the id does not keep the backup alive.
    ASSERT_TRUE(
        eventually([&] { return state(node, 0).state() == v1::NodeBackupOk::STATE_FAILED; }));
    EXPECT_FALSE(fs::exists(target() + "/" + node));
    EXPECT_FALSE(fs::exists(cluster_.data_dir(node) + "/backup.links"));
  }
  EXPECT_FALSE(ask("n1", v1::NodeBackup::ACTION_COPY));
  EXPECT_TRUE(cluster_.succeeds({"backup", "--online", target()}));
}

TEST(Backup, RefusesAClusterWithANodeDownBeforeCopyingAnything) {
  TestCluster cluster(small_files(3));
  cluster.start_all();
  cluster.kill("n3");
  ASSERT_TRUE(eventually([&] { return cluster.run({"status"}).code == 1; }));
  const std::string target = cluster.directory() + "/backup";
  const CommandResult result = cluster.run({"backup", "--online", target});
  EXPECT_EQ(result.code, 1);
  EXPECT_NE(result.err.find("node n3 is down"), std::string::npos) << result.err;
  EXPECT_FALSE(fs::exists(target));
}

TEST(Backup, NodeKilledDuringBackupStaysIntact) {
  // The backup is limited to 64 KiB/s after its first megabyte, so the kill interrupts it.
  TestCluster cluster(small_files(1, "64KiB"));
  cluster.start_all();
  Connection connection = connect(cluster);
  ASSERT_NO_FATAL_FAILURE(fill(connection));
  ASSERT_TRUE(eventually([&] { return stored_bytes(connection) > (6 << 20); }));
  const std::string target = cluster.directory() + "/backup";
  Process backup("segue",
                 {"backup", "--online", target, "--node", "n1", "-r", cluster.endpoint("r1")});
  // Wait until the backup is copying segment files, which it does after copying the WAL.
  ASSERT_TRUE(eventually([&] { return has_data_files(target); })) << backup.stderr_text();
  ASSERT_TRUE(fs::exists(cluster.data_dir("n1") + "/backup.links"));
  cluster.kill("n1");
  EXPECT_EQ(backup.wait(kLong), 1) << backup.stderr_text();
  EXPECT_FALSE(fs::exists(target + "/manifest"));
  EXPECT_FALSE(fs::exists(target + "/identity"));
  EXPECT_EQ(segue({"check", cluster.data_dir("n1")}).code, 0);
  EXPECT_EQ(segue({"restore", target, cluster.directory() + "/restored"}).code, 73);
  EXPECT_FALSE(fs::exists(cluster.directory() + "/restored"));

  cluster.start("n1");
  EXPECT_FALSE(fs::exists(cluster.data_dir("n1") + "/backup.links"));
  for (const std::string queue : kQueues) {
    EXPECT_EQ(drain(connection, queue), std::make_pair(0, kMessagesBeforeBackup)) << queue;
  }
}

TEST(Backup, ContinuesAfterTheCliExitsUntilCancelled) {
  // The backup is limited to 64 KiB/s after its first megabyte, so there is time to cancel it.
  TestCluster::Options options = small_files(1, "64KiB");
  TestCluster cluster(options);
  cluster.start_all();
  Connection connection = connect(cluster);
  ASSERT_NO_FATAL_FAILURE(fill(connection));
  ASSERT_TRUE(eventually([&] { return stored_bytes(connection) > (6 << 20); }));
  const std::string router = cluster.endpoint("r1");
  const CommandResult before = segue({"backup", "--status", "-r", router});
  EXPECT_EQ(before.code, 0) << before.err;
  EXPECT_EQ(before.out, "node n1: no backup since the node started\n");

  const std::string target = cluster.directory() + "/backup";
  {
    Process backup("segue", {"backup", "--online", target, "-r", router});
    ASSERT_TRUE(eventually([&] { return has_data_files(target); })) << backup.stderr_text();
    backup.kill_now();
  }
  const CommandResult now = segue({"backup", "--status", "-r", router, "--json"});
  EXPECT_EQ(now.code, 0) << now.err;
  EXPECT_NE(now.out.find(R"({"node":"n1","state":"running","directory":")" + target + "/n1"),
            std::string::npos)
      << now.out;
  EXPECT_EQ(segue({"backup", "--cancel", "--node", "n1", "-r", router}).code, 0);
  ASSERT_TRUE(eventually([&] {
    return segue({"backup", "--status", "-r", router}).out.find("did not finish") !=
           std::string::npos;
  }));
  EXPECT_FALSE(fs::exists(target + "/n1"));
  EXPECT_FALSE(fs::exists(cluster.data_dir("n1") + "/backup.links"));

  // A backup command that is still running reports the cancellation.
  Process other("segue", {"backup", "--online", target, "-r", router});
  ASSERT_TRUE(eventually([&] { return has_data_files(target); })) << other.stderr_text();
  EXPECT_EQ(segue({"backup", "--cancel", "-r", router}).code, 0);
  EXPECT_EQ(other.wait(kLong), 1) << other.stderr_text();
  EXPECT_NE(other.stderr_text().find("cancelled"), std::string::npos) << other.stderr_text();

  EXPECT_EQ(segue({"backup", "--cancel", "--status"}).code, 64);
  EXPECT_EQ(segue({"backup", "--cancel", target}).code, 64);
  EXPECT_EQ(segue({"backup"}).code, 64);
  EXPECT_EQ(segue({"backup", "--status", "--node", "nosuch", "-r", router}).code, 1);
}

TEST(Backup, IsConfinedToTheConfiguredDirectory) {
  TestCluster::Options options{.routers = 1, .nodes = 1, .shards = 4};
  const TempDir root;
  options.yaml = fmt::format("{}  backup_directory: {}/allowed\n", kSmallFiles, root.path());
  TestCluster cluster(options);
  cluster.start_all();
  const std::string router = cluster.endpoint("r1");
  const CommandResult refused =
      segue({"backup", "--online", root.path() + "/elsewhere", "-r", router});
  EXPECT_EQ(refused.code, 1);
  EXPECT_NE(refused.err.find("storage.backup_directory"), std::string::npos) << refused.err;
  EXPECT_FALSE(fs::exists(root.path() + "/elsewhere"));
  fs::create_directories(root.path() + "/allowed");
  fs::create_directory_symlink(root.path() + "/elsewhere", root.path() + "/allowed/link");
  fs::create_directories(root.path() + "/elsewhere");
  EXPECT_EQ(segue({"backup", "--online", root.path() + "/allowed/link/a", "-r", router}).code, 1);
  EXPECT_FALSE(fs::exists(root.path() + "/elsewhere/a"));
  // A regular file is in the way of the target directory.
  std::ofstream(root.path() + "/allowed/file") << "mine";
  EXPECT_EQ(segue({"backup", "--online", root.path() + "/allowed/file", "-r", router}).code, 1);
  EXPECT_EQ(segue({"backup", "--online", root.path() + "/allowed/file/a", "-r", router}).code, 1);
  const CommandResult backed_up =
      segue({"backup", "--online", root.path() + "/allowed/a", "-r", router});
  EXPECT_EQ(backed_up.code, 0) << backed_up.err;
  EXPECT_TRUE(fs::exists(root.path() + "/allowed/a/n1/manifest"));
}

TEST(Backup, OfflineBackupRequiresAStoppedNodeAndRestoresIntact) {
  TestCluster cluster(small_files(1));
  cluster.start_all();
  {
    Connection connection = connect(cluster);
    ASSERT_NO_FATAL_FAILURE(fill(connection));
  }
  const std::string data = cluster.data_dir("n1");
  const std::string target = cluster.directory() + "/backup";
  const CommandResult running = segue({"backup", data, target});
  EXPECT_EQ(running.code, 73);
  EXPECT_NE(running.err.find("--online"), std::string::npos) << running.err;
  EXPECT_FALSE(fs::exists(target));

  cluster.kill("n1");
  const CommandResult backed_up = segue({"backup", data, target, "--json"});
  ASSERT_EQ(backed_up.code, 0) << backed_up.err;
  EXPECT_NE(backed_up.out.find("\"node\":\"n1\""), std::string::npos) << backed_up.out;
  EXPECT_EQ(segue({"check", target}).code, 0);
  EXPECT_EQ(segue({"restore", target, data}).code, 73);  // the destination is not empty

  // One corrupt byte in the backup prevents the entire restore.
  const std::string damaged = target + "/catalog.db";
  {
    std::fstream file(damaged, std::ios::in | std::ios::out | std::ios::binary);
    file.seekp(200);
    file.put('?');
  }
  fs::remove_all(data);
  const CommandResult refused = segue({"restore", target, data});
  EXPECT_EQ(refused.code, 1) << refused.err;
  EXPECT_NE(refused.err.find(damaged), std::string::npos) << refused.err;
  EXPECT_FALSE(fs::exists(data));
  {
    std::fstream file(damaged, std::ios::in | std::ios::out | std::ios::binary);
    file.seekp(200);
    file.put('\0');
  }
  ASSERT_EQ(segue({"restore", target, data}).code, 0);
  cluster.start("n1");
  Connection connection = connect(cluster);
  for (const std::string queue : kQueues) {
    EXPECT_EQ(drain(connection, queue), std::make_pair(0, kMessagesBeforeBackup)) << queue;
  }
}

}  // namespace
}  // namespace segue::client
