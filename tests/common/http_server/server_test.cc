#include "common/http_server/server.h"

#include <arpa/inet.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <sys/socket.h>
#include <unistd.h>

#include <array>
#include <future>
#include <memory>
#include <optional>

#include "tests/fakes/eventually.h"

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

/// A server that accepts the first request for "/hold", and hands it to the test. It leaves the
/// first request for "/login" unanswered, and answers all others at once.
class HttpServer : public testing::Test {
 protected:
  std::string listen(const Limits& limits) {
    return *http::listen(*server_, "127.0.0.1:0", limits,
                         [this](const Request& request, const Respond& respond) {
                           if (request.target == "/login") {
                             abandoned_ = request.abandoned;
                             return held_.set_value(respond);
                           }
                           if (request.target != "/hold") return respond({200, "ok"});
                           request.accept({[](std::size_t) { return Status(); },
                                           [this, respond](const std::string& body) {
                                             body_bytes_ = body.size();
                                             held_.set_value(respond);
                                           }});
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
  // Both are set before held_.
  std::stop_token abandoned_;
  std::size_t body_bytes_ = 0;
  std::optional<tcp::Server> server_{std::in_place};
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

TEST_F(HttpServer, ReplacesAWaitingLoginWhenFull) {
  const std::string address = listen({.max_connections = 1});
  Client first(address, post("/login"));
  held();
  EXPECT_THAT(Client(address, post("/")).read_all(), EndsWith("ok"));
  EXPECT_EQ(first.read_all(), "");
  EXPECT_TRUE(abandoned_.stop_requested());
}

TEST_F(HttpServer, CountsAnIpv6NetworkAsOneAddressWhenFull) {
  server_->set_trusted_proxies(tcp::TrustedProxies({"127.0.0.1"}));
  const std::string address = listen({.max_connections = 3});
  const auto log_in_from = [&](const std::string& source) {
    held_ = {};
    auto client = std::make_unique<Client>(
        address, "PROXY TCP6 " + source + " ::1 40000 80\r\n" + post("/login"));
    return std::pair(held(), std::move(client));
  };
  const auto honest = log_in_from("2001:db8:1::1");
  const auto first = log_in_from("2001:db8:2::1");
  const auto second = log_in_from("2001:db8:2::2");
  EXPECT_THAT(Client(address, "PROXY TCP4 192.0.2.1 127.0.0.1 40000 80\r\n" + post("/")).read_all(),
              EndsWith("ok"));
  honest.first({200, "honest"});
  EXPECT_THAT(honest.second->read_all(), EndsWith("honest"));
}

TEST_F(HttpServer, AbandonsTheRequestOfAClosedConnection) {
  {
    const Client client(listen({}), post("/login"));
    held();
    EXPECT_FALSE(abandoned_.stop_requested());
  }
  EXPECT_TRUE(eventually([&] { return abandoned_.stop_requested(); }));
}

TEST_F(HttpServer, ReadsALargeBodyOnlyForAnAcceptedRequest) {
  const std::string address = listen({.max_body_bytes = kLargeBody});
  const std::string announced = "POST / HTTP/1.1\r\nContent-Length: 100000\r\n\r\n";
  EXPECT_THAT(Client(address, announced).read_all(), EndsWith("ok"));
  const Client accepted(address, post("/hold", kLargeBody));
  held();
  EXPECT_EQ(body_bytes_, kLargeBody);
}

TEST_F(HttpServer, ClosesAConnectionThatStallsInItsProxyHeader) {
  server_->set_trusted_proxies(tcp::TrustedProxies({"127.0.0.1"}));
  EXPECT_EQ(Client(listen({.io_timeout = milliseconds(20)}), "PROXY TCP4").read_all(), "");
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
  EXPECT_THAT(http::listen(*server_, address, {}, nullptr).status().message(),
              StartsWith("cannot listen on " + address));
}

}  // namespace
}  // namespace segue::http
