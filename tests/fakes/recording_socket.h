#pragma once

#include <cstdint>
#include <string>

#include "common/tcp_server/socket.h"
#include "tests/fakes/output_bytes.h"

namespace segue::router {

/// A client's TCP socket that keeps what the router writes.
struct RecordingSocket final : tcp::Socket {
  void read_until(std::uint64_t offset) override { allowed = offset; }
  std::size_t write(tcp::OutputQueue queue) override {
    const std::string bytes = tcp::bytes_of(std::move(queue));
    output += bytes;
    return bytes.size();
  }
  void close(bool) override { closed = true; }
  void abort() override { closed = true; }

  std::uint64_t allowed = 0;
  std::string output;
  bool closed = false;
};

}  // namespace segue::router
