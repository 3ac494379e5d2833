// Fuzzes an AMQP connection, from its handshake on. The output must be valid frames, and no state
// may remain once the client has disconnected.
//
// The input is a sequence of frames: u8 control, u8 channel, u8 payload size, payload. The low bits
// of `control` are the frame type. Its high bit lets the node reply and time pass afterwards.
#include "router/protocols/amqp/frames.h"
#include "router/protocols/amqp/protocol.h"
#include "router/rabbitmq/strings.h"
#include "tests/fakes/output_bytes.h"
#include "tests/fuzz/fuzzed_router.h"

namespace {

using segue::tcp::SocketEvent;
namespace amqp = segue::router::amqp;

class CheckedAmqpSocket final : public segue::tcp::Socket {
 public:
  void read_until(std::uint64_t) override {}
  std::size_t write(segue::tcp::OutputQueue queue) override {
    const std::string bytes = segue::tcp::bytes_of(std::move(queue));
    unreported += bytes.size();
    segue::router::InputBuffer reader;
    reader.add(bytes);
    while (reader.consumed() < reader.received()) {
      const amqp::Frame frame = amqp::read_frame(reader, SIZE_MAX).value().value();
      SEGUE_CHECK(frame.type != amqp::Frame::Type::kMethod || amqp::Method::parse(frame.payload));
    }
    return 0;
  }
  std::size_t memory_bytes() const override { return unreported; }
  void close(bool) override {}
  void abort() override {}

  std::size_t unreported = 0;
};

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* bytes, std::size_t size) {
  segue::fuzz::FuzzedRouter fuzzed;
  fuzzed.router.add_protocol<amqp::Protocol>("amqp");
  const auto socket = std::make_shared<CheckedAmqpSocket>();
  const auto send = [&](SocketEvent event) { fuzzed.router.on_socket_event(event); };
  send({.type = SocketEvent::Type::kOpened,
        .id = 1,
        .text = "127.0.0.1",
        .socket = socket,
        .protocol = "amqp"});
  send({SocketEvent::Type::kData, 1, std::string(amqp::kProtocolHeader)});
  for (segue::router::Reader input({reinterpret_cast<const char*>(bytes), size});
       !input.at_end();) {
    const std::uint64_t control = input.number(1);
    std::string frame(1, static_cast<char>(control & 15));
    segue::router::append_number(frame, input.number(1), 2);
    segue::router::rabbitmq::append_long_string(frame, input.short_string());
    send({SocketEvent::Type::kData, 1, frame + '\xCE'});
    if ((control & 128) == 0) continue;
    fuzzed.router.end_iteration();
    send({SocketEvent::Type::kWritten, 1, {}, std::exchange(socket->unreported, 0)});
    fuzzed.advance(std::chrono::milliseconds(100));
  }
  send({SocketEvent::Type::kClosed, 1});
  fuzzed.advance({});
  fuzzed.finish();
  SEGUE_CHECK(fuzzed.router.socket_count() == 0);
  return 0;
}
