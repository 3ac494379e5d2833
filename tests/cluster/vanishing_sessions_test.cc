// Tests many clients that disconnect without closing their sessions.

#include <gtest/gtest.h>

#include <deque>
#include <optional>

#include "common/process/descriptor_limit.h"
#include "tests/fakes/eventually.h"
#include "tests/fakes/process_usage.h"
#include "tests/fakes/sanitized.h"
#include "tests/fakes/steady_traffic.h"
#include "tests/fakes/zmtp_client.h"

namespace segue {
namespace {

class VanishingSessions : public testing::Test {
 protected:
  static constexpr int kSessions = 1000;
  static constexpr std::size_t kAtATime = 250;
  static constexpr std::uint64_t kKeptKib = 64 * 1024;

  void SetUp() override {
    cluster_.start_all();
    watcher_.emplace(cluster_.connect("watcher"));
    ASSERT_TRUE(watcher_->admin().declare_queue("left"));
  }

  // Opens a session and creates some state in it. `number` selects the kind of state.
  bool use_session(ZmtpClient& client, int number) {
    if (!client.greet() || !client.send_hello(100)) return false;
    if (number % 8 == 0) return true;  // do not wait for HelloOk
    if (!client.next().has_hello_ok()) return false;
    v1::Request request;
    switch (number % 4) {
      case 0:
        return client.publish("left", 1, 10, std::string(1000, 'x'));
      case 1:
        request.mutable_consume()->set_queue("left");
        request.mutable_consume()->set_consumer(1);
        return client.request(1, request);
      case 2:
        request.mutable_get()->set_queue("left");
        return client.request(1, request);
      default:
        request.mutable_queue_declare()->set_exclusive(true);
        return client.request(1, request);
    }
  }
  void abandon_sessions() {
    std::deque<ZmtpClient> present;
    for (int i = 0; i < kSessions; ++i) {
      if (present.size() >= kAtATime) present.pop_front();
      ZmtpClient& client =
          present.emplace_back(cluster_.endpoint("r1"), static_cast<std::uint64_t>(i + 1));
      ASSERT_TRUE(use_session(client, i)) << i << cluster_.logs();
    }
  }
  // Waits until heartbeat timeouts have removed the abandoned sessions.
  void wait_until_gone() {
    std::uint32_t sessions = 0;
    EXPECT_TRUE(eventually([&] {
      sessions = cluster_status(watcher_->admin()).value().routers().at(0).sessions();
      return sessions <= 2;
    }));
    EXPECT_EQ(sessions, 2u) << "only the watcher and the background traffic should remain";
  }
  ProcessUsage usage() { return ProcessUsage::of(cluster_.process("r1").pid()); }

  TestCluster cluster_{{.nodes = 1, .shards = 4}};
  std::optional<client::Connection> watcher_;
};

TEST_F(VanishingSessions, LeakNoRouterResourcesAndDoNotAffectOthers) {
  SteadyTraffic traffic(cluster_);
  ASSERT_TRUE(traffic.makes_progress()) << traffic.failure();
  const ProcessUsage before = usage();
  abandon_sessions();
  ASSERT_TRUE(traffic.makes_progress()) << traffic.failure();
  wait_until_gone();
  const ProcessUsage after_one = usage();
  abandon_sessions();
  wait_until_gone();
  const ProcessUsage after_two = usage();
  // ZeroMQ's I/O thread closes sockets asynchronously, so allow a few extra descriptors.
  EXPECT_LE(after_two.descriptors, before.descriptors + 2);
  // The allocator retains some memory after hundreds of megabytes of deliveries.
  EXPECT_LE(after_one.resident_kib, before.resident_kib + kKeptKib);
  EXPECT_LE(after_two.resident_kib, before.resident_kib + kKeptKib);
  EXPECT_TRUE(traffic.makes_progress()) << traffic.failure();
  EXPECT_EQ(traffic.reconnects(), 0u);
  // The router asks for the deletion of an exclusive queue only after its session has ended, and
  // the catalog leader must then sync it.
  EXPECT_TRUE(eventually([&] { return watcher_->admin().list_all_queues().value().size() == 2; }));
  const client::QueueDescription left = watcher_->admin().queue_status("left").value();
  EXPECT_EQ(left.unacked, 0u);
  EXPECT_EQ(left.consumers, 0u);
}

TEST_F(VanishingSessions, RouterReleasesMemoryAfterAConnectionSpike) {
  if (kSanitized) GTEST_SKIP() << "memory usage is not meaningful under a sanitizer";
  constexpr std::uint64_t kAtOnce = 3000;
  constexpr std::uint64_t kSlackKib = 32 * 1024;
  ASSERT_GT(raise_descriptor_limit(), kAtOnce + 100);
  const ProcessUsage before = usage();
  {
    std::deque<ZmtpClient> present;
    for (std::uint64_t i = 1; i <= kAtOnce; ++i) {
      ASSERT_TRUE(present.emplace_back(cluster_.endpoint("r1"), i).open()) << i;
    }
    EXPECT_GT(usage().resident_kib, before.resident_kib + 2 * kSlackKib);
    v1::ClientFrame close;
    close.mutable_close();
    for (ZmtpClient& client : present) client.send(close);
  }
  EXPECT_TRUE(eventually([&] {
    EXPECT_TRUE(cluster_status(watcher_->admin()));  // the router stays responsive
    return usage().resident_kib <= before.resident_kib + kSlackKib;
  })) << usage().resident_kib
      << " KiB resident, initially " << before.resident_kib;
}

TEST_F(VanishingSessions, RouterRaisesItsSoftDescriptorLimit) {
  cluster_.kill("r1");
  Process router("/bin/sh", {"-c", "ulimit -Sn 64 && exec \"$0\" --config \"$1\" --id r1",
                             std::string(SEGUE_BIN_DIR) + "/segue-router", cluster_.config()});
  ASSERT_TRUE(cluster_.wait_ready({"r1"})) << router.stderr_text();
  std::deque<ZmtpClient> present;
  for (std::uint64_t i = 1; i <= 200; ++i) {
    ASSERT_TRUE(present.emplace_back(cluster_.endpoint("r1"), i).open()) << i;
  }
}

}  // namespace
}  // namespace segue
