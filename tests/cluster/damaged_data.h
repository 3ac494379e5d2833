#pragma once

#include <gtest/gtest.h>

#include <chrono>
#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "tests/fakes/test_cluster.h"

namespace segue::client {
namespace fs = std::filesystem;
inline constexpr int kStored = 3'000;

inline std::string stored_body(int number) {
  std::string text = "message " + std::to_string(number) + " ";
  text.resize(1000, 'x');
  return text;
}

/// A one-node cluster whose queue "q" holds kStored messages.
class DamagedData : public ::testing::Test {
 protected:
  DamagedData() : cluster_(options()) {}

  static TestCluster::Options options() {
    TestCluster::Options options{.routers = 1, .nodes = 1, .shards = 2};
    options.yaml = std::string(kSmallFiles) + "  scrub_bytes_per_second: 64MiB\n";
    return options;
  }

  void SetUp() override {
    start();
    ConnectionOptions wanted = cluster_.connection_options();
    wanted.full_timeout = kLong;
    connection_.emplace(Connection::open(wanted).value());
    ASSERT_TRUE(connection_->admin().declare_queue("q"));
    MessageHeader header;
    header.routing_key = "q";
    for (int i = 0; i < kStored; ++i) {
      ASSERT_TRUE(connection_->publisher().publish(header, stored_body(i)));
    }
    ASSERT_TRUE(connection_->publisher().wait_for_confirms(kLong));
  }

  void start() { cluster_.start_all(); }
  void start_node(const std::vector<std::string>& environment = {}) {
    cluster_.start("n1", environment);
  }
  void stop_node() { ASSERT_EQ(cluster_.process("n1").terminate(), 0); }

  std::string data(const std::string& name) const { return cluster_.data_dir("n1") + "/" + name; }

  static void change_byte(const fs::path& path, std::size_t at) {
    std::fstream file(path, std::ios::in | std::ios::out | std::ios::binary);
    file.seekg(static_cast<std::streamoff>(at));
    const auto byte = static_cast<char>(file.get());
    file.seekp(static_cast<std::streamoff>(at));
    file.put(static_cast<char>(byte ^ 0x10));
  }
  /// Searches the shard files with `extension` for `text`. Returns the first match's path and
  /// offset.
  std::optional<std::pair<fs::path, std::size_t>> find(const std::string& extension,
                                                       const std::string& text) const {
    for (const auto& entry : fs::recursive_directory_iterator(data("shards"))) {
      if (entry.path().extension() != extension) continue;
      const std::size_t at = file_contents(entry.path()).find(text);
      if (at != std::string::npos) return std::pair(entry.path(), at);
    }
    return std::nullopt;
  }
  bool has_segments() const {
    for (const auto& entry : fs::recursive_directory_iterator(data("shards"))) {
      if (entry.path().extension() == ".data") return true;
    }
    return false;
  }

  std::uint64_t ready() {
    const auto status = connection_->admin().queue_status("q");
    EXPECT_TRUE(status) << status.error().to_string();
    return status ? status->ready : 0;
  }
  /// Consumes and acks `wanted` messages and returns their numbers. If `all` is set, expects the
  /// queue to be empty afterwards.
  std::set<int> consume(std::size_t wanted, bool all = true) {
    std::set<int> numbers;
    Consumer consumer = connection_->subscribe("q").value();
    while (numbers.size() < wanted) {
      const auto delivery = consumer.next(kLong);
      EXPECT_TRUE(delivery) << "after " << numbers.size();
      if (!delivery) break;
      const int number = std::atoi(std::string(delivery->body()).c_str() + 8);
      EXPECT_EQ(delivery->body(), stored_body(number));
      EXPECT_TRUE(numbers.insert(number).second) << number << " came twice";
      if (numbers.size() < wanted) {
        delivery->ack();
      } else {
        EXPECT_TRUE(delivery->ack_confirmed().get());
      }
    }
    if (all) {
      EXPECT_FALSE(consumer.next(std::chrono::milliseconds(50)));
    }
    consumer.close();
    return numbers;
  }
  std::string node_log() { return cluster_.process("n1").stderr_text(); }

  TestCluster cluster_;
  std::optional<Connection> connection_;
};

/// Runs `segue check`. The result's `out` contains both stdout and stderr.
inline CommandResult check(std::vector<std::string> arguments,
                           const std::vector<std::string>& environment = {}) {
  arguments.insert(arguments.begin(), "check");
  Process process("segue", arguments, environment);
  const auto code = process.wait();
  return {code, process.stdout_text() + process.stderr_text(), {}};
}

}  // namespace segue::client
