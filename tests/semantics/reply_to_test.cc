// Direct reply-to: requests and replies through the pseudo queue, with two routers.

#include <gtest/gtest.h>

#include <atomic>
#include <optional>
#include <string>
#include <vector>

#include "tests/fakes/eventually.h"
#include "tests/semantics/tool_fixture.h"

namespace segue::client {
namespace {

constexpr std::chrono::milliseconds kLong{60'000};

/// Connects the requester to the first router and the responder to the second.
class DirectReplyTo : public ::testing::Test {
 protected:
  DirectReplyTo() : cluster_({.routers = 2, .nodes = 2, .shards = 4}) {}

  void SetUp() override {
    cluster_.start_all();
    client_.emplace(connect("r1"));
    server_.emplace(connect("r2"));
    ASSERT_TRUE(server_->admin().declare_queue("requests"));
  }

  Connection connect(const std::string& router) {
    ConnectionOptions options = cluster_.connection_options();
    options.routers = {cluster_.endpoint(router)};
    return Connection::open(options).value();
  }
  /// Replies to each request with its body followed by '!'.
  Consumer serve() {
    return server_
        ->subscribe("requests", {},
                    [this](const Delivery& request) {
                      (void)reply(*server_, request, std::string(request.body()) + "!");
                      request.ack();
                    })
        .value();
  }
  static ConsumerOptions no_ack() {
    ConsumerOptions options;
    options.no_ack = true;
    return options;
  }
  static Message asking(const std::string& body, const std::string& reply_to) {
    Message message = Message::to_queue("requests", body);
    message.header.properties.reply_to = reply_to;
    return message;
  }
  Result<Confirmation> publish(Message message) {
    return client_->publisher().publish_confirmed(std::move(message)).get();
  }

  TestCluster cluster_;
  std::optional<Connection> client_;
  std::optional<Connection> server_;
};

TEST_F(DirectReplyTo, RepliesCrossRoutersAndLeaveNoQueue) {
  const Consumer serving = serve();
  {
    auto requester = Requester::open(*client_);
    ASSERT_TRUE(requester) << requester.error().to_string();
    std::vector<std::future<Result<Delivery>>> replies;
    for (int i = 0; i < 500; ++i) {
      replies.push_back(requester->request_async(Message::to_queue("requests", std::to_string(i))));
    }
    for (int i = 0; i < 500; ++i) {
      auto& reply = replies[static_cast<std::size_t>(i)];
      ASSERT_EQ(reply.wait_for(kLong), std::future_status::ready) << i << cluster_.logs();
      const auto response = reply.get();
      ASSERT_TRUE(response) << response.error().to_string();
      EXPECT_EQ(response->body(), std::to_string(i) + "!");
    }
    const auto nobody = requester->request(Message::to_queue("none", "x"), kLong);
    ASSERT_FALSE(nobody);
    EXPECT_EQ(nobody.error().code, ErrorCode::kNoRoute);
  }
  ASSERT_TRUE(client_->close());
  EXPECT_TRUE(eventually([&] { return server_->admin().list_all_queues(true)->size() == 1; }));
}

TEST_F(DirectReplyTo, RewritesOnlyPseudoQueueAddresses) {
  auto replies = client_->subscribe("amq.rabbitmq.reply-to", no_ack());
  ASSERT_TRUE(replies) << replies.error().to_string();
  for (int i = 0; i < 60; ++i) {
    const std::string to = i % 3 == 0   ? "amq.rabbitmq.reply-to"
                           : i % 3 == 1 ? "amq.reply-to"
                                        : "mine";
    ASSERT_TRUE(client_->publisher().publish(asking(std::to_string(i), to)));
  }
  ASSERT_TRUE(client_->publisher().wait_for_confirms(kLong));
  Consumer consumer = server_->subscribe("requests").value();
  for (int i = 0; i < 60; ++i) {
    const auto request = consumer.next(kLong);
    ASSERT_TRUE(request) << i;
    EXPECT_EQ(request->body(), std::to_string(i));
    const std::string& to = request->properties().reply_to;
    if (i % 3 == 2) {
      EXPECT_EQ(to, "mine");
      continue;
    }
    EXPECT_TRUE(to.starts_with("amq.gen-")) << to;
    ASSERT_TRUE(reply(*server_, *request, request->body()));
    const auto back = replies->next(kLong);
    ASSERT_TRUE(back) << i << cluster_.logs();
    EXPECT_EQ(back->body(), std::to_string(i));
  }
}

TEST_F(DirectReplyTo, RefusesInvalidUse) {
  const auto early = publish(asking("x", "amq.reply-to"));
  ASSERT_FALSE(early);
  EXPECT_EQ(early.error().code, ErrorCode::kPreconditionFailed);
  EXPECT_NE(early.error().text.find("consume from amq.reply-to first"), std::string::npos)
      << early.error().text;
  const auto acked = client_->subscribe("amq.reply-to");
  ASSERT_FALSE(acked);
  EXPECT_EQ(acked.error().code, ErrorCode::kPreconditionFailed);
  std::optional<Consumer> first(client_->subscribe("amq.reply-to", no_ack()).value());
  const auto second = client_->subscribe("amq.reply-to", no_ack());
  ASSERT_FALSE(second);
  EXPECT_EQ(second.error().code, ErrorCode::kAccessRefused);
  EXPECT_TRUE(publish(asking("x", "amq.reply-to")));
  first.reset();
  EXPECT_TRUE(client_->subscribe("amq.reply-to", no_ack()));
}

TEST_F(DirectReplyTo, WorksAgainAfterAReconnect) {
  const Consumer serving = serve();
  auto requester = Requester::open(*client_);
  ASSERT_TRUE(requester);
  ASSERT_TRUE(requester->request(Message::to_queue("requests", "before"), kLong));
  cluster_.kill("r1");
  cluster_.start("r1");
  // Requests are rejected until the reply consumer has resubscribed.
  EXPECT_TRUE(eventually([&] {
    const auto response =
        requester->request(Message::to_queue("requests", "after"), std::chrono::milliseconds(2000));
    if (!response) return false;
    EXPECT_EQ(response->body(), "after!");
    return true;
  })) << cluster_.logs();
}

using RequestCommand = ToolSemantics;

TEST_F(RequestCommand, ExpirationDefaultsToTheReplyTimeout) {
  queue("requests");
  Consumer server = connection().subscribe("requests").value();
  const auto expiration_of = [&](const std::vector<std::string>& options) {
    std::vector<std::string> arguments = {"request", "requests", "--body", "x"};
    arguments.insert(arguments.end(), options.begin(), options.end());
    Process asking("segue", with_router(arguments));
    const auto request = server.next(kLong);
    if (!request) return std::chrono::milliseconds(-1);
    EXPECT_TRUE(reply(connection(), *request, "yes"));
    request->ack();
    EXPECT_EQ(asking.wait(kLong), 0) << asking.stderr_text();
    return request->properties().expiration.value_or(std::chrono::milliseconds(-1));
  };
  EXPECT_EQ(expiration_of({}), std::chrono::seconds(30));
  EXPECT_EQ(expiration_of({"--wait", "2m"}), std::chrono::minutes(2));
  EXPECT_EQ(expiration_of({"--wait", "2m", "--expiration", "1d"}), std::chrono::hours(24));
}

}  // namespace
}  // namespace segue::client
