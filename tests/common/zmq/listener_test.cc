#include "common/zmq/listener.h"

#include <gtest/gtest.h>

#include <future>
#include <set>

#include "common/zmq/outgoing_connection.h"
#include "tests/fakes/capture_logger.h"
#include "tests/fakes/eventually.h"
#include "tests/fakes/zmtp_client.h"

namespace segue {
namespace {

/// The parameter is the number of I/O threads.
class ListenerTest : public testing::TestWithParam<int> {
 protected:
  std::string listen(const CurveKeys& keys = {}) {
    EXPECT_TRUE(listener_.bind("tcp://127.0.0.1:*", keys).is_ok());
    return listener_.bound_endpoint();
  }
  WireMessage next() {
    WireMessage message;
    EXPECT_TRUE(eventually([&] { return listener_.receive(message); }));
    return message;
  }
  /// Completes the handshake of `client`, and returns its peer id.
  std::string log_in(ZmtpClient& client, const std::string& routing_id = {}) {
    auto sent = std::async(std::launch::async, [&] {
      return client.greet(routing_id) && client.send_message({"hello"});
    });
    WireMessage message = next();
    EXPECT_TRUE(sent.get());
    EXPECT_EQ(message.address, "127.0.0.1");
    listener_.set_logged_in(message.peer, true);
    return message.peer;
  }
  /// Opens `connection`. Returns true if a message arrives, and false if the handshake fails.
  bool admits(OutgoingConnection& connection, const std::string& endpoint) {
    EXPECT_TRUE(connection.open(endpoint).is_ok());
    connection.send("hello", {}, false);
    bool arrived = false;
    EXPECT_TRUE(eventually([&] {
      WireMessage message;
      arrived = listener_.receive(message) && !message.disconnected;
      return arrived || connection.failure() == ZmqSocket::Failure::kHandshake;
    }));
    return arrived;
  }

