// Fuzzes the WebSocket upgrade and frames. The outcome must not depend on how the input is split,
// on flow control or on the client's reading, and all written payload must be reported once.
#include <cstdint>

#include "tests/fakes/websocket_peer.h"

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* bytes, std::size_t size) {
  namespace tcp = segue::tcp;
  if (size < 2) return 0;
  const std::size_t piece = 1 + bytes[0];
  const std::size_t room = bytes[1];
  std::string input(reinterpret_cast<const char*>(bytes) + 2, size - 2);
  if (!input.starts_with('G')) input.insert(0, tcp::kUpgradeRequest);
  const tcp::WebSocketOptions options{{"mqtt"}, {"https://*.example.com"}};

  tcp::WebSocketPeer whole(options);
  whole.websocket.read_until(UINT64_MAX);
  whole.send(input);
  SEGUE_CHECK(whole.failure.empty() || whole.closed);

  // This peer echoes the payload to a client that reads slowly.
  tcp::WebSocketPeer slow(options);
  slow.room = 0;
  slow.unread = input;
  std::size_t echoed = 0;
  std::size_t written = 0;
  while (!slow.closed && !slow.unread.empty()) {
    slow.websocket.read_until(echoed + piece);
    slow.send("", piece);
    SEGUE_CHECK(slow.payload.size() <= echoed + piece);
    written += slow.websocket.write(slow.payload.substr(echoed));
    echoed = slow.payload.size();
    slow.make_room(room);
    SEGUE_CHECK(written + slow.reported_written <= std::min(echoed, slow.output.size()));
  }
  slow.make_room(SIZE_MAX / 2);
  SEGUE_CHECK(slow.closed || written + slow.reported_written == echoed);
  SEGUE_CHECK(slow.payload == whole.payload && slow.failure == whole.failure);
  SEGUE_CHECK(slow.closed == whole.closed);
  return 0;
}
