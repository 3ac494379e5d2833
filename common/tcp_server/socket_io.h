#pragma once

#include <openssl/bio.h>

#include <cstddef>
#include <memory>
#include <span>
#include <string>
#include <string_view>
#include <utility>

#include "common/tcp_server/certificate.h"

namespace segue::tcp {

/// What a listener asks of its TLS clients.
enum class ClientCertificate {
  kIgnored,
  kOptional,  // asked for if the Certificate has authorities
  kRequired,
};

/// Reads and writes a socket, in clear or through TLS. No call blocks, and each does a bounded
/// amount of work. One thread at a time may use it.
class SocketIo {
 public:
  /// A handshake fails if the client has sent this much without finishing it.
  static constexpr std::size_t kMaxHandshakeInput = 32 << 10;
  /// The most memory that OpenSSL uses for such a handshake.
  static constexpr std::size_t kHandshakeMemory = 320 << 10;
  /// The most pieces that one write() takes. That covers 256 KiB in frames of 4 KiB.
  static constexpr std::size_t kMaxPieces = 128;

  /// What must happen before the same call can make further progress.
  enum class Next { kNothing, kReadable, kWritable, kEnded };
  struct Progress {
    std::size_t bytes;
    Next next;
  };

  /// Does not own `descriptor`.
  explicit SocketIo(int descriptor) : descriptor_(descriptor) {}
  SocketIo(const SocketIo&) = delete;
  SocketIo& operator=(const SocketIo&) = delete;

  Progress read(std::span<char> space);
  /// After a partial write, the next call must start with the remaining bytes.
  Progress write(std::string_view bytes);
  /// Writes the first bytes of `pieces`, of which there must be between 1 and kMaxPieces. If the
  /// result is kNothing, the next call can write more at once.
  Progress write(std::span<const std::string_view> pieces);
  /// Makes `bytes` the next input from the socket.
  void put_back(std::string bytes) { early_input_ = std::move(bytes); }

  void start_tls(const Certificate& certificate, ClientCertificate wanted);
  /// Continues the TLS handshake. Returns kNothing once it has succeeded. With kEnded, sets
  /// `failure` unless the client has simply disconnected.
  Next handshake(std::string& failure);
  /// Returns true once the handshake has answered the client's first message.
  bool has_answered() const;
  /// Tells the client that no output follows. Later input is only fit to be discarded.
  void end_output();
  /// Returns null for a connection without TLS.
  const SSL* tls() const { return tls_.get(); }

 private:
  static const BIO_METHOD* socket_method();
  Progress receive(std::span<char> space);
  Progress send(std::string_view bytes) const;
  Progress send(std::span<const std::string_view> pieces) const;
  /// Prepares a call to OpenSSL, which may then take about `input_bytes` from the socket.
  void begin_tls_call(std::size_t input_bytes);
  Next after_tls_call(int result) const;

  const int descriptor_;
  std::string early_input_;
  std::shared_ptr<SSL_CTX> context_;
  std::shared_ptr<SSL> tls_;
  std::size_t tls_received_ = 0;
  // OpenSSL skips records without data, so an endless series of them would keep it from returning.
  std::size_t tls_receive_limit_ = 0;
};

/// Owns the descriptor of a connection that is ready for its application protocol.
class OpenSocket {
 public:
  OpenSocket(int descriptor, std::unique_ptr<SocketIo> io)
      : descriptor_(descriptor), io_(std::move(io)) {}
  ~OpenSocket();
  OpenSocket(const OpenSocket&) = delete;
  OpenSocket& operator=(const OpenSocket&) = delete;

  int descriptor() const { return descriptor_; }
  SocketIo& io() { return *io_; }

 private:
  const int descriptor_;
  const std::unique_ptr<SocketIo> io_;
};

}  // namespace segue::tcp
