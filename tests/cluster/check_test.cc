// `segue check` on the directories of real nodes.

#include <gtest/gtest.h>

#include <filesystem>
#include <fstream>
#include <map>
#include <optional>
#include <string>

#include "tests/fakes/filled_queue.h"
#include "tests/fakes/test_cluster.h"

namespace segue::client {
namespace {

namespace fs = std::filesystem;
constexpr int kChecked = 4'000;

CommandResult check_directory(const std::string& directory,
                              const std::vector<std::string>& more = {}) {
  std::vector<std::string> arguments{"check", directory};
  arguments.insert(arguments.end(), more.begin(), more.end());
  Process process("segue", arguments);
  const auto code = process.wait();
  return {code, process.stdout_text(), process.stderr_text()};
}

/// Returns the size and modification time of every file under `directory`.
std::map<std::string, std::pair<std::uint64_t, fs::file_time_type>> files_below(
    const std::string& directory) {
  std::map<std::string, std::pair<std::uint64_t, fs::file_time_type>> found;
  for (const auto& entry : fs::recursive_directory_iterator(directory)) {
    found[entry.path()] = {entry.is_regular_file() ? entry.file_size() : 0,
                           entry.last_write_time()};
  }
  return found;
}

TEST(Check, DetectsCorruptionAndChangesNothing) {
  TestCluster::Options options{.routers = 1, .nodes = 2, .shards = 4};
  options.yaml = kSmallFiles;
  TestCluster cluster(options);
  cluster.start_all();
  ConnectionOptions client_options = cluster.connection_options();
  client_options.full_timeout = kLong;
  {
    Connection connection = Connection::open(client_options).value();
    for (const char* const name : {"q1", "q2", "q3", "q4"}) {
      ASSERT_TRUE(connection.admin().declare_queue(name));
      ASSERT_TRUE(fill(connection, name, kChecked));
    }
  }
  const std::string data = cluster.directory() + "/data";

  // A running node locks its directory.
  const CommandResult running = check_directory(data);
  EXPECT_EQ(running.code, 73) << running.err;
  EXPECT_NE(running.err.find("in use by another process"), std::string::npos) << running.err;

  // The directory is intact after both a clean stop and a kill.
  EXPECT_EQ(cluster.process("n1").terminate(), 0);
  cluster.kill("n2");
  const auto before = files_below(data);
  const CommandResult intact = check_directory(data);
  EXPECT_EQ(intact.code, 0) << intact.out << intact.err;
  EXPECT_NE(intact.out.find("0 problems"), std::string::npos) << intact.out;
  EXPECT_NE(intact.out.find("2 nodes"), std::string::npos) << intact.out;
  EXPECT_TRUE(files_below(data) == before);

  // Corrupt a segment file of n1, which stopped cleanly. n2 is unsuitable because it was killed, so
  // its WAL may still hold intact copies of the messages.
  fs::path damaged;
  for (const auto& [path, metadata] : before) {
    const bool on_n1 = path.find("/n1/") != std::string::npos;
    if (on_n1 && path.ends_with(".data") && metadata.first > 100'000) damaged = path;
  }
  ASSERT_FALSE(damaged.empty());
  {
    std::fstream file(damaged, std::ios::in | std::ios::out | std::ios::binary);
    file.seekp(50'000);
    file.put('y');
  }
  const CommandResult found = check_directory(data, {"--json"});
  EXPECT_EQ(found.code, 1) << found.out << found.err;
  EXPECT_NE(found.out.find("\"problems\":1"), std::string::npos) << found.out;
  EXPECT_NE(found.out.find(fs::relative(damaged, data).string()), std::string::npos) << found.out;
  EXPECT_NE(found.out.find("\"queue\":\"q"), std::string::npos) << found.out;

  EXPECT_EQ(check_directory(cluster.directory() + "/nowhere").code, 66);
}

}  // namespace
}  // namespace segue::client
