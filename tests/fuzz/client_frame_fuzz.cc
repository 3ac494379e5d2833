// Fuzzes the router with client frames after a valid Hello. No state may remain once the session
// closes.
//
// The input is a sequence of messages: u16 header size, u16 body size (both little-endian), header,
// bodies. A valid link field is appended to each header and overrides any in the input. A message
// with an empty header breaks the router's link to the node instead.
#include "tests/fuzz/fuzzed_router.h"

namespace {

using segue::SharedBytes;
namespace v1 = segue::v1;

constexpr std::uint64_t kEpoch = 77;

void send(segue::router::Router& router, std::string header, std::string_view bodies,
          std::uint64_t sequence) {
  v1::ClientFrame link;
  link.mutable_link()->set_epoch(kEpoch);
  link.mutable_link()->set_sequence(sequence);
  header += link.SerializeAsString();
  segue::WireMessage message;
  message.peer = "peer";
  message.header = SharedBytes::from(std::move(header));
  if (!bodies.empty()) message.bodies = SharedBytes::from(std::string(bodies));
  router.on_client_message(message);
  router.end_iteration();
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* bytes, std::size_t size) {
  std::string_view rest(reinterpret_cast<const char*>(bytes), size);
  segue::fuzz::FuzzedRouter fuzzed;
  segue::router::Router& router = fuzzed.router;

  v1::ClientFrame client_hello;
  client_hello.mutable_hello()->set_protocol_version(1);
  client_hello.mutable_hello()->set_producer_id("p");
  std::uint64_t sequence = 1;
  send(router, client_hello.SerializeAsString(), {}, sequence);
  while (rest.size() >= 4) {
    const std::size_t header_size = segue::load_le<std::uint16_t>(rest.data());
    const std::size_t bodies_size = segue::load_le<std::uint16_t>(rest.data() + 2);
    rest.remove_prefix(4);
    const std::string_view header = rest.substr(0, header_size);
    rest.remove_prefix(header.size());
    const std::string_view bodies = rest.substr(0, bodies_size);
    rest.remove_prefix(bodies.size());
    if (header.empty()) {
      fuzzed.break_link();
      continue;  // the next frame then finds the reclaim unanswered
    }
    send(router, std::string(header), bodies, ++sequence);
    fuzzed.advance(std::chrono::milliseconds(100));
  }
  fuzzed.finish();
  return 0;
}
