// Fuzzes a STOMP connection, from its CONNECT frame on. The output must be whole frames, whatever
// the headers of the messages contain.
//
// See run_connection() for the input. A step's bytes are a frame without its last NUL byte. Its
// first `$` stands for the session's name, which an acknowledgement needs.
#include "common/text/parse_integer.h"
#include "router/protocols/stomp/protocol.h"
#include "tests/fuzz/fuzzed_connection.h"

namespace {

void check_frame(segue::router::InputBuffer& output, std::string& session) {
  constexpr std::string_view kSession = "\nsession:";
  constexpr std::string_view kLength = "\ncontent-length:";
  const std::string_view unread = output.unread();
  if (unread.starts_with('\n')) return output.consume(1);
  const std::string_view head = unread.substr(0, unread.find("\n\n"));
  const std::string_view command = head.substr(0, head.find('\n'));
  SEGUE_CHECK(command == "CONNECTED" || command == "MESSAGE" || command == "RECEIPT" ||
              command == "ERROR");
  SEGUE_CHECK(head.find('\0') == head.npos && head.find('\r') == head.npos);
  if (command == "CONNECTED") {
    const std::string_view rest = head.substr(head.find(kSession) + kSession.size());
    session = rest.substr(0, rest.find('\n'));
  }
  std::size_t end = head.size() + 2;
  // The router writes this header last, so the number is invalid if a client has forged another.
  if (const std::size_t at = head.find(kLength); at != head.npos)
    end += segue::parse_integer<std::size_t>(head.substr(at + kLength.size())).value();
  SEGUE_CHECK(end < unread.size() && unread[end] == '\0');
  output.consume(end + 1);
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* bytes, std::size_t size) {
  std::string session;
  const auto make_frame = [&](std::uint64_t /*control*/, std::string_view text) {
    std::string frame(text);
    if (const std::size_t at = frame.find('$'); at != frame.npos) frame.replace(at, 1, session);
    return frame += '\0';
  };
  segue::fuzz::run_connection<segue::router::stomp::Protocol>(
      {reinterpret_cast<const char*>(bytes), size}, make_frame,
      [&](segue::router::InputBuffer& output) { check_frame(output, session); });
  return 0;
}