  ZmqContext context_{GetParam()};
  Poller poller_;
  SystemClock clock_;
  CaptureLogger log_;
  Listener listener_{context_, poller_, {.max_unread_bytes = 4 << 20}, clock_, log_.logger()};
};

INSTANTIATE_TEST_SUITE_P(IoThreads, ListenerTest, testing::Values(1, 4));

TEST_P(ListenerTest, ReportsADisconnectAfterTheLastMessage) {
  ZmtpClient client(listen());
  const std::string peer = log_in(client);
  for (int i = 0; i < 1000; ++i) ASSERT_TRUE(client.send_message({std::to_string(i)}));
  client.disconnect();
  for (int i = 0; i < 1000; ++i) ASSERT_EQ(next().header.view(), std::to_string(i));
  const WireMessage last = next();
  EXPECT_TRUE(last.disconnected);
  EXPECT_EQ(last.peer, peer);
  EXPECT_FALSE(listener_.send(peer, "too late"));
}

TEST_P(ListenerTest, ReusedRoutingIdGetsNothingMeantForItsPreviousOwner) {
  const std::string endpoint = listen();
  ZmtpClient victim(endpoint);
  const std::string victim_peer = log_in(victim, "same");
  victim.disconnect();
  ASSERT_TRUE(next().disconnected);
  // ZeroMQ frees the routing id asynchronously. It has done so by the end of another handshake.
  ZmtpClient other(endpoint);
  log_in(other);
  ZmtpClient attacker(endpoint);
  const std::string attacker_peer = log_in(attacker, "same");
  ASSERT_NE(attacker_peer, victim_peer);
  v1::RouterFrame frame;
  frame.mutable_close()->set_text("secret");
  listener_.send(victim_peer, frame.SerializeAsString());
  frame.mutable_close()->set_text("public");
  ASSERT_TRUE(listener_.send(attacker_peer, frame.SerializeAsString()));
  EXPECT_EQ(attacker.next().close().text(), "public");
}

// A connection that the listener wrongly believes to be open gets a login timeout. Closing it could
// hit an unrelated socket that has reused its descriptor.
TEST_P(ListenerTest, ForgetsConnectionsThatEndAtOnce) {
  const std::string endpoint = listen();
  for (int round = 0; round < 100; ++round) {
    for (int i = 0; i < 10; ++i) ZmtpClient(endpoint).disconnect();
    ZmtpClient client(endpoint);
    listener_.close(log_in(client));
    ASSERT_TRUE(eventually([&] {
      WireMessage message;
      return !listener_.receive(message) && listener_.connection_count() == 0;
    }));
    ASSERT_FALSE(log_.contains("connection_closed"));
  }
}

TEST_P(ListenerTest, TellsClientsApartThatReuseDescriptors) {
  constexpr std::size_t kThreads = 8;
  constexpr std::size_t kClientsPerThread = 20;
  const std::string endpoint = listen();
  std::vector<std::future<void>> threads;
  for (std::size_t i = 0; i < kThreads; ++i) {
    threads.push_back(std::async(std::launch::async, [&] {
      for (std::size_t number = 0; number < kClientsPerThread; ++number) {
        ZmtpClient(endpoint).disconnect();
        ZmtpClient client(endpoint);
        EXPECT_TRUE(client.greet() && client.send_message({"hello"}) && client.wait_ended());
      }
    }));
  }
  std::set<std::string> peers;
  for (std::size_t ended = 0; ended < kThreads * kClientsPerThread;) {
    const WireMessage message = next();
    ASSERT_FALSE(HasFailure());
    if (message.disconnected) {
      ++ended;
      continue;
    }
    EXPECT_TRUE(peers.insert(message.peer).second) << "two clients have the same id";
    listener_.close(message.peer);
  }
}

TEST_P(ListenerTest, CountsTheBytesOfAnUnfinishedMessage) {
  ZmtpClient client(listen());
  const std::string peer = log_in(client);
  const std::uint64_t before = listener_.received_bytes(peer);
  ASSERT_TRUE(client.send_bytes(ZmtpClient::frame(std::string(98, 'x'), true)));
  EXPECT_TRUE(eventually([&] { return listener_.received_bytes(peer) == before + 100; }));
}

TEST_P(ListenerTest, LimitsRepliesQueuedForASlowPeer) {
  using Bound = ZmqSocket::Bound;
  ZmtpClient client(listen(), 1, 64 << 10);
  const std::string peer = log_in(client);
  v1::RouterFrame frame;
  frame.mutable_reply();
  const std::string header = frame.SerializeAsString();
  // One message is larger than the limit and the kernel's buffers together.
  const std::vector<SharedBytes> body = {SharedBytes::from(std::string(32 << 20, 'x'))};
  ASSERT_TRUE(listener_.send(peer, header, body, true, Bound::kReading));
  EXPECT_GT(listener_.unsent_bytes(peer), body[0].size());
  EXPECT_FALSE(listener_.send(peer, header, {}, false, Bound::kReading));
  EXPECT_TRUE(listener_.send(peer, header, {}, false, Bound::kWindow));
  for (int i = 0; i < 2; ++i) ASSERT_TRUE(client.next().has_reply());
  EXPECT_TRUE(listener_.send(peer, header, {}, false, Bound::kReading));
}

TEST_P(ListenerTest, QueuesManySmallDeliveriesForASlowPeer) {
  ZmtpClient client(listen(), 1, 64 << 10);
  const std::string peer = log_in(client);
  ASSERT_TRUE(listener_.send(peer, std::string(32 << 20, 'x')));  // fills the kernel's buffers
  for (int i = 0; i < 20'000; ++i) ASSERT_TRUE(listener_.send(peer, "small"));
}

TEST_P(ListenerTest, CloseEndsTheConnectionAndDiscardsItsInput) {
  ZmtpClient client(listen());
  const std::string peer = log_in(client);
  ASSERT_TRUE(client.send_message({"unread"}));
  listener_.close(peer);
  EXPECT_TRUE(next().disconnected);
  EXPECT_TRUE(client.wait_ended());
}

TEST_P(ListenerTest, AdmitsOnlyListedKeys) {
  const std::string member = generate_secret_key();
  const std::string outsider = generate_secret_key();
  const std::string encrypted = listen({member, {public_key_of(member)}});
  const std::string unencrypted = listen();

  OutgoingConnection no_key(context_, poller_, {});
  EXPECT_FALSE(admits(no_key, encrypted));
  EXPECT_TRUE(admits(no_key, unencrypted));
  OutgoingConnection unlisted(context_, poller_, {.curve = {outsider, {public_key_of(member)}}});
  EXPECT_FALSE(admits(unlisted, encrypted));
  EXPECT_TRUE(log_.contains("handshake_refused"));
  OutgoingConnection rotating(
      context_, poller_, {.curve = {member, {public_key_of(outsider), public_key_of(member)}}});
  EXPECT_FALSE(admits(rotating, encrypted));
  EXPECT_TRUE(admits(rotating, encrypted));
}

}  // namespace
}  // namespace segue
