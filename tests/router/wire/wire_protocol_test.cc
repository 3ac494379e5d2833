// Serves a small protocol of text lines, to check that a wire protocol needs only router/core.
#include "router/wire/wire_protocol.h"

#include <gtest/gtest.h>

#include <sstream>

#include "common/crypto/password.h"
#include "common/messages/message_batch.h"
#include "router/wire/buffered_socket.h"
#include "router/wire/delivery_tags.h"
#include "router/wire/publish_batches.h"
#include "tests/router/delivery/delivery_path_fixture.h"

namespace segue::router {
namespace {

class LineWriter : public OutputBuffer {
 public:
  void line(const std::string& text) {
    if (!muted()) buffer_ += text + '\n';
  }
};

/// The commands are "LOGIN user password", "PUBLISH queue body", "CONSUME queue" and "ACK tag".
class LineConnection final : public WireConnection, private SessionLink::Owner {
 public:
  LineConnection(const WireServices& services, const tcp::SocketEvent& opened,
                 std::function<void()> on_work)
      : on_work_(std::move(on_work)),
        link_(services.core, services.config.limits, *this),
        batches_(services.core, services.config.limits, link_),
        socket_(opened, services, output_, link_) {}

  const BufferedSocket& socket() const override { return socket_; }
  void on_socket_event(tcp::SocketEvent& event) override { socket_.on_event(event); }
  TimePoint on_timer() override { return TimePoint::max(); }
  bool awaits_verification() const override { return false; }
  void abort() override { socket_.abort(); }

  Progress poll() override {
    for (SessionLink::Event& event : link_.take_events()) on_session_event(event);
    InputBuffer& input = socket_.input();
    const std::uint64_t consumed = input.consumed();
    while (!batches_.stalled() && !socket_.replies_backed_up()) {
      const std::size_t end = input.unread().find('\n');
      if (end == std::string_view::npos) break;
      on_line(std::string(input.unread().substr(0, end)));
      input.consume(end + 1);
    }
    batches_.flush();
    link_.flush_settlements();
    socket_.flush();
    socket_.report_written();
    socket_.allow_input(link_.session());
    return {.logged_in = link_.session() != nullptr,
            .finished = socket_.disconnected(),
            .handled_bytes = input.consumed() - consumed};
  }

 private:
  void wake() override { on_work_(); }
  std::uint64_t memory_bytes() const override {
    return socket_.input().memory_bytes() + output_.unwritten_bytes() + batches_.memory_bytes();
  }

  void on_line(const std::string& line) {
    std::string command;
    std::string first;
    std::string second;
    std::istringstream(line) >> command >> first >> second;
    if (command == "LOGIN") {
      Session::Identity identity;
      identity.protocol = "lines";
      identity.vhost = "/";
      identity.address = socket_.address();
      link_.open(std::move(identity), {first, second, socket_.address()}, Duration::max());
    } else if (command == "PUBLISH") {
      v1::MessageHeader header;
      header.set_routing_key(first);
      batches_.add(1, ++published_, header.SerializeAsString(), second, /*needs_sync=*/true);
    } else if (command == "CONSUME") {
      v1::Request request;
      request.mutable_consume()->set_queue(first);
      request.mutable_consume()->set_consumer(link_.new_consumer_number());
      link_.request(request, [this](v1::Reply& reply, const SharedBytes&) {
        output_.line(reply.has_error() ? "ERROR " + reply.error().text() : "CONSUMING");
      });
    } else if (command == "ACK" && tags_.mark(std::stoull(first), false, v1::OUTCOME_ACK)) {
      for (const DeliveryTags::Run& run : tags_.take_marked())
        link_.settle(run.consumer, run.tags, run.outcome);
    }
  }

  void on_session_event(SessionLink::Event& event) {
    v1::RouterFrame& frame = event.frame;
    if (event.delivery) {
      on_delivery(*event.delivery, event.bodies);
    } else if (frame.has_hello_ok()) {
      output_.line("WELCOME");
    } else if (frame.has_reply()) {
      link_.on_reply(*frame.mutable_reply(), event.bodies);
    } else if (frame.has_confirm()) {
      batches_.on_confirm(frame.confirm(),
                          [this](ChannelNumber, NumberRange numbers, const v1::Error* error) {
                            output_.line((error != nullptr ? "REJECTED " : "CONFIRMED ") +
                                         std::to_string(numbers.last));
                          });
    } else if (frame.has_close()) {
      output_.line("CLOSED " + std::to_string(frame.close().code()));
      socket_.close(/*end_output=*/true);
    }
  }

  void on_delivery(const v1::RawDeliver& delivery, const SharedBytes& bodies) {
    v1::RawDeliveryBatch batch;
    ASSERT_TRUE(batch.ParseFromString(delivery.batch()));
    const MessageBatchPtr messages =
        *MessageBatch::parse(SharedBytes::from(batch.messages()), bodies);
    const NumberRange own{delivery.first_tag(), delivery.first_tag() + messages->count() - 1};
    const std::uint64_t tag = tags_.add(delivery.consumer(), own, /*needs_ack=*/true);
    const std::uint64_t start = output_.offset();
    for (std::uint32_t i = 0; i < messages->count(); ++i)
      output_.line("MESSAGE " + std::to_string(tag + i) + " " + std::string(messages->body(i)));
    link_.on_delivered(delivery.consumer(), own.last, {start, output_.offset() - 1});
  }

  const std::function<void()> on_work_;
  LineWriter output_;
  SessionLink link_;
  PublishBatches batches_;
  BufferedSocket socket_;
  DeliveryTags tags_;
  std::uint64_t published_ = 0;
};

class LineProtocol final : public WireProtocol {
 public:
  explicit LineProtocol(const WireServices& services) : services_(services) {}

  std::unique_ptr<WireConnection> accept(const tcp::SocketEvent& opened,
                                         std::function<void()> wake) override {
    return std::make_unique<LineConnection>(services_, opened, std::move(wake));
  }

 private:
  const WireServices& services_;
};

struct RecordingSocket final : tcp::Socket {
  void read_until(std::uint64_t offset) override { allowed = offset; }
  std::size_t write(std::string bytes) override {
    output += bytes;
    return bytes.size();
  }
  void close(bool) override { closed = true; }
  void abort() override { closed = true; }

  std::uint64_t allowed = 0;
  std::string output;
  bool closed = false;
};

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
