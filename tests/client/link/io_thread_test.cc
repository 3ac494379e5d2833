#include "client/link/io_thread.h"

#include <gtest/gtest.h>

#include <deque>
#include <future>
#include <latch>
#include <map>
#include <set>
#include <thread>
#include <vector>

#include "tests/client/client_fixture.h"

namespace segue::client {
namespace {

/// Opens three connections per CPU, each to its own router.
class SharedIoThreads : public ClientTest {
 protected:
  SharedIoThreads() {
    for (unsigned i = 0; i < 3 * std::max(1u, std::thread::hardware_concurrency()); ++i) {
      FakeRouter& router = routers_.emplace_back();
      connections_.push_back(*ConnectionCore::open(options(), [&](ZmqContext&, Poller& poller) {
        return std::make_unique<FakeTransport>(FakeNetwork{{"one", &router}, {"two", &router}},
                                               poller);
      }));
    }
  }

  /// Runs `action` in a handler of the connection, and returns the thread that ran it.
  static std::thread::id run_in_handler(Connection& connection,
                                        const std::function<void()>& action) {
    std::promise<std::thread::id> ran;
    EXPECT_TRUE(connection.publisher().publish(Message::to_queue("q", "x"), [&](const auto&) {
      action();
      ran.set_value(std::this_thread::get_id());
    }));
    return await(ran.get_future());
  }

  std::deque<FakeRouter> routers_;
  std::deque<Connection> connections_;
};

TEST_F(SharedIoThreads, NumberAtMostOnePerCpu) {
  std::set<std::thread::id> threads;
  for (Connection& connection : connections_) threads.insert(run_in_handler(connection, [] {}));
  EXPECT_EQ(threads.size(), connections_.size() / 3);
}

TEST_F(SharedIoThreads, RefuseBlockingCallsOnEveryConnection) {
  run_in_handler(connections_.front(), [&] {
    for (Connection& other : connections_) {
      EXPECT_EQ(other.admin().declare_queue("q").error().code, ErrorCode::kNotAllowed);
    }
    EXPECT_EQ(try_open(options()).error().code, ErrorCode::kNotAllowed);
  });
}

TEST_F(SharedIoThreads, LetAHandlerDestroyTheOtherConnections) {
  run_in_handler(connections_.front(), [&] {
    while (connections_.size() > 1) connections_.pop_back();
  });
  for (FakeRouter& router : routers_) {
    EXPECT_EQ(router.closed_by_client(), &router != &routers_.front());
  }
  EXPECT_TRUE(connections_.front().admin().declare_queue("q"));
}

TEST_F(SharedIoThreads, LetHandlersOnTwoThreadsDestroyEachOthersConnections) {
  std::map<std::thread::id, std::vector<Connection*>> by_thread;
  for (Connection& each : connections_) by_thread[run_in_handler(each, [] {})].push_back(&each);
  if (by_thread.size() < 2) GTEST_SKIP() << "needs two CPUs";
  const std::vector<Connection*>& one = by_thread.begin()->second;
  const std::vector<Connection*>& other = by_thread.rbegin()->second;
  std::latch in_handlers(2);
  const auto destroy = [&](Connection* caller, Connection* victim) {
    run_in_handler(*caller, [&] {
      in_handlers.arrive_and_wait();
      const Connection destroyed = std::move(*victim);
    });
  };
  const std::jthread second(destroy, other[0], one[1]);
  destroy(one[0], other[1]);
}

}  // namespace
}  // namespace segue::client
