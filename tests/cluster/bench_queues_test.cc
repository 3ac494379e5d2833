#include <gtest/gtest.h>

#include <algorithm>

#include "tests/fakes/eventually.h"
#include "tests/fakes/process.h"
#include "tests/fakes/test_cluster.h"

namespace segue {
namespace {

TEST(BenchQueues, DeclaresTheRequestedNumberOfQueues) {
  TestCluster cluster({.routers = 1, .nodes = 1, .shards = 1});
  cluster.start_all();
  const std::string router = "SEGUE_ROUTER=" + cluster.endpoint("r1");
  Process bench("segue", {"bench", "--queues", "3", "--rate", "10", "--for", "10m"}, {router});
  EXPECT_TRUE(eventually([&] {
    Process list("segue", {"queue", "list"}, {router});
    // The table has a heading and one line per queue.
    return list.wait() == 0 && std::ranges::count(list.stdout_text(), '\n') == 4;
  }));
}

}  // namespace
}  // namespace segue
