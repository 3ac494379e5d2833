#pragma once

// Only server.cc includes this file, because Asio compiles slowly.

#include <algorithm>
#include <boost/asio/steady_timer.hpp>
#include <list>
#include <memory>
#include <unordered_map>

#include "common/http/client_socket.h"
#include "common/http/stream.h"

namespace segue::http {

class SocketStream;

/// The state that the streams of one server share.
struct StreamTable {
  std::uint64_t last_id = 0;
  std::unordered_map<std::uint64_t, std::shared_ptr<SocketStream>> open;
  /// Streams read into this buffer, so that an idle one needs none of its own.
  std::string scratch;
};

/// The socket behind a Stream. Used only on the server's thread.
class SocketStream : public std::enable_shared_from_this<SocketStream> {
 public:
  /// `table` and `handler` must outlive the stream's pending operations.
  SocketStream(ClientSocket::Accepted accepted, std::uint64_t id, StreamTable& table,
               const StreamHandler& handler)
      : socket_(std::move(accepted)),
        timer_(socket_.executor()),
        id_(id),
        table_(table),
        handler_(handler) {}

  ClientSocket& socket() { return socket_; }

  /// Lets reads and writes begin. Call it after the PROXY header and the TLS handshake.
  void start() {
    started_ = true;
    read();
    write_next();
  }

  void read_until(std::uint64_t offset) {
    allowed_ = offset;
    read();
  }

  void write(std::string bytes) {
    if (closing_ || bytes.empty()) return;
    // The first element may be in use by a write.
    if (output_.size() > 1 && output_.back().size() + bytes.size() <= kChunkBytes) {
      output_.back() += bytes;
    } else {
      output_.push_back(std::move(bytes));
    }
    if (output_.size() == 1) write_next();
  }

  // Closing a socket with unread input resets the connection, which can discard the last output.
  // So the input is discarded until the client closes.
  void close(bool end_output) {
    if (std::exchange(closing_, true)) return;
    ends_output_ = end_output;
    if (output_.empty()) write_next();
    timer_.expires_after(kLinger);
    timer_.async_wait([self = shared_from_this()](boost::system::error_code) { self->abort(); });
    read_until(UINT64_MAX);
  }

  void abort() { fail({}); }

  /// Closes the connection at once, and reports `reason` with kClosed.
  void fail(const std::string& reason) {
    if (!socket_.is_open()) return;
    closing_ = true;
    socket_.close();
    timer_.cancel();
    handler_({StreamEvent::Type::kClosed, id_, reason});
    table_.open.erase(id_);
  }

 private:
  static constexpr std::size_t kChunkBytes = 256 << 10;
  static constexpr std::chrono::seconds kLinger{2};

  void read() {
    if (!started_ || reading_ || received_ >= allowed_) return;
    reading_ = true;
    socket_.await_input([self = shared_from_this()] { self->on_readable(); });
  }

  void on_readable() {
    reading_ = false;
    table_.scratch.resize(kChunkBytes);
    const std::optional<std::size_t> bytes = socket_.read(
        {table_.scratch.data(), std::min<std::uint64_t>(kChunkBytes, allowed_ - received_)});
    if (!bytes) {
      // A client that has sent close_notify may wait for ours (RFC 8446, section 6.1).
      if (output_.empty()) socket_.end_output();
      return abort();
    }
    received_ += *bytes;
    if (*bytes > 0 && !closing_) {
      handler_({StreamEvent::Type::kData, id_, table_.scratch.substr(0, *bytes)});
    }
    read();
  }

  void write_next() {
    if (!started_) return;
    if (output_.empty()) return ends_output_ ? socket_.end_output() : void();
    socket_.write(std::string_view(output_.front()).substr(sent_, kChunkBytes),
                  [self = shared_from_this()](std::size_t bytes) { self->on_written(bytes); });
  }

  void on_written(std::size_t bytes) {
    if (bytes == 0) return abort();
    handler_({StreamEvent::Type::kWritten, id_, {}, bytes});
    sent_ += bytes;
    if (sent_ == output_.front().size()) {
      output_.pop_front();
      sent_ = 0;
    }
    write_next();
  }

  ClientSocket socket_;
  boost::asio::steady_timer timer_;
  const std::uint64_t id_;
  StreamTable& table_;
  const StreamHandler& handler_;
  std::uint64_t allowed_ = 0;
  std::uint64_t received_ = 0;
  bool started_ = false;
  bool reading_ = false;
  bool closing_ = false;
  bool ends_output_ = false;  // once the queued bytes are written
  std::list<std::string> output_;
  std::size_t sent_ = 0;  // of output_.front()
};

}  // namespace segue::http
