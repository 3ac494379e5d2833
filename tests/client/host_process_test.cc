// How the client copes with what its host process does: forks, endless timeouts and exceptions.

#include <sys/wait.h>
#include <unistd.h>

#include <atomic>
#include <optional>
#include <stdexcept>
#include <thread>

#include "segue/client.h"
#include "tests/client/client_fixture.h"

namespace segue::client {
namespace {

constexpr auto kForEver = std::chrono::milliseconds::max();

using HostProcess = ClientTest;

TEST_F(HostProcess, AForkedChildCannotUseOrHarmTheParentsConnection) {
  std::optional<Connection> connection = open();
  std::optional<Consumer> pulling = *connection->subscribe("q");
  std::optional<Consumer> pushed = *connection->subscribe("q", {}, [](const Delivery&) {});
  std::optional<Requester> requester = *Requester::open(*connection);
  one_.deliver(1, 1, {"a"});
  const Delivery delivery = *pulling->next(kLong);

  const pid_t child = ::fork();
  if (child == 0) {
    ::alarm(60);  // ends a child that hangs
    const Message message = Message::to_queue("q", "lost");
    Publisher& publisher = connection->publisher();
    const auto refused = [](const auto& result) {
      return !result && result.error().code == ErrorCode::kNotAllowed;
    };
    delivery.ack();
    const bool passed =
        refused(publisher.publish(message)) && refused(publisher.publish(message.header, "lost")) &&
        refused(publisher.publish_confirmed(message).get()) &&
        refused(publisher.wait_for_confirms(kForEver)) && refused(pulling->next(kForEver)) &&
        refused(pulling->set_prefetch(1)) && refused(delivery.ack_confirmed().get()) &&
        refused(requester->request(message, kForEver)) && refused(connection->get("q")) &&
        refused(connection->subscribe("q")) && refused(connection->admin().declare_queue("q")) &&
        delivery.session_ended() && connection->close(kForEver);
    requester.reset();
    pushed.reset();
    pulling.reset();
    connection.reset();
    ::_exit(passed ? 0 : 1);
  }
  int status = 0;
  ASSERT_EQ(::waitpid(child, &status, 0), child);
  EXPECT_EQ(status, 0);
  EXPECT_TRUE(await(delivery.ack_confirmed()));
}

TEST_F(HostProcess, TheLargestTimeoutMeansForEver) {
  one_.edit([](auto& behaviour) { behaviour.confirm = false; });
  ConnectionOptions settings = options();
  settings.heartbeat = settings.connect_timeout = settings.attempt_timeout = kForEver;
  settings.request_timeout = settings.full_timeout = settings.reconnect_max = kForEver;
  Connection connection = open(settings);
  Consumer consumer = *connection.subscribe("q", {.prefetch = 10});
  ConsumerPoller poller;
  ASSERT_TRUE(poller.add(consumer, 7));
  /// Returns the result of `call`, after `event` has happened while the call was waiting.
  const auto after = [](const auto& call, const auto& event) {
    auto result = std::async(std::launch::async, call);
    EXPECT_EQ(result.wait_for(std::chrono::milliseconds(20)), std::future_status::timeout);
    event();
    return await(result);
  };
  EXPECT_TRUE(after([&] { return consumer.next(kForEver); }, [&] { one_.deliver(1, 1, {"a"}); }));
  EXPECT_EQ(after([&] { return poller.wait(kForEver); }, [&] { one_.deliver(1, 2, {"b"}); }),
            std::vector<std::uint64_t>{7});
  const auto publish = [&](std::size_t count) {
    ASSERT_TRUE(connection.publisher().publish(Message::to_queue("q", "x")));
    ASSERT_TRUE(one_.wait_until([&] { return one_.published().size() == count; }));
  };
  publish(1);
  EXPECT_TRUE(after([&] { return connection.publisher().wait_for_confirms(kForEver); },
                    [&] { one_.confirm(1, 1); }));
  publish(2);
  const Status closed =
      after([&] { return connection.close(kForEver); }, [&] { one_.reject(2, 2, 601); });
  EXPECT_EQ(closed.error().code, ErrorCode::kQueueFull);
}

TEST_F(HostProcess, ATokenFunctionThatThrowsFailsOneAttempt) {
  std::atomic<int> calls{0};
  std::atomic<int> failures{0};
  ConnectionOptions settings = options();
  settings.token = [&]() -> std::string {
    if (++calls == 1) throw std::runtime_error("the provider is down");
    return "token";
  };
  settings.on_attempt_failed = [&](const std::string&, const Error& error) {
    failures += error.text.ends_with("the provider is down");
  };
  const Connection connection = open(settings);
  EXPECT_EQ(failures, 1);
}

}  // namespace
}  // namespace segue::client
