#pragma once

#include <functional>
#include <memory>
#include <string>
#include <string_view>
#include <utility>

#include "router/wire/big_endian.h"
#include "router/wire/buffered_socket.h"
#include "tests/fakes/output_bytes.h"
#include "tests/fuzz/fuzzed_router.h"

namespace segue::fuzz {

/// The bits of a step's `control` that run_connection() handles. The others are the protocol's.
enum StepControl : std::uint8_t {
  kUnread = 16,     // the client does not read the output while it waits
  kRaw = 32,        // the bytes are sent as they are
  kLongPause = 64,  // makes the wait long enough for requests to time out
  kWait = 128,      // lets the node reply and time pass afterwards
};

/// Checks and consumes the next frame that the router has written.
using CheckFrame = std::function<void(router::InputBuffer& output)>;
/// Completes the bytes of a step to a frame.
using MakeFrame = std::function<std::string(std::uint64_t control, std::string_view bytes)>;

class FrameCheckingSocket final : public tcp::Socket {
 public:
  explicit FrameCheckingSocket(CheckFrame check) : check_(std::move(check)) {}

  void read_until(std::uint64_t) override {}
  std::size_t write(tcp::OutputQueue queue) override {
    const std::string bytes = tcp::bytes_of(std::move(queue));
    unreported += bytes.size();
    router::InputBuffer output;
    output.add(bytes);
    while (!output.unread().empty()) check_(output);
    return 0;
  }
  std::size_t memory_bytes() const override { return unreported; }
  void close(bool) override {}
  void abort() override {}

  std::size_t unreported = 0;

 private:
  const CheckFrame check_;
};

/// Runs one connection, and checks that no state remains once the client has disconnected. `steps`
/// is a sequence of: u8 control, u8 size, bytes.
template <typename Protocol>
void run_connection(std::string_view steps, const MakeFrame& make_frame, CheckFrame check) {
  using Type = tcp::SocketEvent::Type;
  FuzzedRouter fuzzed;
  fuzzed.router.add_protocol<Protocol>("fuzzed");
  const auto socket = std::make_shared<FrameCheckingSocket>(std::move(check));
  const auto send = [&](tcp::SocketEvent event) { fuzzed.router.on_socket_event(event); };
  send({.type = Type::kOpened,
        .id = 1,
        .text = "127.0.0.1",
        .socket = socket,
        .protocol = "fuzzed"});
  for (router::Reader input(steps); !input.at_end();) {
    const std::uint64_t control = input.number(1);
    const std::string_view bytes = input.short_string();
    std::string data = (control & kRaw) != 0 ? std::string(bytes) : make_frame(control, bytes);
    if (!data.empty()) send({Type::kData, 1, std::move(data)});
    if ((control & kWait) == 0) continue;
    fuzzed.router.end_iteration();
    if ((control & kUnread) == 0)
      send({Type::kWritten, 1, {}, std::exchange(socket->unreported, 0)});
    fuzzed.advance(std::chrono::milliseconds((control & kLongPause) != 0 ? 20'000 : 100));
  }
  send({Type::kClosed, 1});
  fuzzed.advance({});
  fuzzed.finish();
  // The frames that had arrived still run, and each step of closing has its own timeout.
  for (int step = 0; step < 3 && fuzzed.router.socket_count() > 0; ++step)
    fuzzed.advance(std::chrono::minutes(1));
  SEGUE_CHECK(fuzzed.router.socket_count() == 0);
}

}  // namespace segue::fuzz
