// Checks with real processes that disk space is reclaimed under any acknowledgement pattern.

#include <gtest/gtest.h>

#include <algorithm>
#include <cstdint>
#include <cstdio>
#include <filesystem>
#include <set>
#include <string>
#include <tuple>
#include <vector>

#include "tests/fakes/eventually.h"
#include "tests/fakes/process.h"
#include "tests/fakes/test_cluster.h"

namespace segue::client {
namespace {

constexpr int kFilled = 20'000;
constexpr std::size_t kBytes = 1'000;
// The amount of garbage that may stay uncollected. Matches gc.min_bytes in small_segments().
constexpr std::uint64_t kSlack = 256 << 10;

TestCluster::Options small_segments() {
  TestCluster::Options options{.routers = 1, .nodes = 1, .shards = 2};
  options.yaml = std::string("gc: {min_bytes: 256KiB, min_messages: 200}\n") + kSmallFiles;
  return options;
}

class Garbage : public ::testing::Test {
 protected:
  /// Returns the total size of all segment files.
  std::uint64_t segment_bytes() const {
    std::uint64_t bytes = 0;
    std::error_code error;
    for (auto at = std::filesystem::recursive_directory_iterator(
             cluster_.data_dir("n1") + "/shards", error);
         at != std::filesystem::recursive_directory_iterator(); at.increment(error)) {
      const std::string extension = at->path().extension();
      if (extension != ".data" && extension != ".index") continue;
      const std::uint64_t size = at->file_size(error);
      if (!error) bytes += size;
    }
    return bytes;
  }

  /// Waits until disk usage is at most about twice the size of the unacknowledged messages.
  void wait_for_bound(std::uint64_t valid_messages) const {
    const std::uint64_t bound = 2 * valid_messages * (kBytes + 200) + kSlack;
    EXPECT_TRUE(eventually([&] { return segment_bytes() <= bound; }))
        << segment_bytes() << " bytes on disk for " << valid_messages << " messages";
  }

  std::tuple<int, std::string, std::string> run(const std::vector<std::string>& words) const {
    Process process("segue", words, {"SEGUE_ROUTER=" + cluster_.endpoint("r1")});
    process.close_input();
    const auto code = process.wait();
    return {code.value_or(-1), process.stdout_text(), process.stderr_text()};
  }

  /// Expects that GC has copied at most two bytes per reclaimed byte since the node started.
  void expect_low_write_amplification() const {
    const auto [code, text, err] = run({"gc", "status", "--json"});
    ASSERT_EQ(code, 0) << err;
    const auto counter = [&text = text](const std::string& name) -> std::uint64_t {
      const std::string key = "\"" + name + "\":";
      const std::size_t at = text.find(key);
      EXPECT_NE(at, std::string::npos) << name << " in " << text;
      return at == std::string::npos ? 0 : std::stoull(text.substr(at + key.size()));
    };
    const std::uint64_t copied = counter("copied_bytes");
    const std::uint64_t reclaimed = counter("reclaimed_bytes");
    std::printf("%llu bytes copied, %llu reclaimed\n", static_cast<unsigned long long>(copied),
                static_cast<unsigned long long>(reclaimed));
    EXPECT_LE(copied, 2 * reclaimed);
  }

  static std::string body(int i) {
    std::string text = std::to_string(i) + " ";
    text.resize(kBytes, 'x');
    return text;
  }
  static int number_of(std::string_view text) { return std::atoi(std::string(text).c_str()); }

  Connection connect() const {
    ConnectionOptions options = cluster_.connection_options();
    options.full_timeout = kLong;
    options.reconnect_max = std::chrono::milliseconds(200);
    return Connection::open(options).value();
  }

  void publish_all(Connection& connection) {
    QueueOptions options;
    if (priorities_ > 0) options.arguments["x-max-priority"] = priorities_ - 1;
    if (ttl_ms_ > 0) options.arguments["x-message-ttl"] = ttl_ms_;
    ASSERT_TRUE(connection.admin().declare_queue("q", options));
    MessageHeader header;
    header.routing_key = "q";
    for (int i = 0; i < kFilled; ++i) {
      if (priorities_ > 0) header.properties.priority = i % priorities_;
      ASSERT_TRUE(connection.publisher().publish(header, body(i)));
    }
    ASSERT_TRUE(connection.publisher().wait_for_confirms(kLong));
  }

