#pragma once

// Only server.cc includes this file, because Asio compiles slowly.

#include <algorithm>
#include <array>
#include <boost/asio/ip/tcp.hpp>
#include <boost/asio/post.hpp>
#include <boost/asio/ssl.hpp>
#include <boost/asio/steady_timer.hpp>
#include <boost/asio/write.hpp>
#include <list>
#include <memory>
#include <unordered_map>

#include "http/stream.h"

namespace segue::http {

class SocketStream;

/// The state that the streams of one server share.
struct StreamTable {
  std::uint64_t last_id = 0;
  std::unordered_map<std::uint64_t, std::shared_ptr<SocketStream>> open;
  /// Plain streams read into this buffer, so that an idle one needs none of its own.
  std::string scratch;
};

/// The socket behind a Stream. Used only on the server's thread.
class SocketStream : public std::enable_shared_from_this<SocketStream> {
 public:
  using Socket = boost::asio::ip::tcp::socket;

  /// `table` and `handler` must outlive the stream's pending operations.
  SocketStream(Socket socket, std::uint64_t id, StreamTable& table, const StreamHandler& handler)
      : socket_(std::move(socket)),
        timer_(socket_.get_executor()),
        id_(id),
        table_(table),
        handler_(handler) {
    Error ignored;
    socket_.set_option(boost::asio::ip::tcp::no_delay(true), ignored);
    socket_.set_option(Socket::keep_alive(true), ignored);
    socket_.non_blocking(true, ignored);
  }

  /// Starts the TLS handshake. `verify_mode` is a combination of OpenSSL's SSL_VERIFY flags.
  void secure(std::shared_ptr<boost::asio::ssl::context> context, int verify_mode) {
    tls_ = std::make_unique<Tls>(socket_, std::move(context));
    tls_->stream.set_verify_mode(verify_mode);
    reading_ = true;
    tls_->stream.async_handshake(
        boost::asio::ssl::stream_base::server,
        [self = shared_from_this()](Error error) { self->on_handshake(error); });
  }

  void read_until(std::uint64_t offset) {
    allowed_ = offset;
    read();
  }

  void write(std::string bytes) {
    if (closing_) return;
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
    timer_.async_wait([self = shared_from_this()](Error) { self->abort(); });
    read_until(UINT64_MAX);
  }

  void abort() {
    if (!socket_.is_open()) return;
    closing_ = true;
    Error ignored;
    socket_.close(ignored);
    timer_.cancel();
    report_input();
    handler_({StreamEvent::Type::kClosed, id_, failure_});
    table_.open.erase(id_);
  }

 private:
  using Error = boost::system::error_code;
  using Completion = std::function<void(Error, std::size_t)>;

  static constexpr std::size_t kChunkBytes = 256 << 10;
  static constexpr std::chrono::seconds kLinger{2};

  struct Tls {
    Tls(Socket& socket, std::shared_ptr<boost::asio::ssl::context> used)
        : context(std::move(used)), stream(socket, *context) {}

    std::shared_ptr<boost::asio::ssl::context> context;
    boost::asio::ssl::stream<Socket&> stream;
    std::array<char, 16 << 10> input;  // the largest TLS record
  };

  /// Returns a completion handler that continues with `step`, or ends the stream on an error.
  Completion then(void (SocketStream::*step)(std::size_t)) {
    return [self = shared_from_this(), step](Error error, std::size_t bytes) {
      if (!self->socket_.is_open()) return;
      error ? self->on_error(error) : (self.get()->*step)(bytes);
    };
  }

  void on_error(Error error) {
    if (tls_ == nullptr || error != boost::asio::error::eof || !output_.empty()) return abort();
    // The client has sent close_notify, and may wait for ours (RFC 8446, section 6.1).
    close(/*end_output=*/false);
    tls_->stream.async_shutdown([self = shared_from_this()](Error) { self->abort(); });
  }

