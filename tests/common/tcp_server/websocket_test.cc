#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "tests/fakes/websocket_peer.h"

namespace segue::tcp {
namespace {

using namespace std::string_literals;
using testing::HasSubstr;
using testing::StartsWith;

std::string client_frame(unsigned first, std::string_view data) {
  constexpr std::string_view kMask = "\x11\xa2\x33\xc4";
  const int length_bytes = data.size() < 126 ? 0 : data.size() < 65536 ? 2 : 8;
  const std::size_t length = length_bytes == 0 ? data.size() : length_bytes == 2 ? 126 : 127;
  std::string frame = {static_cast<char>(first), static_cast<char>(0x80 | length)};
  for (int i = length_bytes; i-- > 0;) frame += static_cast<char>(data.size() >> 8 * i);
  frame += kMask;
  for (std::size_t i = 0; i < data.size(); ++i) frame += static_cast<char>(data[i] ^ kMask[i % 4]);
  return frame;
}

std::string upgrade_with(std::string_view from, std::string_view to) {
  std::string request(kUpgradeRequest);
  return request.replace(request.find(from), from.size(), to);
}

void open_websocket(WebSocketPeer& peer, std::uint64_t allowed = UINT64_MAX) {
  peer.websocket.read_until(allowed);
  peer.send(kUpgradeRequest);
  ASSERT_THAT(std::exchange(peer.output, ""), StartsWith("HTTP/1.1 101 "));
}

TEST(WebSocketUpgrade, AnswersTheExampleOfTheSpecification) {
  const UpgradeAnswer answer = answer_upgrade(kUpgradeRequest, {{"mqtt"}});
  EXPECT_EQ(answer.refusal, "");
  EXPECT_THAT(answer.response, HasSubstr("Sec-WebSocket-Accept: s3pPLMBiTxaQ9kYGzzhZRbK+xOo=\r\n"));
  EXPECT_THAT(answer.response, HasSubstr("Sec-WebSocket-Protocol: mqtt\r\n"));
}

TEST(WebSocketUpgrade, AcceptsVariants) {
  for (const std::string& request :
       {upgrade_with("/ws", "/ws?token=1"), upgrade_with("/ws", "/mqtt"),
        upgrade_with("/ws", "/?a"), upgrade_with("websocket", "WebSocket"),
        upgrade_with("chat, mqtt", "mqttv3.1"),
        upgrade_with("chat, mqtt", "chat\r\nsec-websocket-protocol: mqtt"),
        upgrade_with("Host", "Origin: https://App.example.com\r\nHost"),
        upgrade_with("Host", "Cookie: " + std::string(12'000, 'c') + "\r\nHost")}) {
    EXPECT_EQ(answer_upgrade(request, {{"mqtt", "mqttv3.1"}, {"https://*.example.com"}}).refusal,
              "");
  }
}

TEST(WebSocketUpgrade, ExplainsEachRefusal) {
  struct Case {
    std::string request, status, reason;
  };
  for (const Case& refused : std::vector<Case>{
           {"\x10", "400", "only WebSocket"},
           {"GET /ws HTTP/1.1\r\n\r\n", "400", "only WebSocket"},
           {upgrade_with("HTTP/1.1", "HTTP/1.0"), "400", "only WebSocket"},
           {upgrade_with("Host", "Content-Length: 5\r\nHost"), "400", "only WebSocket"},
           {upgrade_with("/ws", "/chat?secret"), "404", "'/chat'; connect to /ws"},
           {upgrade_with(": 13", ": 8"), "426", "must be 13"},
           {upgrade_with("dGhl", ""), "400", "Sec-WebSocket-Key"},
           {upgrade_with(", mqtt", ""), "400", "must offer mqtt"},
           {upgrade_with("Host", "Origin: https://a.example.com.evil\r\nHost"), "403",
            "add it to key"},
           {"GET /" + std::string(100'000, 'a'), "431", "exceeds 16384 bytes"}}) {
    WebSocketPeer peer({{"mqtt"}, {"https://*.example.com"}, "key"});
    peer.websocket.read_until(100);
    peer.send(refused.request);
    EXPECT_THAT(peer.output, StartsWith("HTTP/1.1 " + refused.status));
    EXPECT_THAT(peer.output, HasSubstr(refused.reason));
    EXPECT_THAT(peer.failure, HasSubstr(refused.reason));
    EXPECT_TRUE(peer.closed);
  }
}

TEST(WebSocket, PassesOnThePayloadHoweverItIsSplit) {
  std::string large;
  for (int i = 0; i < 70'000; ++i) large += static_cast<char>(i * 7);
  const std::string input = std::string(kUpgradeRequest) + client_frame(0x02, "ab") +
                            client_frame(0x89, "ping") + client_frame(0x00, "") +
                            client_frame(0x8a, "pong") + client_frame(0x80, large.substr(0, 126)) +
                            client_frame(0x82, large);
  for (const std::size_t piece : {1u, 3u, 7u, 1000u, 1'000'000u}) {
    WebSocketPeer peer;
    peer.websocket.read_until(UINT64_MAX);
    peer.send(input, piece);
    EXPECT_TRUE(peer.payload == "ab" + large.substr(0, 126) + large) << piece;
    EXPECT_THAT(peer.output, testing::EndsWith("\r\n\r\n\x8a\x04ping"));
    EXPECT_TRUE(peer.websocket.ends().websocket);
  }
}

TEST(WebSocket, ReadsExactlyTheAllowedPayloadOfAHugeFrame) {
  WebSocketPeer peer;
  open_websocket(peer, 3);
  peer.send("\x82\xff\x7f\0\0\0\0\0\0\0\0\0\0\0"s + "abcdefgh");
  EXPECT_EQ(peer.payload, "abc");
  peer.websocket.read_until(5);
  peer.send("");
  EXPECT_EQ(peer.payload, "abcde");
}

TEST(WebSocket, WritesTheShortestLength) {
  for (const auto& [size, header] : {std::pair(125u, "\x82\x7d"s),
                                     {126u, "\x82\x7e\0\x7e"s},
                                     {65535u, "\x82\x7e\xff\xff"s},
                                     {65536u, "\x82\x7f\0\0\0\0\0\x01\0\0"s}}) {
    WebSocketPeer peer;
    open_websocket(peer);
    EXPECT_EQ(peer.websocket.write(std::string(size, 'x')), size);
    EXPECT_TRUE(peer.output == header + std::string(size, 'x')) << size;
  }
}

TEST(WebSocketUpgrade, LetsOnlyAProtocolOfTextOmitTheSubprotocol) {
  const std::string request = upgrade_with("Sec-WebSocket-Protocol", "X-Other");
  const WebSocketOptions text{.subprotocols = {"v12.stomp"}, .is_text = true};
  const std::string response = answer_upgrade(request, text).response;
  EXPECT_THAT(response, StartsWith("HTTP/1.1 101 "));
  EXPECT_THAT(response, testing::EndsWith("xOo=\r\n\r\n"));
  EXPECT_THAT(answer_upgrade(kUpgradeRequest, text).refusal, HasSubstr("must offer v12.stomp"));
  EXPECT_THAT(answer_upgrade(request, {{"mqtt"}}).refusal, HasSubstr("must offer mqtt"));
}

TEST(WebSocket, AcceptsTextFramesForAProtocolOfText) {
  WebSocketPeer peer({.subprotocols = {"mqtt"}, .is_text = true});
  open_websocket(peer);
  peer.send(client_frame(0x01, "a") + client_frame(0x80, "b") + client_frame(0x82, "\xff"));
  EXPECT_EQ(peer.payload, "ab\xff");
  EXPECT_FALSE(peer.closed);
}

TEST(WebSocket, SendsEachFrameOfAProtocolOfTextAsOneMessage) {
  WebSocketPeer peer({.subprotocols = {"mqtt"}, .is_text = true});
  open_websocket(peer);
  peer.room = 0;
  EXPECT_EQ(peer.websocket.write("x\0\n\xff\0\n\n"s), 0u);
  peer.make_room(12);
  EXPECT_LT(peer.reported_written, 7u);
  peer.make_room(1);
  EXPECT_EQ(peer.reported_written, 7u);
  EXPECT_EQ(peer.output, "\x81\x03x\0\n\x82\x03\xff\0\n\x81\x01\n"s);
}

TEST(WebSocket, KeepsASharedBodyWithinItsMessage) {
  WebSocketPeer peer({.subprotocols = {"mqtt"}, .is_text = true});
  open_websocket(peer);
  OutputQueue output;
  for (const std::string& body : {"\0\n"s, "\xff\xff"s}) {
    output.add("x"s);
    output.add(SharedBytes::from(body));
    output.add("\0\n"s);
  }
  EXPECT_EQ(peer.websocket.write(std::move(output)), 10u);
  EXPECT_EQ(peer.output, "\x81\x05x\0\n\0\n\x82\x05x\xff\xff\0\n"s);
}

TEST(WebSocket, CountsOnlyWrittenPayload) {
  WebSocketPeer peer;
  open_websocket(peer);
  peer.room = 3;
  EXPECT_EQ(peer.websocket.write("xyz"s), 1u);
  EXPECT_EQ(peer.websocket.write("uv"s), 0u);
  EXPECT_EQ(peer.websocket.write("w"s), 0u);
  for (const std::size_t expected : {1u, 2u, 2u, 2u, 3u, 4u, 5u, 5u}) {
    peer.make_room(1);
    EXPECT_EQ(peer.reported_written, expected);
  }
  EXPECT_EQ(peer.output, "\x82\x03xyz\x82\x03uvw");
}

TEST(WebSocket, AnswersOnlyTheLatestPingOfAClientThatDoesNotRead) {
  WebSocketPeer peer;
  open_websocket(peer);
  peer.room = 0;
  for (int i = 0; i < 1000; ++i) peer.send(client_frame(0x89, "p" + std::to_string(i)));
  peer.make_room(1'000'000);
  EXPECT_EQ(peer.output, "\x8a\x02p0\x8a\x04p999");
  EXPECT_EQ(peer.reported_written, 0u);
}

TEST(WebSocket, SendsWaitingOutputBeforeItsCloseFrame) {
  WebSocketPeer peer;
  open_websocket(peer);
  peer.room = 0;
  peer.websocket.write("x"s);
  peer.websocket.write("y"s);
  peer.websocket.close(false);
  peer.websocket.write("z"s);
  EXPECT_EQ(peer.queued, "\x82\x01x\x82\x01y\x88\x02\x03\xe8");
  EXPECT_TRUE(peer.closed);
}

TEST(WebSocket, KeepsThePayloadBeforeTheClientsCloseFrame) {
  WebSocketPeer peer;
  open_websocket(peer);
  peer.send(client_frame(0x82, "bye") + client_frame(0x88, "\x03\xe9") + client_frame(0x82, "x"));
  EXPECT_EQ(peer.payload, "bye");
  EXPECT_EQ(peer.output, "\x88\x02\x03\xe8");
  EXPECT_EQ(peer.failure, "");
  EXPECT_TRUE(peer.closed);
}

TEST(WebSocket, ClosesAfterAnInvalidFrame) {
  for (const auto& [input, reason] :
       {std::pair("\x82\x01"s, "must mask"),
        {client_frame(0xc2, "x"), "reserved bit"},
        {client_frame(0x83, "x"), "unknown opcode"},
        {client_frame(0x8b, "x"), "unknown opcode"},
        {"\x82\xff\x80\0\0\0\0\0\0\0mask"s, "reserved bit"},
        {client_frame(0x09, "x"), "control frame"},
        {client_frame(0x89, std::string(126, 'x')), "control frame"},
        {client_frame(0x80, "x"), "out of order"},
        {client_frame(0x02, "") + client_frame(0x82, "x"), "out of order"},
        {client_frame(0x81, "x"), "send binary"}}) {
    WebSocketPeer peer;
    open_websocket(peer);
    peer.send(input);
    EXPECT_THAT(peer.failure, HasSubstr(reason));
    EXPECT_EQ(peer.output.substr(2), (input[0] == '\x81' ? "\x03\xeb" : "\x03\xea") + peer.failure);
    EXPECT_EQ(peer.payload, "");
    EXPECT_TRUE(peer.closed);
  }
}

}  // namespace
}  // namespace segue::tcp
