// The I/O thread's timers are disabled in these tests, so a lost wake-up stalls the connection for
// good instead of only delaying it.

#include <gtest/gtest.h>

#include <future>
#include <thread>

#include "tests/client/client_fixture.h"
#include "tests/fakes/eventually.h"

namespace segue::client {
namespace {

thread_local int frames_from_this_thread = 0;

/// Ignores the timeout of prepare_wait(), and runs a hook after sending the first Publish frame.
class TimerlessTransport final : public FakeTransport {
 public:
  TimerlessTransport(FakeRouter& router, Poller& poller, std::function<void()>& after_publish)
      : FakeTransport({{"one", &router}}, poller), after_publish_(after_publish) {}

  bool send(std::string header, const std::vector<SharedBytes>& bodies, bool with_bodies) override {
    const bool sent = FakeTransport::send(std::move(header), bodies, with_bodies);
    ++frames_from_this_thread;
    if (with_bodies && after_publish_) std::exchange(after_publish_, nullptr)();
    return sent;
  }
  Duration prepare_wait(Duration) override { return std::chrono::hours(1); }

 private:
  std::function<void()>& after_publish_;
};

class ClientWakeup : public ClientTest {
 protected:
  Connection open_without_timers(ConnectionOptions settings = options()) {
    settings.attempt_timeout = kLong;
    one_.edit([](auto& behaviour) { behaviour.hello_ok.set_heartbeat_ms(3'600'000); });
    return *ConnectionCore::open(std::move(settings), [this](ZmqContext&, Poller& poller) {
      return std::make_unique<TimerlessTransport>(one_, poller, after_publish_);
    });
  }
  template <typename T>
  static bool completes(const std::future<T>& future) {
    return future.wait_for(kLong) == std::future_status::ready;
  }

  const Message message_ = Message::to_queue("q", "x");
  std::function<void()> after_publish_;
};

TEST_F(ClientWakeup, SendsABatchOpenedJustBeforeTheIoThreadSleeps) {
  // Disable confirms, because a confirm would wake the I/O thread and hide a lost wake-up.
  one_.edit([](auto& behaviour) { behaviour.confirm = false; });
  Connection connection = open_without_timers();
  // The hook runs after the I/O thread has collected the batches and before it sleeps.
  after_publish_ = [&] {
    std::thread([&] { EXPECT_TRUE(connection.publisher().publish(message_)); }).join();
  };
  ASSERT_TRUE(connection.publisher().publish(message_));
  EXPECT_TRUE(one_.wait_until([&] { return one_.published().size() == 2; }));
}

// Nothing clears the Wakeup, so the thread would spin if it waited for a readable descriptor.
TEST_F(ClientWakeup, EachSignalRunsATaskOnce) {
  const std::shared_ptr<IoThread> thread = IoThread::acquire();
  Wakeup wakeup;
  std::atomic<int> runs = 0;
  std::atomic<bool> ending = false;
  thread->add(wakeup.fd(), [&]() -> std::optional<TimePoint> {
    if (ending) return std::nullopt;
    ++runs;
    return SystemClock().now() + std::chrono::hours(1);
  });
  for (int expected = 1; expected <= 20; ++expected) {
    EXPECT_TRUE(eventually([&] { return runs >= expected; }));
    if (expected < 20) wakeup.signal();
  }
  ending = true;
  thread->finish(wakeup.fd());
  EXPECT_EQ(runs, 20);
}

TEST_F(ClientWakeup, PublishesRequestsAndAcksNeverWaitForATimer) {
  Connection connection = open_without_timers();
  Consumer consumer = *connection.subscribe("q", {.prefetch = 500});
  for (std::uint64_t i = 1; i <= 300; ++i) {
    ASSERT_TRUE(completes(connection.publisher().publish_confirmed(message_)));
    ASSERT_TRUE(completes(connection.admin().declare_queue_async("q")));
    one_.deliver(1, i, {"x"});
    const auto start = std::chrono::steady_clock::now();
    consumer.next(kLong)->ack();
    ASSERT_LT(std::chrono::steady_clock::now() - start, kLong);
    ASSERT_TRUE(one_.wait_until([&] { return one_.settles().size() == i; }));
  }
}

TEST_F(ClientWakeup, AnIdleConsumerSendsItsOwnAcks) {
  Connection connection = open_without_timers();
  Consumer consumer = *connection.subscribe("q", {.prefetch = 1});
  frames_from_this_thread = 0;
  std::uint64_t tag = 0;
  // The I/O thread still sends an ack that comes before it has gone to sleep.
  EXPECT_TRUE(eventually([&] {
    one_.deliver(1, ++tag, {"x"});
    const Result<Delivery> delivery = consumer.next(kLong);
    std::this_thread::sleep_for(std::chrono::milliseconds(1));
    delivery->ack();
    EXPECT_TRUE(one_.wait_until([&] { return one_.settles().size() == tag; }));
    return frames_from_this_thread > 0;
  }));
}

TEST_F(ClientWakeup, AFullBatchWakesTheIoThread) {
  ConnectionOptions settings;
  settings.max_batch_messages = 2;
  int wakeups = 0;
  PublishWindow window(settings, [&] { ++wakeups; });
  for (int i = 0; i < 2; ++i) ASSERT_TRUE(window.publish(Message(message_), nullptr, true));
  EXPECT_EQ(wakeups, 2);  // once when the batch is opened and once when it is full
}

TEST_F(ClientWakeup, LosingTheSessionWakesAPublisherThatHasRoom) {
  ConnectionOptions settings;
  settings.max_in_flight_messages = 8;
  settings.full_timeout = std::chrono::hours(1);
  std::atomic<int> wakeups = 0;
  PublishWindow window(settings, [&] { ++wakeups; });
  for (int i = 0; i < 8; ++i) ASSERT_TRUE(window.publish(Message(message_), nullptr, true));
  wakeups = 0;
  const auto blocked = std::async(std::launch::async,
                                  [&] { return window.publish(Message(message_), nullptr, true); });
  EXPECT_TRUE(eventually([&] { return wakeups > 0; }));
  EXPECT_EQ(blocked.wait_for(std::chrono::milliseconds(20)), std::future_status::timeout);
  Settlement settlement;
  // One confirm frees too little of the in-flight window to wake the blocked publisher.
  settlement.confirmed.push_back({1, 1});
  window.settle(settlement);
  PublishSender(window, 1).end_session();
  EXPECT_TRUE(completes(blocked));
  window.close(Error{ErrorCode::kClosed, {}, "closed"});
}

}  // namespace
}  // namespace segue::client
