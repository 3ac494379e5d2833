#pragma once

#include <algorithm>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "router/wire/session_link.h"
#include "router/wire/upload_gate.h"
#include "router/wire/wire_protocol.h"

namespace segue::router {

/// The most output that may stay queued after the session has ended. No budget covers it.
inline constexpr std::uint64_t kMaxOutputAfterSession = 256 << 10;

/// The bytes that a client has sent. Views stay valid until the next add() or compact().
class InputBuffer {
 public:
  void add(std::string_view bytes);
  std::string_view unread() const { return content().substr(position_); }
  /// Returns the next `count` bytes, or nullopt if fewer have arrived. The socket is then read
  /// until they have, so the caller must limit `count`.
  std::optional<std::string_view> peek(std::size_t count) {
    awaited_bytes_ = count;
    if (unread().size() >= count) return unread().substr(0, count);
    is_open_ended_ = false;
    return std::nullopt;
  }
  /// Records that the message for which peek() has just failed may be longer than that `count`.
  void set_open_ended() { is_open_ended_ = true; }
  /// Returns `part` of the input as a body. A large one can then be kept without a copy.
  BodyView body(std::string_view part) {
    if (part.size() >= kMinSharedBytes && shared_.empty())
      shared_ = SharedBytes::from(std::exchange(buffer_, {}));
    return {shared_, part};
  }
  /// Requires that `count` bytes are unread.
  void consume(std::size_t count) {
    position_ += count;
    awaited_bytes_ = 0;
  }
  /// Frees the input that has been consumed.
  void compact() {
    if (position_ > 0) copy_unread();
  }

  /// These count the bytes since the connection began.
  std::uint64_t received() const { return received_; }
  std::uint64_t consumed() const { return received_ - unread().size(); }
  /// Returns the count of the last peek(), or 0 after consume().
  std::size_t awaited_bytes() const { return awaited_bytes_; }
  /// Returns true if those bytes have not all arrived.
  bool lacks_bytes() const { return awaited_bytes_ > unread().size(); }
  bool is_open_ended() const { return is_open_ended_; }
  std::size_t memory_bytes() const { return buffer_.empty() ? shared_.size() : buffer_.capacity(); }

 private:
  std::string_view content() const { return shared_.empty() ? buffer_ : shared_.view(); }
  /// Moves the unread input to a new `buffer_`.
  void copy_unread();

  std::string buffer_;
  SharedBytes shared_;  // replaces buffer_ after body(), until the input changes
  std::size_t position_ = 0;
  std::uint64_t received_ = 0;
  std::size_t awaited_bytes_ = 0;
  bool is_open_ended_ = false;
};

/// The bytes for a client. A protocol's encoder derives from it, and appends to `buffer_` unless it
/// is muted.
class OutputBuffer {
 public:
  /// Discards all further output.
  void mute() { muted_ = true; }
  bool muted() const { return muted_; }
  /// While `paused` is true, BufferedSocket::flush() passes no output to the socket.
  void set_paused(bool paused) { is_paused_ = paused; }
  /// Prepares for `bytes` more of output.
  void reserve(std::size_t bytes) { buffer_.reserve(buffer_.size() + bytes); }
  /// Returns the number of bytes appended since the connection began.
  std::uint64_t offset() const { return taken_ + earlier_.size() + buffer_.size(); }
  /// Returns how many of them have not been written to the socket.
  std::uint64_t unwritten_bytes() const { return offset() - written_; }

 protected:
  /// Appends a body or a part of one. A large body that the session's account counts is not copied,
  /// and `buffer_` then starts again after it.
  void append_body(BodyView body) {
    // A shorter part, as in AMQP 1.0's smallest frames, takes less memory as a copy.
    constexpr std::size_t kMinPartBytes = 1024;
    const SharedBytes* const source = body.source();
    if (source != nullptr && source->is_charged() && body.size() >= kMinPartBytes) {
      earlier_.add(std::exchange(buffer_, {}));
      earlier_.add(source->slice(body.view()));
    } else {
      buffer_ += body.view();
    }
  }
  /// Drops the output that has not been passed to the socket yet.
  void discard_unflushed() {
    earlier_ = {};
    buffer_.clear();
  }

  std::string buffer_;

 private:
  friend class BufferedSocket;

  tcp::OutputQueue earlier_;  // precedes buffer_
  std::uint64_t taken_ = 0;   // passed to the socket, which queues what it cannot write
  std::uint64_t written_ = 0;
  bool muted_ = false;
  bool is_paused_ = false;
};

/// A connection's use of its socket: buffering, flow control in both directions, and what the
/// PROXY header and the TLS handshake have revealed about the client. Not thread-safe.
class BufferedSocket {
 public:
  /// How far the socket is read ahead of the input that has been consumed.
  static constexpr std::uint32_t kMinReadAhead = 16 << 10;
  static constexpr std::uint32_t kMaxReadAhead = 512 << 10;

