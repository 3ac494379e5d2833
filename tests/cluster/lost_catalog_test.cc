// A cluster must detect a missing or stale catalog.db and must not delete messages because of it.

#include <gtest/gtest.h>

#include <filesystem>
#include <fstream>
#include <string>
#include <vector>

#include "tests/fakes/eventually.h"
#include "tests/fakes/filled_queue.h"
#include "tests/fakes/test_cluster.h"

namespace segue::client {
namespace {

namespace fs = std::filesystem;
constexpr int kKept = 8'000;

auto publish_and_wait(Connection& connection, const std::string& exchange, const std::string& key) {
  Message message;
  message.header.exchange = exchange;
  message.header.routing_key = key;
  return connection.publisher().publish_confirmed(std::move(message)).get();
}

/// Declares queues until one is placed on n2. Returns its name, or an empty string on failure.
std::string declare_on_n2(Connection& connection, const std::string& prefix) {
  for (int i = 0; i < 200; ++i) {
    const auto declared = connection.admin().declare_queue(prefix + std::to_string(i));
    if (declared && declared->node == "n2") return declared->name;
  }
  return {};
}

/// Makes the stopped leader n1 create a new catalog, by hiding all evidence of its earlier run.
void start_leader_as_new(TestCluster& cluster) {
  fs::remove_all(cluster.data_dir("n1"));
  fs::remove(cluster.data_dir("n1") + ".started");
  const std::string socket = cluster.directory() + "/n2";
  std::error_code ignored;
  fs::rename(socket, socket + ".hidden", ignored);
  cluster.launch("n1");
  EXPECT_TRUE(eventually([&] { return fs::exists(cluster.data_dir("n1")); })) << cluster.logs();
  fs::rename(socket + ".hidden", socket, ignored);
}

TEST(LostCatalog, PreventsStartupAndDeletesNothing) {
  TestCluster::Options options{.routers = 1, .nodes = 1, .shards = 2};
  // Small WAL files are deleted sooner, which leaves catalog.db as the only copy of the catalog.
  options.yaml = kSmallFiles;
  TestCluster cluster(options);
  cluster.start_all();
  ConnectionOptions client_options = cluster.connection_options();
  client_options.full_timeout = kLong;
  Connection connection = Connection::open(client_options).value();
  ASSERT_TRUE(connection.admin().declare_queue("q"));
  ASSERT_TRUE(fill(connection, "q", kKept));
  ASSERT_EQ(cluster.process("n1").terminate(), 0);

  const fs::path catalog = cluster.data_dir("n1") + "/catalog.db";
  const fs::path kept = cluster.directory() + "/kept.db";
  fs::rename(catalog, kept);
  cluster.launch("n1");
  EXPECT_EQ(cluster.process("n1").wait(), 71);
  EXPECT_NE(cluster.process("n1").stderr_text().find("catalog.db"), std::string::npos)
      << cluster.process("n1").stderr_text();

  fs::remove(catalog);
  fs::remove(catalog.string() + "-wal");
  fs::remove(catalog.string() + "-shm");
  fs::rename(kept, catalog);
  cluster.start("n1");
  const auto status = connection.admin().queue_status("q");
  ASSERT_TRUE(status) << status.error().to_string();
  EXPECT_EQ(status->ready, static_cast<std::uint64_t>(kKept));
}

TEST(LostCatalog, StaleLeaderRefusesDeclares) {
  TestCluster cluster({.routers = 1, .nodes = 2, .shards = 4});
  cluster.start_all();
  const auto stop_nodes = [&] {
    for (const std::string& node : cluster.node_ids()) {
      ASSERT_EQ(cluster.process(node).terminate(), 0) << cluster.logs();
    }
  };
  const fs::path data = cluster.data_dir("n1");
  const fs::path copy = cluster.directory() + "/copy";
  stop_nodes();
  fs::copy(data, copy, fs::copy_options::recursive);
  for (const std::string& node : cluster.node_ids()) cluster.start(node);
  std::string on_n2;
  {
    Connection connection = cluster.connect();
    on_n2 = declare_on_n2(connection, "newer");
    // The restarted n2 can serve requests before its catalog is current. A confirmed publish to the
    // new queue proves that n2 has caught up with the leader.
    ASSERT_TRUE(publish_and_wait(connection, "", on_n2)) << cluster.logs();
  }
  stop_nodes();
  const fs::path newest = cluster.directory() + "/newest.db";
  fs::copy(cluster.data_dir("n2") + "/catalog.db", newest);
  fs::remove_all(data);
  fs::rename(copy, data);
  fs::remove(data.string() + ".log_ends");  // as in an image of the volume

  for (const std::string& node : cluster.node_ids()) cluster.launch(node);
  ASSERT_TRUE(cluster.process("n2").wait_for_stderr("catalog_leader_is_behind")) << cluster.logs();
  Connection connection = cluster.connect();
  const auto declared = connection.admin().declare_queue("other");
  ASSERT_FALSE(declared);
  EXPECT_EQ(declared.error().code, ErrorCode::kCatalogUnavailable) << declared.error().to_string();
  EXPECT_NE(declared.error().to_string().find("old copy"), std::string::npos)
      << declared.error().to_string();

  ASSERT_EQ(cluster.process("n1").terminate(), 0) << cluster.logs();
  for (const char* const file : {"/catalog.db", "/catalog.db-wal", "/catalog.db-shm"}) {
    fs::remove(data.string() + file);
  }
  fs::copy(newest, data / "catalog.db");
  cluster.start("n1");
  EXPECT_TRUE(connection.admin().declare_queue("other"));
  EXPECT_TRUE(connection.admin().queue_status(on_n2));
}

// When the leader restarts with an outdated catalog, the router keeps its own newer catalog, so it
// does not drop publishes as unroutable.
TEST(LostCatalog, RoutersDoNotFollowAStaleLeader) {
  TestCluster cluster({.routers = 1, .nodes = 2, .shards = 4});
  cluster.start_all();
  Connection connection = cluster.connect();
  const std::string on_n2 = declare_on_n2(connection, "q");
  ASSERT_FALSE(on_n2.empty()) << cluster.logs();
  ASSERT_EQ(cluster.process("n1").terminate(), 0) << cluster.logs();

  start_leader_as_new(cluster);
  ASSERT_TRUE(cluster.process("r1").wait_for_stderr("catalog_leader_is_behind")) << cluster.logs();
  const auto published =
      connection.publisher().publish_confirmed(Message::to_queue(on_n2, "kept")).get();
  ASSERT_TRUE(published) << published.error().to_string();
  EXPECT_FALSE(published->unroutable);
  const auto status = cluster_status(connection.admin());
  ASSERT_TRUE(status);
  EXPECT_FALSE(status->catalog_available());
  const auto declared = connection.admin().declare_queue("other");
  ASSERT_FALSE(declared);
  EXPECT_EQ(declared.error().code, ErrorCode::kCatalogUnavailable);
  EXPECT_NE(declared.error().text.find("old copy"), std::string::npos) << declared.error().text;

  ASSERT_EQ(cluster.process("n1").terminate(), 0) << cluster.logs();
  Process recovery("segue-node",
                   {"--config", cluster.config(), "--id", "n1", "--accept-data-loss"});
  ASSERT_EQ(recovery.wait(), 0) << recovery.stderr_text();
  cluster.start("n1");
  EXPECT_TRUE(connection.admin().declare_queue("other"));
  EXPECT_EQ(connection.admin().queue_status(on_n2)->ready, 1u);
}

// A new router connects first to a leader that lost its data, and later to an intact follower.
TEST(LostCatalog, NewRouterDoesNotTrustAnEmptyLeader) {
  // These timeouts make the leader wait for its followers even on a slow machine.
  TestCluster cluster({.routers = 1,
                       .nodes = 2,
                       .shards = 4,
                       .yaml = "timeouts: {reconnect_max: 60s, request: 120s}\n",
                       .log_level = "info"});
  cluster.start_all();
  std::string on_n2;
  {
    Connection connection = cluster.connect();
    on_n2 = declare_on_n2(connection, "q");
    ASSERT_FALSE(on_n2.empty()) << cluster.logs();
    ASSERT_TRUE(connection.admin().bind({"amq.fanout", on_n2, ""}));
  }
  for (const char* const id : {"r1", "n1", "n2"}) {
    ASSERT_EQ(cluster.process(id).terminate(), 0) << cluster.logs();
  }

  start_leader_as_new(cluster);
  cluster.start("r1");
  ASSERT_TRUE(cluster.process("r1").wait_for_stderr("catalog_followed")) << cluster.logs();
  cluster.launch("n2");
  Connection connection = cluster.connect();
  ASSERT_TRUE(eventually([&] {
    const auto direct = publish_and_wait(connection, "", on_n2);
    if (!direct) {
      EXPECT_EQ(direct.error().code, ErrorCode::kCatalogUnavailable);
      return HasFailure();
    }
    EXPECT_FALSE(direct->unroutable) << cluster.logs();
    return true;
  })) << cluster.logs();
  const auto via_exchange = publish_and_wait(connection, "amq.fanout", "");
  ASSERT_FALSE(via_exchange) << cluster.logs();
  EXPECT_EQ(via_exchange.error().code, ErrorCode::kCatalogUnavailable)
      << via_exchange.error().to_string();
  EXPECT_FALSE(cluster_status(connection.admin())->catalog_available());
}

// The leader loses its data and builds a new catalog from a different definitions file. Either file
// is applied as one log entry, so the log index alone cannot distinguish the two catalogs.
TEST(LostCatalog, RecreatedCatalogIsNotMistakenForTheOriginal) {
  TestCluster cluster({.routers = 1, .nodes = 2, .shards = 4, .yaml = "definitions: made.yaml\n"});
  const auto define = [&](const std::string& queues) {
    std::ofstream(cluster.directory() + "/made.yaml") << "queues: [" << queues << "]\n";
  };
  define("{name: g}, {name: h}");
  cluster.start_all();
  std::vector<std::string> on_n2;
  {
    Connection connection = cluster.connect();
    for (const std::string name : {"g", "h"}) {
      const auto status = connection.admin().queue_status(name);
      ASSERT_TRUE(status) << status.error().to_string();
      ASSERT_TRUE(
          connection.publisher().publish_confirmed(Message::to_queue(name, "for " + name)).get());
      if (status->node == "n2") on_n2.push_back(name);
    }
  }
  ASSERT_FALSE(on_n2.empty());
  cluster.process("n1").kill_now();
  define("{name: a}, {name: b}, {name: c}, {name: g}, {name: h}");

  start_leader_as_new(cluster);
  ASSERT_TRUE(cluster.process("n2").wait_for_stderr("catalog_leader_is_behind")) << cluster.logs();
  for (const bool new_router : {false, true}) {
    if (new_router) {
      ASSERT_EQ(cluster.process("r1").terminate(), 0) << cluster.logs();
      cluster.launch("r1");
    }
    Connection connection = cluster.connect();
    for (const std::string& name : on_n2) {
      const auto status = connection.admin().queue_status(name);
      ASSERT_TRUE(status) << status.error().to_string();
      EXPECT_EQ(status->ready, 1u) << name;
      if (!new_router) continue;
      const auto found = connection.get(name);
      ASSERT_TRUE(found) << found.error().to_string();
      ASSERT_TRUE(found->has_value()) << name;
      EXPECT_EQ(std::string((*found)->body()), "for " + name);
    }
    EXPECT_FALSE(cluster_status(connection.admin())->catalog_available());
    EXPECT_FALSE(connection.admin().declare_queue("other"));
  }
}

// The catalog is recreated while a node is down, so queue ids are reused. Messages of the old and
// new queues must not mix.
TEST(LostCatalog, NodeRejoiningARecreatedCatalogKeepsItsMessages) {
  TestCluster cluster({.routers = 1, .nodes = 3, .shards = 6});
  for (const char* const id : {"n1", "n2", "r1"}) cluster.start(id);
  std::string kept;
  {
    Connection connection = cluster.connect();
    kept = declare_on_n2(connection, "old");
    ASSERT_FALSE(kept.empty());
    ASSERT_TRUE(connection.publisher().publish_confirmed(Message::to_queue(kept, "kept")).get());
  }
  for (const char* const id : {"r1", "n1", "n2"}) {
    ASSERT_EQ(cluster.process(id).terminate(), 0) << cluster.logs();
  }
  start_leader_as_new(cluster);
  cluster.start("n3");  // has never run, and therefore accepts the new catalog
  cluster.launch("r1");
  {
    Connection connection = cluster.connect();
    const std::string new_queue = declare_on_n2(connection, "new");
    ASSERT_FALSE(new_queue.empty()) << cluster.logs();
    cluster.kill("n3");
    // After a restart, the leader no longer knows that it recreated the catalog. The mismatch with
    // n2's catalog must still be detected.
    ASSERT_EQ(cluster.process("n1").terminate(), 0) << cluster.logs();
    cluster.start("n1");
    auto published = connection.publisher().publish_confirmed(Message::to_queue(new_queue, "new"));
    cluster.launch("n2");
    ASSERT_TRUE(cluster.process("n2").wait_for_stderr("catalog_leader_is_behind"))
        << cluster.logs();
    ASSERT_TRUE(cluster.process("r1").wait_for_stderr("different catalog")) << cluster.logs();
    EXPECT_EQ(published.wait_for(std::chrono::seconds(0)), std::future_status::timeout);
  }
  ASSERT_EQ(cluster.process("r1").terminate(), 0) << cluster.logs();
  cluster.launch("r1");
  Connection connection = cluster.connect();
  const auto status = connection.admin().queue_status(kept);
  ASSERT_TRUE(status) << status.error().to_string();
  EXPECT_EQ(status->ready, 1u);
  const auto found = connection.get(kept);
  ASSERT_TRUE(found) << found.error().to_string();
  ASSERT_TRUE(found->has_value());
  EXPECT_EQ(std::string((*found)->body()), "kept");
  (*found)->release();

  // Even without catalog.db, n2 remembers which catalog its messages belong to.
  ASSERT_EQ(cluster.process("n2").terminate(), 0) << cluster.logs();
  const fs::path data = cluster.data_dir("n2");
  fs::rename(data / "catalog.db", cluster.directory() + "/own.db");
  cluster.launch("n2");
  ASSERT_TRUE(cluster.process("n2").wait_for_stderr("messages from a different one"))
      << cluster.logs();
  ASSERT_EQ(cluster.process("n2").terminate(), 0) << cluster.logs();
  fs::remove(data / "catalog.db");
  fs::copy(cluster.data_dir("n1") + "/catalog.db", data / "catalog.db");
  cluster.launch("n2");
  EXPECT_EQ(cluster.process("n2").wait(), 71) << cluster.logs();
  fs::remove(data / "catalog.db");
  fs::rename(cluster.directory() + "/own.db", data / "catalog.db");
  cluster.start("n2");
  // The message count reads as 0 until the node is up.
  std::uint64_t ready = 0;
  EXPECT_TRUE(eventually([&] {
    ready = connection.admin().queue_status(kept).value().ready;
    return ready > 0;
  }));
  EXPECT_EQ(ready, 1u) << cluster.logs();
}

// While the leader is down, a new router may get a stale catalog from a follower. It must reject
// publishes that it cannot route with certainty, and adopt a newer catalog when one appears.
TEST(LeaderDown, StaleCatalogNeverConfirmsAPublishAsUnroutable) {
  TestCluster cluster({.routers = 1, .nodes = 3, .shards = 12});
  cluster.start_all();
  std::string on_n2;
  {
    Connection connection = cluster.connect();
    ASSERT_TRUE(connection.admin().declare_queue("first"));
    ASSERT_EQ(cluster.process("n3").terminate(), 0) << cluster.logs();
    on_n2 = declare_on_n2(connection, "q");
    ASSERT_FALSE(on_n2.empty()) << cluster.logs();
    ASSERT_TRUE(connection.admin().bind({"amq.fanout", on_n2, ""}));
  }
  for (const char* const id : {"r1", "n1", "n2"}) {
    ASSERT_EQ(cluster.process(id).terminate(), 0) << cluster.logs();
  }

  cluster.start("n3");
  cluster.start("r1");
  Connection connection = cluster.connect();
  for (const auto& [exchange, key] : {std::pair{"amq.fanout", ""}, std::pair{"", on_n2.c_str()}}) {
    const auto refused = publish_and_wait(connection, exchange, key);
    ASSERT_FALSE(refused) << exchange;
    EXPECT_EQ(refused.error().code, ErrorCode::kCatalogUnavailable) << refused.error().to_string();
  }
  const auto status = connection.admin().queue_status(on_n2);
  ASSERT_FALSE(status);
  EXPECT_EQ(status.error().code, ErrorCode::kCatalogUnavailable) << status.error().to_string();

  cluster.start("n2");
  ASSERT_TRUE(eventually([&] { return connection.admin().queue_status(on_n2); })) << cluster.logs();
  const auto direct = publish_and_wait(connection, "", on_n2);
  ASSERT_TRUE(direct) << direct.error().to_string();
  EXPECT_FALSE(direct->unroutable);
  EXPECT_FALSE(publish_and_wait(connection, "amq.fanout", ""));

  cluster.start("n1");
  const auto via_exchange = publish_and_wait(connection, "amq.fanout", "");
  ASSERT_TRUE(via_exchange) << via_exchange.error().to_string();
  EXPECT_FALSE(via_exchange->unroutable);
  EXPECT_EQ(connection.admin().queue_status(on_n2)->ready, 2u);
}

}  // namespace
}  // namespace segue::client
