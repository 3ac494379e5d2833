// Runs `segue publish --lines --confirm` and `segue consume` while routers and nodes are killed.
// Every confirmed line must be consumed.
//
//   SEGUE_CRASH_ROUNDS=20 SEGUE_CRASH_SEED=7 build/release/bin/segue_cluster_tests
//   --gtest_filter='LineFilesCrash.*'

#include <gtest/gtest.h>

#include <filesystem>
#include <fstream>
#include <random>
#include <set>
#include <sstream>

#include "tests/fakes/environment.h"
#include "tests/fakes/eventually.h"
#include "tests/fakes/test_cluster.h"

namespace segue {
namespace {

using std::chrono::milliseconds;

class LineFilesCrash : public testing::Test {
 protected:
  static constexpr int kLines = 4000;

  std::unique_ptr<Process> segue(std::vector<std::string> arguments) const {
    for (const std::string& endpoint : cluster_.router_endpoints()) {
      arguments.insert(arguments.end(), {"--router", endpoint});
    }
    return std::make_unique<Process>("segue", arguments);
  }
  /// Waits for the end of the grace period of a command that has exited without claiming its lines.
  bool wait_until_none_is_held() {
    client::Connection connection = cluster_.connect();
    return eventually([&] {
      const auto status = connection.admin().queue_status("lines");
      return status && status->unacked == 0;
    });
  }

  TestCluster cluster_{
      {.routers = 2,
       .nodes = 3,
       .yaml = "timeouts: {claim_grace: 2s, reconnect_min: 5ms, reconnect_max: 50ms}\n"}};
};

TEST_F(LineFilesCrash, EveryConfirmedLineIsConsumed) {
  const std::uint64_t rounds = number_from_environment("SEGUE_CRASH_ROUNDS", 4);
  std::mt19937_64 random(crash_seed());
  cluster_.start_all();
  ASSERT_EQ(segue({"queue", "declare", "lines"})->wait(), 0);
  std::vector<std::string> all = cluster_.node_ids();
  all.insert(all.end(), cluster_.router_ids().begin(), cluster_.router_ids().end());

  std::set<std::string> published;
  std::multiset<std::string> consumed;
  for (std::uint64_t round = 0; round < rounds; ++round) {
    const auto publish = segue({"publish", "--queue", "lines", "--lines", "--confirm"});
    const auto consume = segue({"consume", "lines", "--follow"});
    std::string text;
    for (int i = 0; i < kLines; ++i) {
      const std::string line = "round " + std::to_string(round) + " line " + std::to_string(i);
      published.insert(line);
      text += line + "\n";
    }
    // Kill a process partway through the input.
    const std::size_t cut = random() % text.size();
    ASSERT_TRUE(publish->write_input(std::string_view(text).substr(0, cut)));
    consume->wait_for_stdout("\n", milliseconds(random() % 300));
    const std::string victim = all[random() % all.size()];
    cluster_.kill(victim);
    ASSERT_TRUE(publish->write_input(std::string_view(text).substr(cut)));
    publish->close_input();
    cluster_.launch(victim);
    ASSERT_EQ(publish->wait(milliseconds(90'000)), 0)
        << victim << " " << publish->stderr_text() << cluster_.logs();
    // A second consumer below collects any remaining lines.
    consume->kill(SIGINT);
    ASSERT_TRUE(consume->wait(milliseconds(30'000))) << "consume does not stop";
    std::istringstream out(consume->stdout_text());
    for (std::string line; std::getline(out, line);) consumed.insert(line);
    ASSERT_TRUE(cluster_.wait_ready()) << cluster_.logs();
    ASSERT_TRUE(wait_until_none_is_held()) << cluster_.logs();
    const auto rest = segue({"consume", "lines", "--until-empty"});
    const auto ended = rest->wait(milliseconds(90'000));
    ASSERT_TRUE(ended == 0 || ended == 3) << rest->stderr_text();
    std::istringstream more(rest->stdout_text());
    for (std::string line; std::getline(more, line);) consumed.insert(line);
    std::istringstream sent(text);
    for (std::string line; std::getline(sent, line);) {
      ASSERT_TRUE(consumed.contains(line)) << "lost: " << line << " (" << victim << " killed)";
    }
  }
  for (const std::string& line : consumed) ASSERT_TRUE(published.contains(line)) << line;
}

// `segue consume --count` sends its last acks just before it exits. Redeliveries count toward the
// requested number.
TEST_F(LineFilesCrash, ACountedConsumeLosesNothingWhenItsRouterIsKilled) {
  constexpr int kMany = 20'000;
  cluster_.start_all();
  ASSERT_EQ(segue({"queue", "declare", "lines"})->wait(), 0);
  std::string text;
  for (int i = 0; i < kMany; ++i) text += std::to_string(i) + "\n";
  const auto publish = segue({"publish", "--queue", "lines", "--lines", "--confirm"});
  ASSERT_TRUE(publish->write_input(text));
  publish->close_input();
  ASSERT_EQ(publish->wait(milliseconds(60'000)), 0) << publish->stderr_text();

  // Redirect to a file, because a full pipe would block the consumer.
  const std::string path = cluster_.directory() + "/lines";
  Process consume("/bin/sh",
                  {"-c", "exec \"$0\" consume lines --count \"$1\" > \"$2\"",
                   SEGUE_BIN_DIR "/segue", std::to_string(kMany), path},
                  {"SEGUE_ROUTER=" + cluster_.endpoint("r1")});
  ASSERT_TRUE(eventually([&] {
    return std::filesystem::exists(path) && std::filesystem::file_size(path) >= text.size() / 10;
  })) << consume.stderr_text();
  cluster_.kill("r1");
  cluster_.start("r1");
  const auto code = consume.wait(milliseconds(90'000));
  // Exit code 75 reports that the disconnect left the outcome of some acks unknown.
  ASSERT_TRUE(code == 0 || code == 75) << consume.stderr_text() << cluster_.logs();

  std::set<std::string> seen;
  int lines = 0;
  std::ifstream file(path);
  for (std::string line; std::getline(file, line); ++lines) seen.insert(line);
  EXPECT_TRUE(code != 0 || lines == kMany) << lines;
  ASSERT_TRUE(wait_until_none_is_held()) << cluster_.logs();
  const auto rest = segue({"consume", "lines", "--until-empty"});
  const auto ended = rest->wait(milliseconds(60'000));
  ASSERT_TRUE(ended == 0 || ended == 3) << rest->stderr_text();
  std::istringstream more(rest->stdout_text());
  for (std::string line; std::getline(more, line);) seen.insert(line);
  EXPECT_EQ(seen.size(), static_cast<std::size_t>(kMany)) << "code " << *code;
}

}  // namespace
}  // namespace segue
