#include "http/server.h"

#include <arpa/inet.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <sys/socket.h>
#include <unistd.h>

#include <array>
#include <future>
#include <memory>
#include <optional>

namespace segue::http {
namespace {

using std::chrono::milliseconds;
using testing::EndsWith;
using testing::StartsWith;

constexpr std::size_t kLargeBody = 100'000;

/// A blocking TCP connection to a loopback address.
class Client {
 public:
  Client(const std::string& address, const std::string& request) {
    sockaddr_in peer{};
    peer.sin_family = AF_INET;
    peer.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
    peer.sin_port =
        htons(static_cast<std::uint16_t>(std::stoi(address.substr(address.find(':') + 1))));
    const timeval timeout{30, 0};
    ::setsockopt(fd_, SOL_SOCKET, SO_RCVTIMEO, &timeout, sizeof timeout);
    EXPECT_EQ(::connect(fd_, reinterpret_cast<sockaddr*>(&peer), sizeof peer), 0);
    ::send(fd_, request.data(), request.size(), MSG_NOSIGNAL);
  }
  ~Client() { ::close(fd_); }

  /// Returns everything that the server sends until it closes the connection.
  std::string read_all() {
    std::string text;
    std::array<char, 4096> buffer{};
    ssize_t size = 0;
    while ((size = ::read(fd_, buffer.data(), buffer.size())) > 0) text.append(buffer.data(), size);
    EXPECT_FALSE(size < 0 && errno == EAGAIN) << "the server did not close the connection";
    return text;
  }

 private:
  const int fd_ = ::socket(AF_INET, SOCK_STREAM, 0);
};

/// A server that answers "/" at once, and hands the first request for "/hold" to the test.
class HttpServer : public testing::Test {
 protected:
  std::string listen(const Limits& limits) {
    return *server_->listen("127.0.0.1:0", limits, [this](const Request& request, Respond respond) {
      request.target == "/hold" ? held_.set_value(std::move(respond)) : respond({200, "ok"});
    });
  }
  Respond held() {
    std::future<Respond> future = held_.get_future();
    SEGUE_CHECK(future.wait_for(std::chrono::seconds(30)) == std::future_status::ready);
    return future.get();
  }
  static std::string post(const std::string& target, std::size_t bytes = 0) {
    return "POST " + target + " HTTP/1.0\r\nContent-Length: " + std::to_string(bytes) + "\r\n\r\n" +
           std::string(bytes, 'x');
  }

  std::promise<Respond> held_;
  std::optional<Server> server_{std::in_place};
};

TEST_F(HttpServer, ClosesAConnectionThatStalls) {
  const std::string address = listen({.io_timeout = milliseconds(20)});
  EXPECT_EQ(Client(address, "GET / HT").read_all(), "");
}

TEST_F(HttpServer, AnswersForAHandlerThatTakesTooLong) {
  Client client(listen({.handler_timeout = milliseconds(20)}), post("/hold"));
  EXPECT_THAT(client.read_all(), StartsWith("HTTP/1.1 503"));
  held()({200, "late"});
}

TEST_F(HttpServer, KeepsARequestInProgressWhenFull) {
  const std::string address = listen({.max_connections = 1});
  Client first(address, post("/hold"));
  const Respond respond = held();
  EXPECT_EQ(Client(address, post("/")).read_all(), "");
  respond({200, "first"});
  EXPECT_THAT(first.read_all(), EndsWith("first"));
}

TEST_F(HttpServer, LargeBodiesShareABudget) {
  const std::string address =
      listen({.max_body_bytes = kLargeBody, .max_buffered_bytes = kLargeBody});
  Client first(address, post("/hold", kLargeBody));
  const Respond respond = held();
  EXPECT_THAT(Client(address, post("/", kLargeBody)).read_all(), StartsWith("HTTP/1.1 503"));
  EXPECT_THAT(Client(address, post("/", 1000)).read_all(), EndsWith("ok"));
  respond({200, "first"});
  EXPECT_THAT(first.read_all(), EndsWith("first"));
  EXPECT_THAT(Client(address, post("/", kLargeBody)).read_all(), EndsWith("ok"));
}

TEST_F(HttpServer, ResponseAfterShutdownIsDropped) {
  Client client(listen({}), post("/hold"));
  const Respond respond = held();
  server_.reset();
  respond({200, "late"});
  EXPECT_EQ(client.read_all(), "");
}

TEST_F(HttpServer, ReportsAnAddressInUse) {
  const std::string address = listen({});
  EXPECT_THAT(server_->listen(address, {}, nullptr).status().message(),
              StartsWith("cannot listen on " + address));
}

}  // namespace
}  // namespace segue::http
