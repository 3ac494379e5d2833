#pragma once

// Include this file only in common/tcp_server and common/http_server, because Asio compiles slowly.

#include <array>
#include <boost/asio/ip/tcp.hpp>
#include <boost/asio/post.hpp>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <utility>

#include "common/tcp_server/proxy.h"
#include "common/tcp_server/socket_io.h"

namespace segue::tcp {

/// An accepted connection. Used only on the server's thread.
///
/// Each callback must keep this object alive. After close(), callbacks are dropped without a call.
class ClientSocket {
 public:
  using AsioSocket = boost::asio::ip::tcp::socket;
  using Next = SocketIo::Next;

  struct Accepted {
    AsioSocket socket;
    /// Comes from accept(), because a socket forgets its peer once that has reset the connection.
    AsioSocket::endpoint_type peer;
  };

  explicit ClientSocket(Accepted accepted)
      : socket_(std::move(accepted.socket)),
        io_(std::make_unique<SocketIo>(socket_.native_handle())) {
    boost::system::error_code ignored;
    socket_.set_option(boost::asio::ip::tcp::no_delay(true), ignored);
    socket_.set_option(AsioSocket::keep_alive(true), ignored);
    const std::string peer = accepted.peer.address().to_string();
    address_ = IpAddress::parse(peer.substr(0, peer.find('%'))).value_or(IpAddress());
  }

  /// Returns the address in the PROXY header, or else that of the peer.
  const IpAddress& address() const { return address_; }
  /// Returns the client's port in the PROXY header, or 0.
  std::uint16_t client_port() const { return client_port_; }
  /// Returns true if a PROXY header has declared that address() is not the source of the input.
  bool is_anonymous() const { return anonymous_; }
  const SSL* tls() const { return io_->tls(); }
  bool is_open() const { return open_; }
  AsioSocket::executor_type executor() { return socket_.get_executor(); }

  /// Consumes the PROXY header, if the connection starts with one. Passes the problem with a
  /// malformed header to `done`. Requires that the peer is trusted, and that nothing has been read.
  void read_proxy_header(std::function<void(const Status&)> done, std::string input = {}) {
    when(Next::kReadable, [this, report = std::move(done), seen = std::move(input)]() mutable {
      std::array<char, ProxyHeader::kMaxBytes> space;
      const auto [bytes, next] = io_->read({space.data(), space.size() - seen.size()});
      // The owner's first read notices the end too.
      if (next == Next::kEnded) return report({});
      const Result<std::optional<ProxyHeader>> parsed =
          parse_proxy_header(seen.append(space.data(), bytes));
      if (!parsed) return report(parsed.status());
      if (!*parsed) return read_proxy_header(std::move(report), std::move(seen));
      const ProxyHeader& header = **parsed;
      address_ = header.client.value_or(address_);
      client_port_ = header.client_port;
      anonymous_ = header.bytes > 0 && !header.client;
      if (seen.size() > header.bytes) before_read_ = Next::kNothing;
      io_->put_back(seen.substr(header.bytes));
      report({});
    });
  }

  /// Calls `ready` once read() may have input, or has reached the end.
  void await_input(std::function<void()> ready) { when(before_read_, std::move(ready)); }
  /// Returns the number of bytes, which can be 0, or nullopt at the end of the input.
  std::optional<std::size_t> read(std::span<char> space) {
    if (before_read_ == Next::kEnded) return std::nullopt;
    const SocketIo::Progress done = io_->read(space);
    before_read_ = done.next;
    return done.bytes;
  }

  /// Writes at least one of `bytes`, which must stay valid, and passes their number to `done`.
  /// Passes 0 if the connection has failed.
  void write(std::string_view bytes, std::function<void(std::size_t)> done) {
    const SocketIo::Progress sent = io_->write(bytes);
    if (sent.bytes > 0 || sent.next == Next::kEnded) {
      return when(Next::kNothing, std::bind_front(std::move(done), sent.bytes));
    }
    when(sent.next, std::bind_front(&ClientSocket::write, this, bytes, std::move(done)));
  }
  void end_output() { io_->end_output(); }

  /// Gives the connection away, and leaves this object closed. Requires that nothing is pending.
  std::shared_ptr<OpenSocket> release() {
    open_ = false;
    return std::make_shared<OpenSocket>(socket_.release(), std::move(io_));
  }
  void close() {
    open_ = false;
    boost::system::error_code ignored;
    if (!is_on_handshake_thread_) socket_.close(ignored);
  }

 private:
  friend class HandshakeQueue;

  void when(Next next, std::function<void()> step) {
    auto run = [this, then = std::move(step)](boost::system::error_code = {}) {
      if (open_) then();
    };
    if (next == Next::kNothing || next == Next::kEnded) {
      return boost::asio::post(socket_.get_executor(), std::move(run));
    }
    socket_.async_wait(next == Next::kReadable ? AsioSocket::wait_read : AsioSocket::wait_write,
                       std::move(run));
  }

  AsioSocket socket_;
  std::unique_ptr<SocketIo> io_;
  IpAddress address_;
  std::uint16_t client_port_ = 0;
  Next before_read_ = Next::kReadable;
  bool anonymous_ = false;
  bool open_ = true;
  bool is_on_handshake_thread_ = false;  // that thread is using io_ and the descriptor
};

}  // namespace segue::tcp
