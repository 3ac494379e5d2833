// Tests a queue that is larger than its node's memory limit, with real processes.

#include <gtest/gtest.h>

#include <cstdint>
#include <cstring>
#include <string>

#include "tests/fakes/process_usage.h"
#include "tests/fakes/sanitized.h"
#include "tests/fakes/test_cluster.h"

namespace segue::client {
namespace {

constexpr std::uint64_t kCount = kSanitized ? 50'000 : 1'000'000;
constexpr std::size_t kBodyBytes = 100;
constexpr std::uint64_t kLimitKib = 64 << 10;

class LongQueue : public ::testing::Test {
 protected:
  void SetUp() override { cluster_.start_all(); }
  Connection connect() const {
    ConnectionOptions options = cluster_.connection_options();
    options.full_timeout = kLong;
    options.max_in_flight_messages = 20'000;
    return Connection::open(options).value();
  }
  void publish_all() {
    Connection connection = connect();
    ASSERT_TRUE(connection.admin().declare_queue("long"));
    const auto header = PreparedHeader::to_queue("long");
    std::string body(kBodyBytes, 'x');
    for (std::uint64_t i = 0; i < kCount; ++i) {
      std::memcpy(body.data(), &i, sizeof i);
      ASSERT_TRUE(connection.publisher().publish(header, body)) << i;
    }
    const auto confirmed = connection.publisher().wait_for_confirms(kLong);
    ASSERT_TRUE(confirmed) << confirmed.error().to_string();
  }
  /// Consumes the queue and expects each message exactly once, in order.
  void drain(Connection& connection) {
    Consumer consumer = connection.subscribe("long", {.prefetch = 10'000}).value();
    for (std::uint64_t next = 0; next < kCount;) {
      const auto batch = consumer.next_batch(1000, kLong);
      ASSERT_TRUE(batch) << next << ": " << batch.error().to_string();
      for (std::size_t i = 0; i < batch->size(); ++i, ++next) {
        const std::string_view body = batch->body(i);
        ASSERT_EQ(body.size(), kBodyBytes);
        std::uint64_t number = 0;
        std::memcpy(&number, body.data(), sizeof number);
        ASSERT_EQ(number, next);
      }
      batch->ack();
    }
    EXPECT_FALSE(consumer.next(std::chrono::milliseconds(100)));
  }
  /// Returns the node's peak resident memory since it started.
  std::uint64_t peak_kib() { return ProcessUsage::of(cluster_.process("n1").pid()).peak_kib; }

  // A node lets in-flight publishes use the larger of memory_limit / 8 and max_message_bytes, so a
  // small memory_limit needs a small max_message_bytes too.
  static constexpr const char* kLimits =
      "memory_limit: 64MiB\nlimits: {max_message_bytes: 4MiB, max_frame_bytes: 8MiB}\n";
  TestCluster cluster_{{.nodes = 1, .shards = 2, .yaml = kLimits}};
};

TEST_F(LongQueue, StaysWithinTheMemoryLimitAndSurvivesARestart) {
  ASSERT_NO_FATAL_FAILURE(publish_all());
  EXPECT_LE(peak_kib(), kLimitKib);
  cluster_.kill("n1");
  cluster_.start("n1");
  Connection connection = connect();
  const auto status = connection.admin().queue_status("long");
  ASSERT_TRUE(status) << status.error().to_string();
  EXPECT_EQ(status->ready, kCount);
  ASSERT_NO_FATAL_FAILURE(drain(connection));
  EXPECT_LE(peak_kib(), kLimitKib);
}

}  // namespace
}  // namespace segue::client
