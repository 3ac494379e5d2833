// Runs a real node with read errors and partial I/O injected by tests/fakes/failing_reads.cc.

#include <algorithm>
#include <random>

#include "tests/cluster/damaged_data.h"
#include "tests/fakes/preload.h"

namespace segue::client {
namespace {

constexpr std::size_t kBlock = 4096;

class BadSectors : public DamagedData {
 protected:
  /// Returns an environment that preloads the fault injector and includes the variable `more`.
  std::vector<std::string> environment(const std::string& more) const {
    return preload(SEGUE_FAILING_READS, more);
  }
  std::vector<std::string> mark_unreadable(const fs::path& path, std::size_t block) {
    std::ofstream(control_file_) << block << " " << path.filename().string() << "\n";
    return environment("SEGUE_TEST_READ_FAILS=" + control_file_);
  }
  /// Returns the numbers of the messages whose records overlap the block at offset `block`.
  static std::set<int> messages_in(const std::string& data, std::size_t block) {
    std::set<int> messages;
    std::size_t begin = 0;
    for (int number = 0; number < kStored; ++number) {
      const std::size_t at = data.find(stored_body(number));
      if (at == std::string::npos) continue;
      const std::size_t end = at + stored_body(number).size();
      if (begin < block + kBlock && end > block) messages.insert(number);
      begin = end;
    }
    return messages;
  }
  bool logged(const std::string& text) { return node_log().find(text) != std::string::npos; }

  const std::string control_file_ = cluster_.directory() + "/read-fails";
};

TEST_F(BadSectors, LoseOnlyTheMessagesStoredInThem) {
  stop_node();
  const auto location = find(".data", stored_body(1'234));
  ASSERT_TRUE(location);
  const std::size_t block = location->second / kBlock * kBlock;
  const std::set<int> bad = messages_in(file_contents(location->first), block);
  ASSERT_TRUE(bad.contains(1'234));
  ASSERT_LT(bad.size(), 7u);
  const std::vector<std::string> environment = mark_unreadable(location->first, block);

  const std::string directory = cluster_.data_dir("n1");
  const CommandResult checked = check({directory}, environment);
  EXPECT_EQ(checked.code, 1) << checked.out;
  EXPECT_NE(checked.out.find("the disk cannot read"), std::string::npos) << checked.out;
  const CommandResult repaired = check({directory, "--repair"}, environment);
  EXPECT_EQ(repaired.code, 4) << repaired.out;

  start_node(environment);
  EXPECT_EQ(ready(), static_cast<std::uint64_t>(kStored));
  const std::set<int> numbers = consume(kStored - bad.size());
  for (const int number : bad) EXPECT_FALSE(numbers.contains(number)) << number;
  EXPECT_EQ(ready(), 0u);
  EXPECT_TRUE(logged("event=disk_block_unreadable path=" + location->first.string() +
                     " offset=" + std::to_string(block)))
      << node_log();
  EXPECT_TRUE(logged("event=message_corrupt queue=q queue_id=1 sequence=1235")) << node_log();
  EXPECT_FALSE(logged("event=queue_read_failed")) << node_log();
}

TEST_F(BadSectors, InAnIndexLoseNoMessages) {
  stop_node();
  const auto location = find(".data", stored_body(500));
  ASSERT_TRUE(location);
  start_node(mark_unreadable(fs::path(location->first).replace_extension(".index"), kBlock));
  EXPECT_TRUE(logged("event=index_rebuilt")) << node_log();
  EXPECT_EQ(consume(kStored).size(), static_cast<std::size_t>(kStored));
}

TEST_F(BadSectors, InTheWalPreventStartupUntilRepaired) {
  stop_node();
  fs::path log;
  for (const auto& entry : fs::directory_iterator(data("wal"))) {
    if (entry.path().extension() == ".wal" && (log.empty() || entry.path() < log)) log = entry;
  }
  ASSERT_FALSE(log.empty());
  const std::vector<std::string> environment = mark_unreadable(log, 3 * kBlock);
  cluster_.launch("n1", environment);
  EXPECT_EQ(cluster_.process("n1").wait(), 71);
  EXPECT_TRUE(
      logged(log.string() + ": offset " + std::to_string(3 * kBlock) + ": the disk cannot read"))
      << node_log();
  const std::string directory = cluster_.data_dir("n1");
  const CommandResult checked = check({directory}, environment);
  EXPECT_EQ(checked.code, 1) << checked.out;
  const CommandResult repaired = check({directory, "--repair"}, environment);
  EXPECT_EQ(repaired.code, 4) << repaired.out;
  start_node(environment);
  EXPECT_EQ(consume(kStored).size(), static_cast<std::size_t>(kStored));
}

TEST_F(BadSectors, InterruptedAndPartialIoIsRetried) {
  const std::string seed = std::to_string(crash_seed());
  stop_node();
  const auto environment = this->environment("SEGUE_TEST_TRANSFERS_BREAK=" + seed);
  start_node(environment);
  MessageHeader header;
  header.routing_key = "q";
  for (int i = kStored; i < 3 * kStored; ++i) {
    ASSERT_TRUE(connection_->publisher().publish(header, stored_body(i)));
  }
  ASSERT_TRUE(connection_->publisher().wait_for_confirms(kLong)) << cluster_.logs();
  cluster_.kill("n1");
  start_node(environment);
  EXPECT_EQ(consume(3 * kStored).size(), static_cast<std::size_t>(3 * kStored));
  stop_node();
  const CommandResult checked = check({cluster_.data_dir("n1")}, environment);
  EXPECT_EQ(checked.code, 0) << checked.out;
}

}  // namespace
}  // namespace segue::client
