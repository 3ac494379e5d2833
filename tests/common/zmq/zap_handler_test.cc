#include "common/zmq/zap_handler.h"

#include <gtest/gtest.h>

#include <zmq.hpp>

#include "tests/fakes/capture_logger.h"
#include "tests/fakes/eventually.h"

namespace segue {
namespace {

TEST(HandshakeThrottle, LimitsOnlyHandshakesThatLeadToNoLogin) {
  HandshakeThrottle throttle;
  const TimePoint now{std::chrono::hours(1)};
  for (int i = 0; i < HandshakeThrottle::kBurst; ++i) ASSERT_TRUE(throttle.take("10.0.0.1", now));
  EXPECT_FALSE(throttle.take("10.0.0.1", now));
  EXPECT_TRUE(throttle.take("10.0.0.2", now));
  throttle.refund("10.0.0.1");
  EXPECT_TRUE(throttle.take("10.0.0.1", now));
  EXPECT_TRUE(throttle.take("10.0.0.1", now + HandshakeThrottle::kRefillInterval));
  EXPECT_FALSE(throttle.take("10.0.0.1", now + HandshakeThrottle::kRefillInterval));
}

TEST(HandshakeThrottle, CountsAnIpv6NetworkAsOneAddress) {
  HandshakeThrottle throttle;
  const TimePoint now{std::chrono::hours(1)};
  for (int i = 0; i < HandshakeThrottle::kBurst; ++i)
    ASSERT_TRUE(throttle.take("2001:db8::" + std::to_string(i), now));
  EXPECT_FALSE(throttle.take("2001:db8::ffff", now));
  EXPECT_TRUE(throttle.take("2001:db8:0:1::1", now));
}

TEST(ZapHandler, ReplacesTheRoutingIdOfAnEncryptedPeer) {
  ZmqContext context;
  Poller poller;
  NullLogger log;
  ZapHandler handler(context, poller, log);
  const std::string key = generate_secret_key();
  ZmqSocket server(context, ZmqSocket::Kind::kRouter, {});
  server.set_server_security("test", key);
  ASSERT_TRUE(server.bind("tcp://127.0.0.1:*").is_ok());

  zmq::context_t client_context;
  zmq::socket_t client(client_context, zmq::socket_type::dealer);
  client.set(zmq::sockopt::linger, 0);
  client.set(zmq::sockopt::routing_id, "chosen");
  client.set(zmq::sockopt::curve_serverkey, public_key_of(key));
  client.set(zmq::sockopt::curve_publickey, public_key_of(key));
  client.set(zmq::sockopt::curve_secretkey, key);
  client.connect(server.bound_endpoint());
  ASSERT_TRUE(client.send(zmq::str_buffer("hello")));

  // Wait for the request. The I/O thread has finished reading the peer's id once it reports a later
  // event, so the test does not depend on the handler's delay.
  poller.wait(std::chrono::seconds(60));
  ZmqSocket later(context, ZmqSocket::Kind::kDealer, {.watch = true});
  ASSERT_TRUE(later.connect("ipc:///no/such/socket").is_ok());
  ASSERT_TRUE(eventually([&] { return later.next_event().has_value(); }));
  handler.read_requests(TimePoint());
  handler.answer_requests(TimePoint::max(), 42);

  WireMessage message;
  ZmqSocket::Origin origin;
  ASSERT_TRUE(eventually([&] { return server.receive(message, &origin); }));
  EXPECT_TRUE(ZapHandler::is_assigned(message.peer)) << message.peer;
  EXPECT_EQ(origin.user_id, 42u);
  EXPECT_EQ(origin.public_key, public_key_of(key));
}

}  // namespace
}  // namespace segue
