// Sends SIGTERM to a node that is still starting.

#include <gtest/gtest.h>

#include <csignal>
#include <cstdint>
#include <fstream>
#include <regex>
#include <string>

#include "tests/fakes/eventually.h"
#include "tests/fakes/process.h"
#include "tests/fakes/test_cluster.h"

namespace segue {
namespace {

/// Returns true once the process has blocked SIGTERM in order to handle it. An earlier SIGTERM
/// would kill the process.
bool handles_sigterm(pid_t pid) {
  std::ifstream status("/proc/" + std::to_string(pid) + "/status");
  for (std::string line; std::getline(status, line);) {
    // ThreadSanitizer briefly blocks every signal between fork() and exec().
    if (line.starts_with("Name:") && !line.ends_with("segue-node")) return false;
    if (!line.starts_with("SigBlk:")) continue;
    return (std::stoull(line.substr(7), nullptr, 16) >> (SIGTERM - 1) & 1) != 0;
  }
  return false;
}

TEST(StoppedStart, ExitsImmediately) {
  TestCluster cluster({.routers = 1, .nodes = 1, .shards = 1});
  cluster.start_all();
  // The second node stays in startup for several seconds, waiting for the directory lock.
  const TempDir dir;
  const std::string config = dir.write(
      "no-metrics.yaml",
      std::regex_replace(file_contents(cluster.config()), std::regex(" *metrics_listen.*\n"), ""));
  Process second("segue-node", {"--config", config, "--id", "n1", "--log-level", "info"});
  ASSERT_TRUE(eventually([&] { return handles_sigterm(second.pid()); })) << second.stderr_text();
  EXPECT_EQ(second.terminate(), 0) << second.stderr_text();
  EXPECT_NE(second.stderr_text().find("event=startup_interrupted"), std::string::npos)
      << second.stderr_text();
}

}  // namespace
}  // namespace segue
