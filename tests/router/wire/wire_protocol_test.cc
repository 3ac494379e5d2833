// Serves a small protocol of text lines, to check that a wire protocol needs only router/wire.
#include "router/wire/session_connection.h"

#include <gtest/gtest.h>

#include <sstream>

#include "common/crypto/password.h"
#include "router/wire/delivery_tags.h"
#include "tests/fakes/recording_socket.h"
#include "tests/router/delivery/delivery_path_fixture.h"

namespace segue::router {
namespace {

class LineWriter : public OutputBuffer {
 public:
  void line(const std::string& text) {
    if (!muted()) buffer_ += text + '\n';
  }
};

constexpr ProtocolProfile kLineProfile{
    .name = "lines", .dialect = {.resends_in_order = true}, .max_header_bytes = 1024};

/// The commands are "LOGIN user password", "PUBLISH queue body", "CONSUME queue", "GET queue",
/// "ACK tag" and "QUIT".
class LineConnection final : public SessionConnection {
 public:
  LineConnection(const WireServices& services, const tcp::SocketEvent& opened,
                 std::function<void()> on_work)
      : SessionConnection(kLineProfile, services, context_, output_, opened, std::move(on_work)),
        context_(services, opened, output_, *this) {}

 private:
  void on_logged_in() override { output_.line("WELCOME"); }
  void on_session_closed(const v1::Close& close) override {
    context_.fail(Status(code_from_number(close.code()), close.text()));
  }

  void on_delivery(DeliveredBatch& batch) override {
    const std::uint64_t tag = tags_.add(batch.consumer(), batch.tags_from(0), /*needs_ack=*/true);
    const std::uint64_t start = output_.offset();
    for (std::uint32_t i = 0; i < batch.count(); ++i)
      output_.line(fmt::format("MESSAGE {} {}", tag + i, batch.messages().body(i)));
    context_.link.on_delivered(batch.consumer(), batch.tag(batch.count() - 1),
                               {start, output_.offset() - 1});
  }

  void on_session_frame(v1::RouterFrame& frame, const SharedBytes& /*bodies*/) override {
    context_.batches.on_confirm(
        frame.confirm(), [this](ChannelNumber, NumberRange numbers, const v1::Error* error) {
          output_.line(fmt::format("{} {}", error ? "REJECTED" : "CONFIRMED", numbers.last));
        });
  }

  Step read_frame() override {
    InputBuffer& input = context_.socket.input();
    const std::size_t end = input.unread().find('\n');
    if (end == std::string_view::npos) return Step::kRetryLater;
    on_line(std::string(input.unread().substr(0, end)));
    input.consume(end + 1);
    return Step::kDone;
  }

  void on_line(const std::string& line) {
    std::string command;
    std::string first;
    std::string second;
    std::istringstream(line) >> command >> first >> second;
    if (command == "LOGIN") {
      const Status started =
          log_in({.credentials = credentials_or_default(first, second, ""), .vhost = "/"});
      if (!started) context_.fail(started);
    } else if (command == "PUBLISH") {
      v1::MessageHeader header;
      header.set_routing_key(first);
      header.mutable_properties()->set_delivery_mode(second == "transient" ? 1 : 2);
      context_.batches.add(1, ++published_, header.SerializeAsString(), second,
                           /*needs_sync=*/true);
    } else if (command == "CONSUME") {
      v1::Request request;
      request.mutable_consume()->set_queue(first);
      context_.requests.send(std::move(request), [this](v1::Reply& reply, const SharedBytes&) {
        output_.line(reply.has_error() ? "ERROR " + reply.error().text() : "CONSUMING");
      });
    } else if (command == "GET") {
      v1::Request request;
      request.mutable_get()->set_queue(first);
      context_.batches.flush();
      context_.requests.send(std::move(request), [this](v1::Reply& reply, const SharedBytes&) {
        output_.line(reply.get_ok().found() ? "FOUND" : "EMPTY");
      });
    } else if (command == "ACK" && tags_.mark(std::stoull(first), false, v1::OUTCOME_ACK)) {
      for (const DeliveryTags::Run& run : tags_.take_marked())
        context_.link.settle(run.consumer, run.tags, run.outcome);
    } else if (command == "QUIT") {
      close_gracefully();
    }
  }

