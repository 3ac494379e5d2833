#include "common/zmq/zmq_socket.h"

#include <gtest/gtest.h>
#include <unistd.h>

#include <csignal>
#include <thread>

#include "tests/fakes/eventually.h"
#include "tests/fakes/reserved_port.h"

namespace segue {
namespace {

using std::chrono::seconds;

// Waits for the next message, for at most ten seconds.
bool wait_for(ZmqSocket& socket, WireMessage& message) {
  Poller poller;
  poller.add(socket);
  const auto deadline = std::chrono::steady_clock::now() + seconds(10);
  while (std::chrono::steady_clock::now() < deadline) {
    if (socket.receive(message)) return true;
    poller.wait(std::chrono::milliseconds(100));
  }
  return false;
}

TEST(ZmqContext, LeavesOneCoreToTheEventLoop) {
  EXPECT_EQ(io_threads_for(1), 1);
  EXPECT_EQ(io_threads_for(2), 1);
  EXPECT_EQ(io_threads_for(4), 3);
  EXPECT_EQ(io_threads_for(64), 4);
}

TEST(ZmqSocket, CarriesHeaderAndBodiesBothWays) {
  ZmqContext context;
  ZmqSocket router(context, ZmqSocket::Kind::kRouter, {});
  ZmqSocket dealer(context, ZmqSocket::Kind::kDealer, {});
  ASSERT_TRUE(router.bind("tcp://127.0.0.1:*").is_ok());
  ASSERT_TRUE(dealer.connect(router.bound_endpoint()).is_ok());

  const std::string large(100'000, 'x');
  ASSERT_TRUE(dealer.send("", "hello", {SharedBytes::from(large)}));
  WireMessage message;
  ASSERT_TRUE(wait_for(router, message));
  EXPECT_EQ(message.header.view(), "hello");
  EXPECT_EQ(message.bodies.view(), large);
  EXPECT_FALSE(message.malformed);

  ASSERT_TRUE(
      router.send(message.peer, "back", {SharedBytes::from("ab"), SharedBytes::from("cd")}));
  WireMessage answer;
  ASSERT_TRUE(wait_for(dealer, answer));
  EXPECT_EQ(answer.header.view(), "back");
  EXPECT_EQ(answer.bodies.view(), "abcd");
}

TEST(ZmqSocket, ListensOnTheAddressesOfAName) {
  const ReservedPort port;
  ZmqContext context;
  ZmqSocket router(context, ZmqSocket::Kind::kRouter, {});
  const Status listens = router.bind("tcp://localhost:" + std::to_string(port.number()));
  ASSERT_TRUE(listens.is_ok()) << listens.message();
  ZmqSocket dealer(context, ZmqSocket::Kind::kDealer, {});
  ASSERT_TRUE(dealer.connect(port.endpoint()).is_ok());
  ASSERT_TRUE(dealer.send("", "hello"));
  WireMessage message;
  ASSERT_TRUE(wait_for(router, message));
  EXPECT_EQ(message.header.view(), "hello");
}

TEST(ZmqSocket, BindReportsAnUnresolvableName) {
  ZmqContext context;
  ZmqSocket router(context, ZmqSocket::Kind::kRouter, {});
  const Status unknown = router.bind("tcp://no-such-host.invalid:7000");
  EXPECT_EQ(unknown.code(), Code::kInvalidConfig);
  EXPECT_NE(unknown.message().find("the name 'no-such-host.invalid' was not found"),
            std::string::npos)
      << unknown.message();
}

TEST(ZmqSocket, RefusesAnUnknownPeer) {
  ZmqContext context;
  ZmqSocket router(context, ZmqSocket::Kind::kRouter, {});
  ASSERT_TRUE(router.bind("tcp://127.0.0.1:*").is_ok());
  EXPECT_FALSE(router.send("nobody", "x"));
}

TEST(ZmqSocket, ReportsIpv4EndpointWithoutIpv6Mapping) {
  ZmqContext context;
  ZmqSocket router(context, ZmqSocket::Kind::kRouter, {});
  ASSERT_TRUE(router.bind("tcp://127.0.0.1:*").is_ok());
  EXPECT_EQ(router.bound_endpoint().substr(0, 16), "tcp://127.0.0.1:");
}

TEST(ZmqSocket, BindErrorIncludesTheEndpoint) {
  ZmqContext context;
  ZmqSocket router(context, ZmqSocket::Kind::kRouter, {});
  const Status status = router.bind("tcp://no.such.host.invalid:1");
  EXPECT_EQ(status.code(), Code::kInvalidConfig);
  EXPECT_NE(status.message().find("tcp://no.such.host.invalid:1"), std::string::npos);
}

// Waits up to ten seconds for an event of type `wanted`.
bool wait_for(ZmqSocket& socket, ZmqSocket::Event::Type wanted) {
  Poller poller;
  poller.add(socket);
  const auto deadline = std::chrono::steady_clock::now() + seconds(10);
  while (std::chrono::steady_clock::now() < deadline) {
    if (const auto event = socket.next_event(); event && event->type == wanted) return true;
    poller.wait(seconds(10));
  }
  return false;
}

TEST(ZmqSocket, ReportsARefusedConnection) {
  ZmqContext context;
  for (const char* nobody : {"tcp://127.0.0.1:1", "ipc:///no/such/directory/socket"}) {
    ZmqSocket dealer(context, ZmqSocket::Kind::kDealer, {.watch = true});
    ASSERT_TRUE(dealer.connect(nobody).is_ok());
    EXPECT_TRUE(wait_for(dealer, ZmqSocket::Event::Type::kConnectFailed)) << nobody;
  }
}

TEST(ZmqSocket, ClosingAConnectingSocketDoesNotBlockOthers) {
  ZmqContext context;
  ZmqSocket router(context, ZmqSocket::Kind::kRouter, {});
  ASSERT_TRUE(router.bind("tcp://127.0.0.1:*").is_ok());
  for (int i = 0; i < 100; ++i) {
    ZmqSocket::Options options{.reconnect_min = std::chrono::milliseconds(1), .watch = true};
    ZmqSocket nobody(context, ZmqSocket::Kind::kDealer, options);
    ASSERT_TRUE(nobody.connect("ipc:///no/such/directory/socket").is_ok());
    if (i % 2 == 0) {
      ASSERT_TRUE(wait_for(nobody, ZmqSocket::Event::Type::kConnectFailed));
    }
  }
  ZmqSocket dealer(context, ZmqSocket::Kind::kDealer, {.watch = true});
  ASSERT_TRUE(dealer.connect(router.bound_endpoint()).is_ok());
  ASSERT_TRUE(dealer.send("", "hello"));
  WireMessage message;
  EXPECT_TRUE(wait_for(router, message));
}

TEST(ZmqSocket, ReportsDisconnectAndKeepsReceivedMessages) {
  ZmqContext context;
  ZmqSocket dealer(context, ZmqSocket::Kind::kDealer, {.watch = true});
  WireMessage message;
  {
    ZmqSocket router(context, ZmqSocket::Kind::kRouter, {.linger = seconds(10)});
    ASSERT_TRUE(router.bind("tcp://127.0.0.1:*").is_ok());
    ASSERT_TRUE(dealer.connect(router.bound_endpoint()).is_ok());
    ASSERT_TRUE(dealer.send("", "hello"));
    ASSERT_TRUE(wait_for(router, message));
    ASSERT_TRUE(wait_for(dealer, ZmqSocket::Event::Type::kConnected));
    ASSERT_TRUE(wait_for(dealer, ZmqSocket::Event::Type::kHandshakeSucceeded));
    EXPECT_FALSE(dealer.next_event());
    ASSERT_TRUE(router.send(message.peer, "last words"));
  }
  ASSERT_TRUE(wait_for(dealer, ZmqSocket::Event::Type::kDisconnected));
  ASSERT_TRUE(dealer.receive(message));
  EXPECT_EQ(message.header.view(), "last words");
}

Duration time_in_wait(Poller& poller, Duration timeout) {
  const auto start = std::chrono::steady_clock::now();
  poller.wait(timeout);
  return std::chrono::steady_clock::now() - start;
}

TEST(Wakeup, WakesAPollerFromAnotherThread) {
  Wakeup wakeup;
  Poller poller;
  poller.add_fd(wakeup.fd());
  std::thread signaller([&] { wakeup.signal(); });
  EXPECT_LT(time_in_wait(poller, seconds(20)), seconds(10));
  signaller.join();
  // The signal stays pending until it is cleared.
  EXPECT_LT(time_in_wait(poller, seconds(20)), seconds(10));
  wakeup.clear();
  EXPECT_GE(time_in_wait(poller, std::chrono::milliseconds(50)), std::chrono::milliseconds(40));
}

// ZeroMQ's file descriptor is edge-triggered, and any call on the socket can clear it while a
// message is still unread. The poller therefore cannot rely on the descriptor alone.
TEST(Poller, DoesNotSleepWhileAMessageIsUnread) {
  ZmqContext context;
  ZmqSocket router(context, ZmqSocket::Kind::kRouter, {});
  ZmqSocket dealer(context, ZmqSocket::Kind::kDealer, {});
  ASSERT_TRUE(router.bind("tcp://127.0.0.1:*").is_ok());
  ASSERT_TRUE(dealer.connect(router.bound_endpoint()).is_ok());
  ASSERT_TRUE(dealer.send("", "first"));
  ASSERT_TRUE(dealer.send("", "second"));
  WireMessage message;
  ASSERT_TRUE(wait_for(router, message));
  Poller poller;
  poller.add(router);
  for (int i = 0; i < 2; ++i) {
    ASSERT_TRUE(router.send(message.peer, "reply"));
    EXPECT_LT(time_in_wait(poller, seconds(20)), seconds(10));
  }
  EXPECT_TRUE(router.receive(message));
}

// An application's threads send their own acks, and can have any signal handlers.
TEST(ZmqSocket, ASignalDoesNotFailASend) {
  ZmqContext context;
  ZmqSocket router(context, ZmqSocket::Kind::kRouter, {});
  ASSERT_TRUE(router.bind("inproc://router").is_ok());
  std::vector<ZmqSocket> dealers;
  for (int i = 0; i < 100; ++i) {
    dealers.emplace_back(context, ZmqSocket::Kind::kDealer, ZmqSocket::Options{});
    ASSERT_TRUE(dealers.back().connect("inproc://router").is_ok());
  }
  const auto previous = std::signal(SIGALRM, [](int) {});
  ::ualarm(50, 50);
  int failures = 0;
  for (int round = 0; round < 300; ++round) {
    // A socket makes the call that a signal can interrupt only about once in a millisecond.
    // A sleep would never end under these signals.
    const auto until = std::chrono::steady_clock::now() + std::chrono::milliseconds(2);
    while (std::chrono::steady_clock::now() < until) continue;
    for (ZmqSocket& dealer : dealers) failures += dealer.send("", "x") ? 0 : 1;
  }
  ::ualarm(0, 0);
  std::signal(SIGALRM, previous);
  EXPECT_EQ(failures, 0);
}

TEST(Poller, ANestedPollerGetsOnlyItsOwnResults) {
  Wakeup quiet;
  Wakeup signalled;
  Poller outer;
  Poller first(outer, 1001);
  Poller second(outer, 1002);
  first.add_fd(quiet.fd());
  second.add_fd(signalled.fd());
  signalled.signal();
  outer.wait(seconds(20));
  ASSERT_EQ(outer.ready().size(), 1u);
  EXPECT_EQ(outer.ready()[0].fd, 1002);
  first.follow_outer();
  second.follow_outer();
  EXPECT_TRUE(first.ready().empty());
  EXPECT_TRUE(second.may_be_ready(signalled.fd()));
}

// A slow handler of one connection delays the others on its thread, which must then not take their
// routers for silent.
TEST(Poller, ANestedPollerDoesNotTrustAnOldWait) {
  ZmqContext context;
  ZmqSocket router(context, ZmqSocket::Kind::kRouter, {});
  ZmqSocket dealer(context, ZmqSocket::Kind::kDealer, {});
  ASSERT_TRUE(router.bind("tcp://127.0.0.1:*").is_ok());
  Poller outer;
  Poller nested(outer, 1001);
  nested.add(router);
  outer.wait(nested.prepare_wait(std::chrono::milliseconds(1)));
  ASSERT_TRUE(dealer.connect(router.bound_endpoint()).is_ok());
  ASSERT_TRUE(dealer.send("", "late"));
  WireMessage message;
  EXPECT_TRUE(eventually([&] {
    nested.follow_outer();
    return router.receive(message);
  }));
}

}  // namespace
}  // namespace segue
