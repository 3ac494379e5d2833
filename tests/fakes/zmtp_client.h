#pragma once

#include <fcntl.h>
#include <netinet/in.h>
#include <poll.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include <cerrno>
#include <chrono>
#include <cstdint>
#include <cstring>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "segue/v1/client.pb.h"

namespace segue {

/// A raw ZeroMQ client (ZMTP 3.0, NULL mechanism).
///
/// Tests use it to send truncated or malformed frames, or to stop reading. It reads only during
/// blocking calls, all of which have a deadline. Not thread-safe.
class ZmtpClient {
 public:
  using Milliseconds = std::chrono::milliseconds;
  static constexpr Milliseconds kDefaultTimeout{20'000};

  /// Connects to `endpoint` (IPC, or TCP on 127.0.0.1) without sending anything; check connected()
  /// afterwards. `receive_buffer` sets SO_RCVBUF unless it is 0.
  explicit ZmtpClient(const std::string& endpoint, std::uint64_t epoch = 77, int receive_buffer = 0)
      : epoch_(epoch) {
    const bool tcp = endpoint.starts_with("tcp://");
    fd_ = ::socket(tcp ? AF_INET : AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);
    if (receive_buffer > 0) {
      setsockopt(fd_, SOL_SOCKET, SO_RCVBUF, &receive_buffer, sizeof receive_buffer);
    }
    if (!(tcp ? connect_tcp(endpoint) : connect_ipc(endpoint))) disconnect();
  }
  ~ZmtpClient() { disconnect(); }
  ZmtpClient(const ZmtpClient&) = delete;
  ZmtpClient& operator=(const ZmtpClient&) = delete;

  bool connected() const { return fd_ >= 0; }
  std::uint64_t epoch() const { return epoch_; }
  /// Closes the socket without sending a Close frame.
  void disconnect() {
    if (fd_ >= 0) ::close(fd_);
    fd_ = -1;
  }

  // ---- bytes

  /// Sends raw bytes. Returns false on error or timeout.
  bool send_bytes(std::string_view bytes, Milliseconds timeout = kDefaultTimeout) {
    const auto deadline = std::chrono::steady_clock::now() + timeout;
    while (!bytes.empty()) {
      const ssize_t sent =
          fd_ < 0 ? -1 : ::send(fd_, bytes.data(), bytes.size(), MSG_NOSIGNAL | MSG_DONTWAIT);
      if (sent > 0) {
        bytes.remove_prefix(static_cast<std::size_t>(sent));
      } else if (sent == 0 || (errno != EAGAIN && errno != EINTR) || fd_ < 0 ||
                 !wait_for(POLLOUT, deadline)) {
        return false;
      }
    }
    return true;
  }
  /// Exchanges the ZMTP greeting and READY command with the peer. Sends READY last, which is
  /// how an attacker keeps a `routing_id` of its own choice.
  bool greet(const std::string& routing_id = {}) {
    std::string greeting("\xff\0\0\0\0\0\0\0\0\x7f\x03\0NULL", 16);
    greeting.resize(64, '\0');
    std::string ready("\x05READY\x0bSocket-Type", 18);
    ready += std::string("\0\0\0\x06", 4) + "DEALER";
    if (!routing_id.empty()) {
      ready += std::string("\x08Identity\0\0\0", 12) + size_byte(routing_id) + routing_id;
    }
    return send_bytes(greeting) && read_exactly(64, deadline()) && read_frame(deadline()) &&
           send_bytes("\x04" + size_byte(ready) + ready);
  }
  /// Encodes a ZMTP frame. `more` means that the message has another frame.
  static std::string frame(std::string_view body, bool more) {
    std::string out;
    if (body.size() < 256) {
      out += more ? '\x01' : '\x00';
      out += size_byte(body);
    } else {
      out += more ? '\x03' : '\x02';
      out += size_field(body.size());
    }
    return out.append(body);
  }
  /// Encodes the 8-byte size field of a long frame.
  static std::string size_field(std::uint64_t size) {
    std::string out;
    for (int shift = 56; shift >= 0; shift -= 8) out += static_cast<char>(size >> shift);
    return out;
  }
  bool send_message(const std::vector<std::string>& frames) {
    std::string out;
    for (std::size_t i = 0; i < frames.size(); ++i) out += frame(frames[i], i + 1 < frames.size());
    return send_bytes(out);
  }

  // ---- Segue's frames

  /// Returns `frame` with this link's epoch and next sequence number.
  v1::ClientFrame numbered(v1::ClientFrame frame) {
    frame.mutable_link()->set_epoch(epoch_);
    frame.mutable_link()->set_sequence(++sequence_);
    return frame;
  }
  bool send(const v1::ClientFrame& frame) {
    return send_message({numbered(frame).SerializeAsString()});
  }
  bool send(const v1::ClientFrame& frame, const std::string& bodies) {
    return send_message({numbered(frame).SerializeAsString(), bodies});
  }
  bool send_hello(std::uint32_t heartbeat_ms = 0) {
    v1::ClientFrame frame;
    frame.mutable_hello()->set_protocol_version(1);
    frame.mutable_hello()->set_client_name("zmtp");
    frame.mutable_hello()->set_heartbeat_ms(heartbeat_ms);
    return send(frame);
  }
  /// Completes the ZMTP handshake, sends Hello and waits for HelloOk.
  bool open(std::uint32_t heartbeat_ms = 0) {
    return greet() && send_hello(heartbeat_ms) && next().has_hello_ok();
  }
  /// Publishes a batch of `count` identical messages to `queue`.
  bool publish(const std::string& queue, std::uint64_t first_seq, std::uint32_t count,
               const std::string& body) {
    v1::ClientFrame frame;
    frame.mutable_publish()->set_first_seq(first_seq);
    v1::MessageBatch& batch = *frame.mutable_publish()->mutable_batch();
    batch.add_headers()->set_routing_key(queue);
    std::string bodies;
    for (std::uint32_t i = 0; i < count; ++i) {
      batch.add_sizes(static_cast<std::uint32_t>(body.size()));
      bodies += body;
    }
    return send(frame, bodies);
  }
  bool request(std::uint64_t id, v1::Request request) {
    v1::ClientFrame frame;
    *frame.mutable_request() = std::move(request);
    frame.mutable_request()->set_request_id(id);
    return send(frame);
  }

  /// Returns the next frame, skipping heartbeats. Returns an empty frame on timeout or disconnect;
  /// ended() distinguishes the two.
  v1::RouterFrame next(Milliseconds timeout = kDefaultTimeout) {
    const auto until = std::chrono::steady_clock::now() + timeout;
    for (;;) {
      v1::RouterFrame frame;
      const auto message = read_message(until);
      if (!message || !frame.ParseFromString(message->front())) return {};
      if (!frame.has_heartbeat()) return frame;
    }
  }
  /// Skips to the next Close frame and returns its code, or 0 if none arrives.
  std::uint32_t next_close(Milliseconds timeout = kDefaultTimeout) {
    const auto until = std::chrono::steady_clock::now() + timeout;
    for (;;) {
      v1::RouterFrame frame;
      const auto message = read_message(until);
      if (!message) return 0;
      if (frame.ParseFromString(message->front()) && frame.has_close()) {
        last_text_ = frame.close().text();
        return frame.close().code();
      }
    }
  }
  /// Returns the text of the last Close frame.
  const std::string& last_text() const { return last_text_; }
  /// Discards input until the peer disconnects. Returns false on timeout.
  bool wait_ended(Milliseconds timeout = kDefaultTimeout) {
    const auto until = std::chrono::steady_clock::now() + timeout;
    while (!ended_ && read_exactly(1, until)) {
    }
    return ended_;
  }
  bool ended() const { return ended_; }

 private:
  using TimePoint = std::chrono::steady_clock::time_point;

  static std::string size_byte(std::string_view body) {
    return std::string(1, static_cast<char>(body.size()));
  }
  static TimePoint deadline() { return std::chrono::steady_clock::now() + kDefaultTimeout; }

  bool connect_tcp(const std::string& endpoint) {
    sockaddr_in address{};
    address.sin_family = AF_INET;
    address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
    const int port = std::stoi(endpoint.substr(endpoint.rfind(':') + 1));
    address.sin_port = htons(static_cast<std::uint16_t>(port));
    return ::connect(fd_, reinterpret_cast<sockaddr*>(&address), sizeof address) == 0;
  }
  bool connect_ipc(const std::string& endpoint) {
    const std::string path = endpoint.substr(std::string_view("ipc://").size());
    sockaddr_un address{};
    address.sun_family = AF_UNIX;
    if (path.size() >= sizeof address.sun_path) return false;
    std::memcpy(address.sun_path, path.data(), path.size());
    return ::connect(fd_, reinterpret_cast<sockaddr*>(&address), sizeof address) == 0;
  }
  bool wait_for(short events, TimePoint until) {
    const auto left = std::chrono::ceil<Milliseconds>(until - std::chrono::steady_clock::now());
    pollfd one{fd_, events, 0};
    return left.count() > 0 && poll(&one, 1, static_cast<int>(left.count())) > 0;
  }
  std::optional<std::string> read_exactly(std::size_t size, TimePoint until) {
    while (buffer_.size() < size) {
      char bytes[65536];
      const ssize_t count = fd_ < 0 ? 0 : recv(fd_, bytes, sizeof bytes, MSG_DONTWAIT);
      if (count > 0) {
        buffer_.append(bytes, static_cast<std::size_t>(count));
      } else if (count == 0 || (errno != EAGAIN && errno != EINTR)) {
        ended_ = true;
        return std::nullopt;
      } else if (!wait_for(POLLIN, until)) {
        return std::nullopt;
      }
    }
    std::string taken = buffer_.substr(0, size);
    buffer_.erase(0, size);
    return taken;
  }
  struct Frame {
    bool more = false;
    bool command = false;
    std::string body;
  };
  std::optional<Frame> read_frame(TimePoint until) {
    const auto flags = read_exactly(1, until);
    if (!flags) return std::nullopt;
    const bool is_long = ((*flags)[0] & 2) != 0;
    const auto size_bytes = read_exactly(is_long ? 8 : 1, until);
    if (!size_bytes) return std::nullopt;
    std::uint64_t size = 0;
    for (const char byte : *size_bytes) size = size << 8 | static_cast<unsigned char>(byte);
    auto body = read_exactly(size, until);
    if (!body) return std::nullopt;
    return Frame{((*flags)[0] & 1) != 0, ((*flags)[0] & 4) != 0, *std::move(body)};
  }
  std::optional<std::vector<std::string>> read_message(TimePoint until) {
    std::vector<std::string> frames;
    for (;;) {
      auto one = read_frame(until);
      if (!one) return std::nullopt;
      if (one->command) continue;
      frames.push_back(std::move(one->body));
      if (!one->more) return frames;
    }
  }

  int fd_ = -1;
  const std::uint64_t epoch_;
  std::uint64_t sequence_ = 0;
  std::string buffer_;
  std::string last_text_;
  bool ended_ = false;
};

}  // namespace segue
