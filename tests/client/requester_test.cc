#include "segue/requester.h"

#include "tests/client/client_fixture.h"

namespace segue::client {
namespace {

class Requesting : public ClientTest {
 protected:
  /// Sends the reply to the newest request that the router has received.
  void answer(const std::string& body) {
    v1::RouterFrame frame;
    frame.mutable_deliver()->set_consumer(1);
    frame.mutable_deliver()->set_first_tag(1);
    std::string bodies;
    FakeRouter::fill({body}, frame.mutable_deliver()->mutable_batch(), bodies);
    *frame.mutable_deliver()->mutable_batch()->mutable_messages()->mutable_headers(0) =
        one_.published().back().header;
    one_.send(frame, bodies);
  }
};

TEST_F(Requesting, AnOutageFailsTheSentRequestsAndDelaysTheNewOnes) {
  two_.edit([](auto& behaviour) { behaviour.up = false; });
  Connection connection = open();
  Result<Requester> requester = Requester::open(connection);
  ASSERT_TRUE(requester);
  auto pending = requester->request_async(Message::to_queue("q", "pending"));
  ASSERT_TRUE(one_.wait_until([&] { return connection.publisher().confirmed_total() == 1; }));
  one_.edit([](auto& behaviour) { behaviour.answer_hello = false; });
  one_.close(320, "down");
  EXPECT_EQ(await(pending).error().code, ErrorCode::kDisconnected);

  const auto late =
      requester->request(Message::to_queue("q", "late"), std::chrono::milliseconds(1));
  EXPECT_EQ(late.error().code, ErrorCode::kTimeout);
  auto delayed = requester->request_async(Message::to_queue("q", "delayed"));
  one_.edit([](auto& behaviour) { behaviour.answer_hello = true; });
  ASSERT_TRUE(one_.wait_until([&] { return one_.published().size() == 2; }));
  EXPECT_EQ(one_.published().back().body, "delayed");
  answer("reply");
  EXPECT_EQ(await(delayed)->body(), "reply");
}

TEST_F(Requesting, ARequestWaitsForRoomInThePublishWindow) {
  one_.edit([](auto& behaviour) { behaviour.confirm = false; });
  ConnectionOptions settings = options();
  settings.max_in_flight_messages = 1;
  Connection connection = open(settings);
  Result<Requester> requester = Requester::open(connection);
  ASSERT_TRUE(connection.publisher().publish(Message::to_queue("q", "fills the window")));
  auto reply = requester->request_async(Message::to_queue("q", "request"));
  ASSERT_TRUE(connection.admin().declare_queue("a round trip"));
  one_.confirm(1, 1);
  ASSERT_TRUE(one_.wait_until([&] { return one_.published().size() == 2; }));
  EXPECT_EQ(one_.published().back().body, "request");
  one_.reject(2, 2, 601);
  EXPECT_EQ(await(reply).error().code, ErrorCode::kQueueFull);
  // The call has reported that rejection.
  EXPECT_TRUE(connection.publisher().wait_for_confirms(kLong));
  EXPECT_TRUE(connection.close());
}

}  // namespace
}  // namespace segue::client
