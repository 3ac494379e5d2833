#include "common/tcp_server/socket_set.h"

#include <arpa/inet.h>
#include <gtest/gtest.h>
#include <netinet/tcp.h>
#include <sys/socket.h>
#include <unistd.h>

#include <memory>
#include <utility>

namespace segue::tcp {
namespace {

/// One loopback connection, whose server side is in a SocketSet with a manual clock.
class TcpAcknowledgements : public testing::Test {
 protected:
  void SetUp() override {
    sockaddr_in address{};
    address.sin_family = AF_INET;
    address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
    socklen_t size = sizeof address;
    auto* const generic = reinterpret_cast<sockaddr*>(&address);
    ASSERT_EQ(::bind(listener_, generic, size), 0);
    ASSERT_EQ(::listen(listener_, 1), 0);
    ASSERT_EQ(::getsockname(listener_, generic, &size), 0);
    ASSERT_EQ(::connect(client_, generic, size), 0);
    server_ = ::accept(listener_, nullptr, nullptr);
    sockets_.add({SocketEvent::Type::kOpened, 1}, [] {}, nullptr);
    sockets_.hand_over(1,
                       std::make_shared<OpenSocket>(server_, std::make_unique<SocketIo>(server_)));
    mailbox_.poll();
    socket_->read_until(UINT64_MAX);
  }
  void TearDown() override {
    ::close(client_);
    ::close(listener_);
  }

  /// Makes the server read one byte, which its kernel would acknowledge late.
  void receive_input() {
    ASSERT_EQ(::send(client_, "x", 1, 0), 1);
    for (has_input_ = false; !has_input_;) {
      poller_.wait(std::chrono::seconds(1));
      sockets_.poll(now_);
    }
    const int off = 0;
    ASSERT_EQ(::setsockopt(server_, IPPROTO_TCP, TCP_QUICKACK, &off, sizeof off), 0);
  }
  void answer() {
    OutputQueue bytes;
    bytes.add("y");
    ASSERT_EQ(socket_->write(std::move(bytes)), 1u);
  }
  bool acknowledges_promptly() const {
    int value = 0;
    socklen_t size = sizeof value;
    return ::getsockopt(server_, IPPROTO_TCP, TCP_QUICKACK, &value, &size) == 0 && value != 0;
  }
  /// Ends a loop iteration. Returns true if an acknowledgement is still waiting for its time.
  bool waits() {
    sockets_.acknowledge_input();
    return sockets_.next_timer() != TimePoint::max();
  }

  TimePoint now_ = TimePoint() + std::chrono::hours(1);
  SocketSet& sockets() { return sockets_; }

 private:
  const int listener_ = ::socket(AF_INET, SOCK_STREAM, 0);
  const int client_ = ::socket(AF_INET, SOCK_STREAM, 0);
  int server_ = -1;
  bool has_input_ = false;
  std::shared_ptr<Socket> socket_;
  Mailbox mailbox_;
  Poller poller_;
  SocketSet sockets_{mailbox_, poller_, [this](SocketEvent& event) {
                       if (event.socket) socket_ = event.socket;
                       has_input_ |= event.type == SocketEvent::Type::kData;
                     }};
};

TEST_F(TcpAcknowledgements, AnAnswerCarriesTheAcknowledgement) {
  for (int round = 0; round < 3; ++round) {
    receive_input();
    EXPECT_TRUE(waits());
    answer();
    EXPECT_FALSE(waits());
  }
}

TEST_F(TcpAcknowledgements, InputWithoutAnAnswerIsAcknowledgedAfterAMillisecond) {
  receive_input();
  ASSERT_TRUE(waits());
  EXPECT_EQ(sockets().next_timer(), now_ + std::chrono::milliseconds(1));
  sockets().poll(now_ = sockets().next_timer());
  EXPECT_FALSE(waits());
  EXPECT_TRUE(acknowledges_promptly());
}

}  // namespace
}  // namespace segue::tcp