  /// Receives every message and acks the numbers that `acked` selects. The rest stay unacked.
  template <typename Acked>
  Consumer ack_some(Connection& connection, Acked acked) {
    ConsumerOptions options;
    options.prefetch = 0;
    Consumer consumer = connection.subscribe("q", options).value();
    for (int i = 0; i < kFilled; ++i) {
      const auto delivery = consumer.next(kLong);
      EXPECT_TRUE(delivery) << i;
      if (!delivery) break;
      if (!acked(number_of(delivery->body()))) continue;
      if (i + 1 < kFilled) {
        delivery->ack();
      } else {
        EXPECT_TRUE(delivery->ack_confirmed().get());  // makes all earlier acks durable too
      }
    }
    return consumer;
  }

  /// Requeues every message twice: explicitly in reverse order, then by closing the connection.
  void requeue_all() {
    Connection connection = connect();
    ConsumerOptions options;
    options.prefetch = 0;
    Consumer consumer = connection.subscribe("q", options).value();
    std::vector<Delivery> taken;
    for (int i = 0; i < kFilled; ++i) {
      auto delivery = consumer.next(kLong);
      ASSERT_TRUE(delivery) << i;
      ASSERT_EQ(number_of(delivery->body()), i);
      taken.push_back(std::move(*delivery));
    }
    for (auto at = taken.rbegin(); at != taken.rend(); ++at) at->requeue();
    std::set<int> again;
    for (int i = 0; i < kFilled; ++i) {
      const auto delivery = consumer.next(kLong);
      ASSERT_TRUE(delivery) << i;
      again.insert(number_of(delivery->body()));
    }
    EXPECT_EQ(again.size(), static_cast<std::size_t>(kFilled));
  }

  template <typename Acked>
  void expect_left(Connection& connection, Acked acked) {
    std::set<int> left;
    for (int i = 0; i < kFilled; ++i) {
      if (!acked(i)) left.insert(i);
    }
    std::vector<int> order(left.begin(), left.end());
    const int priorities = std::max(1, priorities_);
    std::stable_sort(order.begin(), order.end(),
                     [=](int a, int b) { return a % priorities > b % priorities; });
    Consumer consumer = connection.subscribe("q").value();
    for (const int number : order) {
      const auto delivery = consumer.next(kLong);
      ASSERT_TRUE(delivery) << number;
      ASSERT_EQ(delivery->body(), body(number));
      delivery->ack();
    }
    EXPECT_FALSE(consumer.next(std::chrono::milliseconds(100)));
  }

  template <typename Acked>
  void collect(Acked acked, int requeue_rounds = 0) {
    cluster_.start_all();
    Connection connection = connect();
    publish_all(connection);
    for (int i = 0; i < requeue_rounds; ++i) ASSERT_NO_FATAL_FAILURE(requeue_all());
    Connection holder = connect();
    Consumer consumer = ack_some(holder, acked);
    std::uint64_t left = 0;
    for (int i = 0; i < kFilled; ++i) left += acked(i) ? 0 : 1;
    wait_for_bound(left);
    expect_low_write_amplification();
    cluster_.kill("n1");
    EXPECT_TRUE(holder.close());  // it would otherwise keep its deliveries through the restart
    cluster_.start("n1");
    wait_for_bound(left);
    expect_low_write_amplification();
    expect_left(connection, acked);
  }

