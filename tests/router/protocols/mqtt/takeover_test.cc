#include <gtest/gtest.h>

#include "router/protocols/mqtt/protocol.h"
#include "tests/fakes/recording_socket.h"
#include "tests/router/router_fixture.h"

namespace segue::router {
namespace {

/// Router r2 is in the catalog, and may hold an earlier connection of the client.
class MqttTakeoverTest : public RouterFixture {
 protected:
  void SetUp() override {
    begin();
    (*next_entry().add_changes()->mutable_routers_set()->mutable_endpoints())["r2"] = "tcp://r2:1";
    feed();
    router->add_protocol<mqtt::Protocol>("mqtt");
  }

  /// Sends the CONNECT packet of MQTT 3.1.1 for the client id "c", with a clean session.
  void connect() {
    using std::string_literals::operator""s;
    using Type = tcp::SocketEvent::Type;
    tcp::SocketEvent events[] = {
        {.type = Type::kOpened, .id = 1, .text = "127.0.0.1", .socket = socket, .protocol = "mqtt"},
        {Type::kData, 1, "\x10\x0D\0\4MQTT\4\2\0\0\0\1c"s}};
    for (tcp::SocketEvent& event : events) router->on_socket_event(event);
    pass(Duration::zero());
  }
  /// Lets time pass, and lets the router finish the work that is due.
  void pass(Duration time) {
    advance(time);
    for (int iteration = 0; iteration < 5; ++iteration) router->end_iteration();
  }
  bool is_accepted() const { return socket->output == std::string("\x20\2\0\0", 4); }

  const std::shared_ptr<RecordingSocket> socket = std::make_shared<RecordingSocket>();
};

TEST_F(MqttTakeoverTest, ADeadRouterDelaysNoConnack) {
  connect();
  EXPECT_TRUE(is_accepted());
}

TEST_F(MqttTakeoverTest, ASilentRouterDelaysTheConnackOnlyUntilTheDeadline) {
  v1::NodeFrame frame;
  frame.mutable_state()->add_routers("r2");
  from_node("n2", frame);
  connect();
  pass(std::chrono::milliseconds(2400));
  EXPECT_EQ(socket->output, "");
  pass(std::chrono::milliseconds(100));
  EXPECT_TRUE(is_accepted());
}

}  // namespace
}  // namespace segue::router
