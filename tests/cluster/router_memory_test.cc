// A real router stays within its memory limit, whatever its clients do together.

#include <gtest/gtest.h>

#include <deque>
#include <fstream>
#include <string>

#include "tests/fakes/admin_requests.h"
#include "tests/fakes/process_usage.h"
#include "tests/fakes/test_cluster.h"
#include "tests/fakes/zmtp_client.h"

namespace segue {
namespace {

class SmallRouter : public testing::Test {
 protected:
  void SetUp() override {
    std::string yaml = file_contents(cluster_.config());
    yaml.insert(yaml.find("nodes:"), "    memory_limit: 96MiB\n");
    std::ofstream(cluster_.config()) << yaml;
    cluster_.start_all();
    ASSERT_TRUE(cluster_.connect().admin().declare_queue("q"));
  }
  void TearDown() override {
    EXPECT_LE(ProcessUsage::of(cluster_.process("r1").pid()).peak_kib, 96u << 10);
    EXPECT_TRUE(cluster_status(cluster_.connect().admin()));
  }
  bool has_shed() {
    return cluster_.process("r1").stderr_text().find("session_shed") != std::string::npos;
  }

  TestCluster cluster_{
      {.nodes = 1,
       .shards = 4,
       .yaml =
           "limits: {max_message_bytes: 1MiB, max_frame_bytes: 8MiB}\n"
           "storage:\n  data_dir: ${DATA}\n  wal_file_bytes: 16MiB\n  wal_reserve_bytes: 16MiB\n"}};
  const std::string body_ = std::string(256 << 10, 'x');
};

TEST_F(SmallRouter, SlowsProducersAndConsumersDownWithoutClosingThem) {
  std::deque<client::Connection> producers;
  for (int i = 0; i < 12; ++i) producers.push_back(cluster_.connect());
  cluster_.kill("n1");
  const auto header = client::PreparedHeader::to_queue("q");
  for (client::Connection& producer : producers) {
    for (int i = 0; i < 40; ++i) ASSERT_TRUE(producer.publisher().publish(header, body_));
  }
  cluster_.start("n1");
  for (client::Connection& producer : producers)
    ASSERT_TRUE(producer.publisher().wait_for_confirms(kLong));
  const auto queue = [&] { return queue_details(producers[0].admin(), "q").value(); };
  EXPECT_EQ(queue().ready(), 480u);

  std::deque<ZmtpClient> stalled;
  v1::Request request;
  request.mutable_consume()->set_queue("q");
  request.mutable_consume()->set_consumer(1);
  for (int i = 0; i < 12; ++i) {
    ASSERT_TRUE(stalled.emplace_back(cluster_.endpoint("r1")).open(600'000));
    const std::uint64_t before = queue().delivered_total();
    ASSERT_TRUE(stalled.back().request(1, request));
    ASSERT_TRUE(eventually([&] { return queue().delivered_total() > before; }));
  }
  EXPECT_FALSE(has_shed()) << cluster_.logs();
}

TEST_F(SmallRouter, ClosesProducersThatIgnoreTheWindow) {
  cluster_.kill("n1");
  std::deque<ZmtpClient> clients;
  for (int i = 0; i < 24; ++i) {
    ZmtpClient& client = clients.emplace_back(cluster_.endpoint("r1"));
    ASSERT_TRUE(client.open(600'000));
    for (std::uint64_t seq = 1; seq <= 32; ++seq) client.publish("q", seq, 1, body_);
  }
  EXPECT_TRUE(eventually([&] { return has_shed(); }));
}

TEST_F(SmallRouter, DropsOutputThatManyClientsLeaveUnread) {
  v1::ClientFrame frame;
  v1::MessageBatch& batch = *frame.mutable_publish()->mutable_batch();
  batch.add_headers()->set_mandatory(true);
  batch.add_sizes(static_cast<std::uint32_t>(body_.size()));
  std::deque<ZmtpClient> clients;
  for (int i = 0; i < 24; ++i) {
    ZmtpClient& client = clients.emplace_back(cluster_.endpoint("r1"));
    ASSERT_TRUE(client.open(600'000));
    for (std::uint64_t seq = 1; seq <= 32; ++seq) {
      frame.mutable_publish()->set_first_seq(seq);
      client.send(frame, body_);
    }
  }
  EXPECT_TRUE(eventually([&] { return has_shed(); }));
}

TEST_F(SmallRouter, DoesNotParseMillionsOfEmptyFields) {
  std::string fields;
  for (int i = 0; i < 3'000'000; ++i) fields.append("\x7a\x00", 2);
  ZmtpClient client(cluster_.endpoint("r1"));
  ASSERT_TRUE(client.open());
  ASSERT_TRUE(client.send_message({fields}));
  EXPECT_EQ(client.next_close(), 501u);
}

}  // namespace
}  // namespace segue