  TestCluster cluster_{small_segments()};
  int priorities_ = 0;  // the queue's number of priority levels; 0 disables priorities
  int ttl_ms_ = 0;      // message TTL, or 0 for none
};

TEST_F(Garbage, IsReclaimedWithOneInAThousandUnacked) {
  collect([](int i) { return i % 1000 != 0; });
}

TEST_F(Garbage, IsReclaimedWithEverySecondMessageUnacked) {
  collect([](int i) { return i % 2 != 0; });
}

TEST_F(Garbage, IsReclaimedWithTheFirstMessageUnacked) {
  collect([](int i) { return i != 0; });
}

/// Selects a pseudorandom 90% of the messages, always including the last.
bool most_at_random(int i) {
  const std::uint32_t mixed = static_cast<std::uint32_t>(i) * 2'654'435'761u;
  return (mixed >> 8) % 10 != 0 || i + 1 == kFilled;
}

TEST_F(Garbage, IsReclaimedWithARandomTenthUnacked) {
  collect(most_at_random);
}

TEST_F(Garbage, IsReclaimedAfterRepeatedRequeues) {
  collect(most_at_random, 3);
}

TEST_F(Garbage, PriorityLanesShareOneSpaceBound) {
  priorities_ = 10;
  collect(most_at_random);
}

TEST_F(Garbage, IsReclaimedWithSparseUnackedMessagesInEveryPriority) {
  priorities_ = 10;
  collect([](int i) { return i % 1000 > 9; });
}

TEST_F(Garbage, CanBeInspectedAndCollectedFromTheCli) {
  cluster_.start_all();
  const auto has = [](const std::string& text, const std::string& part) {
    return text.find(part) != std::string::npos;
  };
  Connection connection = connect();
  ASSERT_TRUE(connection.admin().declare_queue("empty"));
  const auto [none, no_files, empty_err] = run({"segments", "empty"});
  EXPECT_EQ(none, 0) << empty_err;
  EXPECT_TRUE(has(no_files, "no files")) << no_files;

  ttl_ms_ = 3'600'000;
  publish_all(connection);
  // Wait until the messages are in segment files. A message acked before it is flushed to a segment
  // leaves no garbage.
  ASSERT_TRUE(eventually([&] {
    const auto listed = list_all_segments(connection.admin(), "q");
    std::uint64_t stored = 0;
    for (const auto& segment : listed.value().segments()) stored += segment.messages();
    return stored >= kFilled / 2;
  }));
  // Ack a third of the messages, which leaves too little garbage to trigger automatic collection.
  Consumer consumer = ack_some(connection, [](int i) { return i % 3 == 0; });
  const auto [shown, files, err] = run({"segments", "q"});
  EXPECT_EQ(shown, 0) << err;
  // A finished segment is listed as "full" or "sealed", depending on when the last checkpoint ran.
  EXPECT_TRUE(has(files, " full ") || has(files, " sealed ")) << files;
  EXPECT_TRUE(has(files, "#....")) << files;
  EXPECT_TRUE(has(files, "EXPIRES FROM")) << files;
  EXPECT_FALSE(has(std::get<1>(run({"segments", "q", "--json"})), "\"generation\":1"));

  const auto [paused, pauses, pause_err] = run({"gc", "pause"});
  EXPECT_EQ(paused, 0) << pause_err;
  EXPECT_TRUE(has(pauses, "PAUSED")) << pauses;
  const auto [refused, nothing, reason] = run({"gc", "run", "q"});
  EXPECT_EQ(refused, 1) << nothing;
  EXPECT_TRUE(has(reason, "resume it first")) << reason;
  EXPECT_EQ(std::get<0>(run({"gc", "resume"})), 0);
  const auto [collected, stats, run_err] = run({"gc", "run", "q", "--wait", "--json"});
  EXPECT_EQ(collected, 0) << run_err;
  EXPECT_FALSE(has(stats, "\"copies\":0,")) << stats;
  EXPECT_TRUE(has(stats, "\"running\":false")) << stats;
  EXPECT_TRUE(has(std::get<1>(run({"segments", "q", "--json"})), "\"generation\":1"));
  EXPECT_TRUE(has(std::get<1>(run({"segments", "q"})), " sealed "));
  for (const char* command : {"status", "run", "pause", "resume"}) {
    EXPECT_EQ(std::get<0>(run({"gc", command, "absent"})), 1) << command;
    EXPECT_EQ(std::get<0>(run({"gc", command, ""})), 64) << command;
  }
  EXPECT_EQ(std::get<0>(run({"segments", "absent"})), 1);
}

}  // namespace
}  // namespace segue::client