  /// `opened` is the socket's first event. The other references must outlive this object. The
  /// socket is read `min_read_ahead` bytes ahead even if the publish window is smaller.
  BufferedSocket(const tcp::SocketEvent& opened, const WireServices& services, OutputBuffer& output,
                 SessionLink& link, std::uint32_t min_read_ahead = kMinReadAhead);

  void on_event(tcp::SocketEvent& event);
  /// Returns events that bring another BufferedSocket into this one's state, starting with kOpened.
  /// Requires that no input has been consumed, and that there was no output.
  std::vector<tcp::SocketEvent> replay(std::uint64_t id) const;

  InputBuffer& input() { return input_; }
  const InputBuffer& input() const { return input_; }
  UploadGate& uploads() { return uploads_; }
  /// Frees the consumed input, and lets the socket be read further ahead: as far as the publish
  /// window of `session` and uploads() allow. `session` is null before the login has ended. Call at
  /// the end of each poll().
  void allow_input(const Session* session);
  /// Stops reading the socket, apart from the minimum read-ahead, and releases the upload memory of
  /// an unfinished message. Call it instead of allow_input().
  void hold_input();
  /// Returns true if the socket is not read, because too much input is unconsumed or unfinished.
  bool input_paused() const { return input_.received() >= allowed_; }
  /// Returns the memory of the input and the output, except for Session::shared_bytes().
  std::uint64_t memory_bytes() const {
    return input_.memory_bytes() + output_.earlier_.memory_bytes() + output_.buffer_.size() +
           socket_->memory_bytes();
  }

  /// Writes a complete frame ahead of the output that has not been flushed, even while it is
  /// paused.
  void write_ahead(std::string frame);
  /// Passes the output to the socket. Returns the number of bytes that were written at once.
  std::size_t flush();
  /// Unlike the written bytes, this grows in small steps for a slow reader. Costs a system call.
  ReadPosition read_position() const;
  /// Reports the deliveries that have been written to the session, which then sends more.
  void report_written() { link_.on_written(output_.written_); }
  /// Returns true if the client must read its replies before it gets more. Deliveries do not count,
  /// because a client that blocks in a write would never read them.
  bool replies_backed_up() const {
    constexpr std::uint64_t kMaxUnwrittenReplies = 4 << 20;
    return output_.unwritten_bytes() >= kMaxUnwrittenReplies + link_.unwritten_delivery_bytes();
  }

  /// Flushes the output, and discards all further input and output. See tcp::Socket::close().
  void close(bool end_output);
  /// Closes the socket at once.
  void abort() { socket_->abort(); }
  /// Returns true once the socket is gone. Input may remain.
  bool disconnected() const { return disconnected_; }
  /// See tcp::Socket::peer_has_closed().
  bool peer_has_closed() const { return socket_->peer_has_closed(); }
  /// See tcp::Socket::input_age().
  Duration input_age() const { return socket_->input_age(); }
  TimePoint last_output_at() const { return last_output_at_; }

  /// Returns the client's IP address, which a proxy may have reported.
  const std::string& address() const { return address_; }
  SocketEnds ends() const;
  bool is_foreign_page() const { return socket_->is_foreign_page(); }
  /// Returns the common name in the client's verified certificate, or an empty string.
  const std::string& certificate_name() const { return certificate_name_; }
  /// Returns ACCESS_REFUSED if the client's certificate has expired or lost its authority since the
  /// TLS handshake. Call once, at the end of the login.
  Status verify_certificate() { return verify_ ? std::exchange(verify_, {})() : Status(); }

 private:
  /// Returns how far to read ahead. `is_uploading` is true while uploads() limits the input.
  std::uint64_t read_ahead(const Session* session, bool is_uploading);
  std::size_t write(tcp::OutputQueue bytes);

  const std::shared_ptr<tcp::Socket> socket_;
  const WireServices& services_;
  OutputBuffer& output_;
  SessionLink& link_;
  const std::uint32_t min_read_ahead_;
  InputBuffer input_;
  UploadGate uploads_;
  std::uint64_t allowed_ = 0;  // the socket may read this many bytes in total
  std::uint64_t earned_read_ahead_ = 0;
  std::uint64_t seen_ = 0;  // the input that had been received at the last read_ahead()
  bool was_uploading_ = false;
  bool closed_ = false;
  bool disconnected_ = false;
  TimePoint last_output_at_;
  std::uint64_t burst_start_ = 0;  // the offset of the first output after the last long pause
  std::string address_;
  std::uint16_t proxied_port_ = 0;  // the client's port according to a proxy
  std::string certificate_name_;
  std::function<Status()> verify_;
};

}  // namespace segue::router