  void advance() override {}
  void write_close(const Status* error) override {
    output_.line(error ? fmt::format("CLOSED {}", static_cast<int>(error->code())) : "BYE");
  }
  void clear() override {}

  LineWriter output_;
  WireContext context_;
  DeliveryTags tags_;
  std::uint64_t published_ = 0;
};

using LineProtocol = ProtocolOf<LineConnection, WireServices>;

class WireProtocolTest : public DeliveryPathTest {
 protected:
  using EventType = tcp::SocketEvent::Type;

  void SetUp() override {
    begin();
    create_queue("a", 0);
    static const std::string hash = hash_password("secret");
    v1::UserDefinition& user = *next_entry().add_changes()->mutable_user_set();
    user.set_name("ann");
    user.set_password_hash(hash);
    user.set_administrator(true);
    feed();
    router->add_protocol<LineProtocol>("lines");
    report({.type = EventType::kOpened,
            .id = 1,
            .text = "10.0.0.1",
            .socket = peer,
            .protocol = "lines"});
  }
  void report(tcp::SocketEvent event) {
    router->on_socket_event(event);
    router->end_iteration();
  }
  void send(const std::string& text) { report({EventType::kData, 1, text}); }
  std::string received() { return std::exchange(peer->output, {}); }

  const std::shared_ptr<RecordingSocket> peer = std::make_shared<RecordingSocket>();
};

TEST_F(WireProtocolTest, LogsInPublishesAndConsumes) {
  send("LOGIN ann secret\n");
  ASSERT_EQ(received(), "WELCOME\n");

  send("PUBLISH a hello\nPUBLISH a wor");
  send("ld\n");
  EXPECT_EQ(received(), "");
  std::string bodies;
  for (const FakeNode::Publish& sent : n1.publishes()) {
    bodies += sent.bodies;
    confirm("n1", sent.publish.batch_id());
  }
  EXPECT_EQ(bodies, "helloworld");
  EXPECT_EQ(received(), "CONFIRMED 1\nCONFIRMED 2\n");

  send("CONSUME a\n");
  const std::uint64_t consumer = n1.commands().at(0).consumer();
  subscribed("n1", consumer);
  from_node("n1", delivery(consumer, 1, 2, bodies), bodies);
  EXPECT_EQ(received(), "CONSUMING\nMESSAGE 1 hello\nMESSAGE 2 world\n");
  EXPECT_TRUE(n1.settles().empty());
  send("ACK 2\n");
  EXPECT_EQ(n1.settles().size(), 1u);

  advance(config.timeouts.login + seconds(1));
  EXPECT_FALSE(peer->closed);
  report({EventType::kClosed, 1});
  EXPECT_EQ(router->socket_count(), 0u);
  EXPECT_EQ(router->session_count(), 0u);
}

TEST_F(WireProtocolTest, AnswersACloseAfterTheEarlierPublishes) {
  send("LOGIN ann secret\nPUBLISH a hello\nQUIT\n");
  advance(seconds(2));
  ASSERT_EQ(received(), "WELCOME\n");
  confirm("n1", n1.publishes().at(0).publish.batch_id());
  router->end_iteration();
  EXPECT_EQ(received(), "CONFIRMED 1\nBYE\n");
  EXPECT_TRUE(peer->closed);
}

TEST_F(WireProtocolTest, AnEmptyGetWaitsForAPublishThatWaitsForCredit) {
  const auto answer_get = [&] {
    v1::NodeFrame frame;
    v1::QueueReply& reply = *frame.mutable_queue_replies()->add_replies();
    reply.set_request_id(n1.requests().at(0).request_id());
    from_node("n1", frame);
  };
  config.limits.max_unconfirmed = 1;
  router->set_limits(config);
  create_queue("b", 2);
  send("LOGIN ann secret\nPUBLISH b first\n");
  send("PUBLISH a second\nGET a\n");
  answer_get();
  ASSERT_EQ(received(), "WELCOME\n");
  confirm("n2", n2.publishes().at(0).publish.batch_id());
  EXPECT_TRUE(n1.requests().empty());
  confirm("n1", n1.publishes().at(0).publish.batch_id());
  answer_get();
  EXPECT_EQ(received(), "CONFIRMED 1\nCONFIRMED 2\nEMPTY\n");
}

v1::ShardConfirm& add_refusal(v1::NodeFrame& frame, const FakeNode::Publish& sent) {
  v1::ShardConfirm& refusal = *frame.mutable_confirms()->add_confirms();
  refusal.set_batch_id(sent.publish.batch_id());
  refusal.mutable_error()->set_code(static_cast<std::uint32_t>(Code::kShardBlocked));
  return refusal;
}

TEST_F(WireProtocolTest, LetsNoPublishOvertakeTheResendOfARejectedOne) {
  send("LOGIN ann secret\nPUBLISH a 1\n");
  advance(seconds(1));
  send("PUBLISH a 2\n");
  advance(seconds(1));
  // The disk is full for the first publish. The node then refuses the second to keep the order.
  const std::vector<FakeNode::Publish> sent = n1.publishes();
  ASSERT_EQ(sent.size(), 2u);
  v1::NodeFrame frame;
  add_refusal(frame, sent[0]).set_refused(true);
  add_refusal(frame, sent[1]);
  from_node("n1", frame);
  advance(seconds(1));
  send("PUBLISH a 3\n");
  advance(seconds(1));
  EXPECT_TRUE(n1.publishes().empty());
  EXPECT_EQ(received(), "WELCOME\nREJECTED 1\nREJECTED 2\nREJECTED 3\n");
}

TEST_F(WireProtocolTest, AcceptsPublishesAfterARejectedOneThatIsNotResent) {
  send("LOGIN ann secret\nPUBLISH a transient\n");
  advance(seconds(1));
  v1::NodeFrame frame;
  add_refusal(frame, n1.publishes().at(0)).set_refused(true);
  from_node("n1", frame);
  advance(seconds(1));
  send("PUBLISH a 2\n");
  advance(seconds(1));
  EXPECT_EQ(n1.publishes().size(), 1u);
  EXPECT_EQ(received(), "WELCOME\nREJECTED 1\n");
}

TEST_F(WireProtocolTest, RefusesAWrongPassword) {
  send("LOGIN ann wrong\n");
  advance(seconds(2));
  EXPECT_EQ(received(), "CLOSED 403\n");
  EXPECT_TRUE(peer->closed);
}

TEST_F(WireProtocolTest, ClosesAConnectionThatDoesNotLogIn) {
  advance(config.timeouts.login / 2);
  EXPECT_FALSE(peer->closed);
  advance(config.timeouts.login);
  EXPECT_TRUE(peer->closed);
}

TEST_F(WireProtocolTest, ReadsOnlyAheadOfTheConsumedInput) {
  const std::uint64_t allowed = peer->allowed;
  ASSERT_GT(allowed, 0u);
  send(std::string(allowed - 1, ' '));
  EXPECT_EQ(peer->allowed, allowed);
  send("\n");
  EXPECT_EQ(peer->allowed, 2 * allowed);
}

TEST_F(WireProtocolTest, ReportsAShutdown) {
  send("LOGIN ann secret\n");
  router->close_sessions();
  EXPECT_EQ(received(), "WELCOME\nCLOSED 320\n");
}

}  // namespace
}  // namespace segue::router
