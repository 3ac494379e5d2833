#include <gtest/gtest.h>

#include <csignal>

#include "tests/fakes/eventually.h"
#include "tests/fakes/process.h"
#include "tests/fakes/test_cluster.h"

namespace segue {
namespace {

// With the router gone, no confirm arrives to wake a producer whose window is full.
TEST(BenchInterrupt, StopsWhileWaitingForConfirms) {
  TestCluster cluster({.routers = 1, .nodes = 1, .shards = 1});
  cluster.start_all();
  const std::string router = "SEGUE_ROUTER=" + cluster.endpoint("r1");
  Process bench("segue", {"bench", "--window", "1", "--for", "10m", "--timeout", "5s"}, {router});
  ASSERT_TRUE(eventually([&] {
    Process list("segue", {"queue", "list", "--json"}, {router});
    if (list.wait() != 0) return false;
    const std::string& json = list.stdout_text();
    return json.find("\"messages_ready\":") != json.npos &&
           json.find("\"messages_ready\":0") == json.npos;
  }));
  cluster.kill("r1");
  // `segue status` times out after 300 ms, which gives the benchmark's producer time to block.
  ASSERT_EQ(Process("segue", {"status", "--timeout", "300ms"}, {router}).wait(), 69);
  bench.kill(SIGINT);
  EXPECT_EQ(bench.wait(std::chrono::seconds(120)), 130) << bench.stderr_text();
}

}  // namespace
}  // namespace segue