  void on_handshake(Error error) {
    // A health check connects and closes without a handshake, which is not worth reporting.
    if (error.category() == boost::asio::error::get_ssl_category()) failure_ = error.message();
    if (error || !socket_.is_open()) return abort();
    handler_({StreamEvent::Type::kSecured, id_, common_name()});
    reading_ = false;
    read();
  }

  std::string common_name() const {
    X509* const certificate = SSL_get0_peer_certificate(tls_->stream.native_handle());
    if (certificate == nullptr) return {};
    const X509_NAME* const subject = X509_get_subject_name(certificate);
    const int index = X509_NAME_get_index_by_NID(subject, NID_commonName, -1);
    if (index < 0) return {};
    unsigned char* text = nullptr;
    const int size =
        ASN1_STRING_to_UTF8(&text, X509_NAME_ENTRY_get_data(X509_NAME_get_entry(subject, index)));
    if (size < 0) return {};
    std::string name(reinterpret_cast<char*>(text), static_cast<std::size_t>(size));
    OPENSSL_free(text);
    return name;
  }

  void read() {
    if (reading_ || received_ >= allowed_) return;
    reading_ = true;
    if (tls_ != nullptr) {
      return tls_->stream.async_read_some(boost::asio::buffer(tls_->input, allowed_ - received_),
                                          then(&SocketStream::on_decrypted));
    }
    socket_.async_wait(Socket::wait_read,
                       std::bind(then(&SocketStream::on_readable), std::placeholders::_1, 0));
  }

  // A client may send each small frame as its own TLS record. Records that have already arrived
  // complete before the task posted here, so they are reported together.
  void on_decrypted(std::size_t bytes) {
    on_input({tls_->input.data(), bytes});
    boost::asio::post(socket_.get_executor(), [self = shared_from_this(), offset = received_] {
      if (self->received_ == offset || self->input_.size() >= kChunkBytes / 4) self->report_input();
    });
  }

  void on_readable(std::size_t) {
    table_.scratch.resize(kChunkBytes);
    Error error;
    const std::size_t bytes =
        socket_.read_some(boost::asio::buffer(table_.scratch, allowed_ - received_), error);
    if (error && error != boost::asio::error::would_block) return abort();
    on_input({table_.scratch.data(), bytes});
    report_input();
  }

  void on_input(std::string_view bytes) {
    received_ += bytes.size();
    if (!closing_) input_ += bytes;
    reading_ = false;
    read();
  }

  void report_input() {
    if (!input_.empty()) handler_({StreamEvent::Type::kData, id_, std::exchange(input_, {})});
  }

  void write_next() {
    if (output_.empty()) {
      Error ignored;
      if (ends_output_) socket_.shutdown(Socket::shutdown_send, ignored);
      return;
    }
    const auto chunk =
        boost::asio::buffer(boost::asio::buffer(output_.front()) + sent_, kChunkBytes);
    tls_ != nullptr ? boost::asio::async_write(tls_->stream, chunk, then(&SocketStream::on_written))
                    : socket_.async_write_some(chunk, then(&SocketStream::on_written));
  }

  void on_written(std::size_t bytes) {
    handler_({StreamEvent::Type::kWritten, id_, {}, bytes});
    sent_ += bytes;
    if (sent_ == output_.front().size()) {
      output_.pop_front();
      sent_ = 0;
    }
    write_next();
  }

  Socket socket_;
  std::unique_ptr<Tls> tls_;
  boost::asio::steady_timer timer_;
  const std::uint64_t id_;
  StreamTable& table_;
  const StreamHandler& handler_;
  std::uint64_t allowed_ = 0;
  std::uint64_t received_ = 0;
  std::string input_;  // not reported yet
  bool reading_ = false;
  bool closing_ = false;
  bool ends_output_ = false;  // once the queued bytes are written
  std::string failure_;
  std::list<std::string> output_;
  std::size_t sent_ = 0;  // of output_.front()
};

}  // namespace segue::http
