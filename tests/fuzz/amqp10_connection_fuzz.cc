// Fuzzes an AMQP 1.0 connection, from its protocol header on. The output must be valid frames.
//
// See run_connection() for the input. A step's bytes are the body of a frame. The low two bits of
// its control are the channel, and the next one is the frame type.
#include "router/protocols/amqp10/protocol.h"
#include "tests/fuzz/fuzzed_connection.h"

namespace {

namespace amqp10 = segue::router::amqp10;

std::string make_frame(std::uint64_t control, std::string_view body) {
  std::string frame;
  segue::router::append_number(frame, amqp10::kFrameHeaderBytes + body.size(), 4);
  segue::router::append_number(frame, amqp10::kFrameHeaderBytes / 4, 1);
  segue::router::append_number(frame, control >> 2 & 1, 1);
  segue::router::append_number(frame, control & 3, 2);
  return frame += body;
}

void check_frame(segue::router::InputBuffer& output) {
  if (output.unread().starts_with("AMQP")) return output.consume(amqp10::kFrameHeaderBytes);
  const amqp10::Frame frame = amqp10::peek_frame(output, SIZE_MAX).value().value();
  const bool is_transfer = frame.performative.descriptor() == amqp10::Descriptor::kTransfer;
  SEGUE_CHECK(frame.payload.empty() != is_transfer);
  output.consume(frame.size);
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* bytes, std::size_t size) {
  segue::fuzz::run_connection<amqp10::Protocol>({reinterpret_cast<const char*>(bytes), size},
                                                make_frame, check_frame);
  return 0;
}
