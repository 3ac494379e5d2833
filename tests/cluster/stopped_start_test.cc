// A signal to stop that comes while a node starts.

#include <gtest/gtest.h>

#include <csignal>
#include <cstdint>
#include <fstream>
#include <string>

#include "tests/fakes/process.h"
#include "tests/fakes/test_cluster.h"
#include "tests/fakes/eventually.h"

namespace segue {
namespace {

/// Whether the process has SIGTERM blocked, to take it when it wants: before, it dies of it.
bool takes_signals(pid_t pid) {
  std::ifstream status("/proc/" + std::to_string(pid) + "/status");
  for (std::string line; std::getline(status, line);) {
    if (!line.starts_with("SigBlk:")) continue;
    return (std::stoull(line.substr(7), nullptr, 16) >> (SIGTERM - 1) & 1) != 0;
  }
  return false;
}

TEST(StoppedStart, EndsAtOnce) {
  TestCluster cluster({.routers = 1, .nodes = 1, .shards = 1});
  cluster.start_all();
  ASSERT_TRUE(cluster.wait_ready()) << cluster.logs();
  // It waits some seconds for the directory that the first one has, and then gives up.
  Process second("segue-node", {"--config", cluster.config(), "--id", "n1", "--log-level", "info"});
  ASSERT_TRUE(eventually([&] { return takes_signals(second.pid()); })) << second.stderr_text();
  EXPECT_EQ(second.terminate(), 0) << second.stderr_text();
  EXPECT_NE(second.stderr_text().find("event=startup_interrupted"), std::string::npos)
      << second.stderr_text();
}

}  // namespace
}  // namespace segue
