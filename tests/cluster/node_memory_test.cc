// Tests that memory_limit covers a node's metadata, with real processes.

#include <gtest/gtest.h>

#include <cstdint>
#include <string>

#include "common/process/cgroup.h"
#include "tests/fakes/process_usage.h"
#include "tests/fakes/sanitized.h"
#include "tests/fakes/test_cluster.h"

namespace segue::client {
namespace {

TEST(NodeMemory, SmallestNodeLimitsTheCatalogUntilObjectsAreDeleted) {
  if (kSanitized) GTEST_SKIP() << "sanitizers replace the allocator that the node measures";
  TestCluster cluster({.nodes = 2, .yaml = "memory_limit: ${TEST_MEMORY:-1GiB}\n"});
  cluster.start("n1");
  cluster.start("n2", {"TEST_MEMORY=96MiB"});
  cluster.start("r1");
  Connection connection = cluster.connect();
  Admin& admin = connection.admin();
  ASSERT_TRUE(admin.declare_queue("bound"));
  ASSERT_TRUE(admin.declare_queue("work"));
  Table arguments;
  for (int i = 0; i < 60; ++i) arguments[std::to_string(i)] = std::string(500, 'x');
  for (int i = 0;; ++i) {
    ASSERT_LT(i, 4000) << "the catalog outgrew the limit";
    const auto bound = admin.bind({"amq.headers", "bound", std::to_string(i), arguments});
    if (bound) continue;
    ASSERT_NE(bound.error().to_string().find("node n2: memory_limit"), std::string::npos)
        << bound.error().to_string();
    break;
  }
  EXPECT_TRUE(admin.declare_queue("work")) << "an existing queue can be redeclared";
  EXPECT_TRUE(connection.publisher().publish_confirmed(Message::to_queue("work", "m")).get());
  EXPECT_TRUE(connection.subscribe("work", {}).value().next(kLong));
  EXPECT_GT(cluster_status(admin)->nodes().at(1).memory_bytes(), 48u << 20);
  ASSERT_TRUE(admin.delete_queue("bound"));
  EXPECT_TRUE(eventually([&] { return static_cast<bool>(admin.declare_queue("new")); }));
  EXPECT_LE(ProcessUsage::of(cluster.process("n2").pid()).peak_kib, 96u << 10);
}

TEST(NodeMemory, AutomaticLimitAndProducerWindowReachTheNode) {
  TestCluster cluster(
      {.nodes = 1, .yaml = "memory_limit: auto\ntimeouts: {producer_deduplication: 1s}\n"});
  cluster.start_all();
  Connection connection = cluster.connect();
  const auto cgroup = cgroup_memory_limit();
  EXPECT_EQ(cluster_status(connection.admin())->nodes().at(0).memory_limit(),
            cgroup ? *cgroup * 80 / 100 : 512u << 20);
  ASSERT_TRUE(connection.admin().declare_queue("sales"));
  ConnectionOptions options = cluster.connection_options();
  options.producer_id = "till";
  EXPECT_TRUE(eventually([&] {
    Connection producer = Connection::open(options).value();
    EXPECT_TRUE(producer.publisher().publish_confirmed(Message::to_queue("sales", "m")).get());
    return connection.admin().queue_status("sales")->ready == 2;
  }));
}

}  // namespace
}  // namespace segue::client
