#include "common/tcp_server/socket_io.h"

#include <openssl/err.h>
#include <openssl/ssl.h>
#include <sys/socket.h>
#include <unistd.h>

#include <array>
#include <cerrno>

namespace segue::tcp {
namespace {

SocketIo::Progress progress_of(ssize_t result, SocketIo::Next then) {
  if (result > 0) return {static_cast<std::size_t>(result), then};
  return {0, result < 0 && (errno == EAGAIN || errno == EINTR) ? then : SocketIo::Next::kEnded};
}

}  // namespace

SocketIo::Progress SocketIo::receive(std::span<char> space) {
  if (early_input_.empty()) {
    return progress_of(::recv(descriptor_, space.data(), space.size(), MSG_DONTWAIT),
                       Next::kReadable);
  }
  const std::size_t bytes = early_input_.copy(space.data(), space.size());
  early_input_.erase(0, bytes).shrink_to_fit();
  return {bytes, Next::kNothing};
}

SocketIo::Progress SocketIo::send(std::string_view bytes) const {
  return progress_of(::send(descriptor_, bytes.data(), bytes.size(), MSG_DONTWAIT | MSG_NOSIGNAL),
                     Next::kWritable);
}

SocketIo::Progress SocketIo::send(std::span<const std::string_view> pieces) const {
  std::array<iovec, kMaxPieces> vectors;
  msghdr message{};
  message.msg_iov = vectors.data();
  for (const std::string_view piece : pieces)
    vectors.at(message.msg_iovlen++) = {const_cast<char*>(piece.data()), piece.size()};
  return progress_of(::sendmsg(descriptor_, &message, MSG_DONTWAIT | MSG_NOSIGNAL),
                     Next::kWritable);
}

SocketIo::Progress SocketIo::read(std::span<char> space) {
  if (tls_ == nullptr) return receive(space);
  begin_tls_call(space.size());
  // A client may send each small frame as its own record.
  std::size_t total = 0;
  for (std::size_t bytes = 0; total < space.size(); total += bytes) {
    const int result = SSL_read_ex(tls_.get(), &space[total], space.size() - total, &bytes);
    if (result != 1) return {total, after_tls_call(result)};
  }
  return {total, Next::kNothing};
}

SocketIo::Progress SocketIo::write(std::string_view bytes) {
  if (tls_ == nullptr) return send(bytes);
  begin_tls_call(1);
  std::size_t total = 0;
  for (std::size_t written = 0; total < bytes.size(); total += written) {
    const int result = SSL_write_ex(tls_.get(), &bytes[total], bytes.size() - total, &written);
    if (result != 1) return {total, after_tls_call(result)};
  }
  return {total, Next::kNothing};
}

SocketIo::Progress SocketIo::write(std::span<const std::string_view> pieces) {
  constexpr std::size_t kRecordBytes = SSL3_RT_MAX_PLAIN_LENGTH;
  const std::string_view first = pieces.front();
  if (pieces.size() == 1) return write(first);
  if (tls_ == nullptr) return send(pieces);
  // OpenSSL cannot gather, and each record costs a system call. So fill every record.
  if (first.size() >= kRecordBytes)
    return write(first.substr(0, first.size() / kRecordBytes * kRecordBytes));
  std::array<char, kRecordBytes> record;
  std::size_t size = 0;
  for (const std::string_view piece : pieces)
    size += piece.copy(record.data() + size, record.size() - size);
  return write(std::string_view(record.data(), size));
}

const BIO_METHOD* SocketIo::socket_method() {
  static const BIO_METHOD* const kMethod = [] {
    BIO_METHOD* const method = BIO_meth_new(BIO_get_new_index() | BIO_TYPE_SOURCE_SINK, "socket");
    BIO_meth_set_read(method, [](BIO* bio, char* space, int size) {
      SocketIo& io = *static_cast<SocketIo*>(BIO_get_data(bio));
      const Progress done = io.tls_received_ < io.tls_receive_limit_
                                ? io.receive({space, static_cast<std::size_t>(size)})
                                : Progress{0, Next::kReadable};
      io.tls_received_ += done.bytes;
      BIO_clear_retry_flags(bio);
      if (done.bytes == 0 && done.next != Next::kEnded) BIO_set_retry_read(bio);
      return done.bytes == 0 ? -1 : static_cast<int>(done.bytes);
    });
    BIO_meth_set_write(method, [](BIO* bio, const char* bytes, int size) {
      const SocketIo& io = *static_cast<SocketIo*>(BIO_get_data(bio));
      const Progress done = io.send(std::string_view(bytes, static_cast<std::size_t>(size)));
      BIO_clear_retry_flags(bio);
      if (done.bytes == 0 && done.next != Next::kEnded) BIO_set_retry_write(bio);
      return done.bytes == 0 ? -1 : static_cast<int>(done.bytes);
    });
    BIO_meth_set_ctrl(
        method, [](BIO*, int command, long, void*) -> long { return command == BIO_CTRL_FLUSH; });
    return method;
  }();
  return kMethod;
}

void SocketIo::start_tls(const Certificate& certificate, ClientCertificate wanted) {
  context_ = certificate.context;
  tls_.reset(SSL_new(context_.get()), SSL_free);
  BIO* const bio = BIO_new(socket_method());
  SEGUE_CHECK(tls_ != nullptr && bio != nullptr);
  BIO_set_data(bio, this);
  SSL_set_bio(tls_.get(), bio, bio);
  if (wanted == ClientCertificate::kRequired) {
    SSL_set_verify(tls_.get(), SSL_VERIFY_PEER | SSL_VERIFY_FAIL_IF_NO_PEER_CERT, nullptr);
  } else if (wanted == ClientCertificate::kOptional && certificate.has_authorities) {
    SSL_set_verify(tls_.get(), SSL_VERIFY_PEER, nullptr);
  }
}

SocketIo::Next SocketIo::handshake(std::string& failure) {
  begin_tls_call(kMaxHandshakeInput - tls_received_);
  const int result = SSL_accept(tls_.get());
  if (result == 1) return Next::kNothing;
  const Next next = after_tls_call(result);
  if (next == Next::kEnded) {
    const char* const reason = ERR_reason_error_string(ERR_peek_error());
    if (reason != nullptr) failure = reason;
  } else if (tls_received_ >= kMaxHandshakeInput) {
    failure = "the client's handshake exceeds " + std::to_string(kMaxHandshakeInput) + " bytes";
    return Next::kEnded;
  }
  return next;
}

bool SocketIo::has_answered() const {
  return BIO_number_written(SSL_get_rbio(tls_.get())) > 0;
}

void SocketIo::end_output() {
  if (tls_ != nullptr) {
    begin_tls_call(0);
    SSL_shutdown(tls_.get());  // sends close_notify if there is room for it
    tls_.reset();
  }
  ::shutdown(descriptor_, SHUT_WR);
}

void SocketIo::begin_tls_call(std::size_t input_bytes) {
  ERR_clear_error();
  tls_receive_limit_ = tls_received_ + input_bytes;
}

SocketIo::Next SocketIo::after_tls_call(int result) const {
  const int error = SSL_get_error(tls_.get(), result);
  if (error == SSL_ERROR_WANT_READ) return Next::kReadable;
  return error == SSL_ERROR_WANT_WRITE ? Next::kWritable : Next::kEnded;
}

OpenSocket::~OpenSocket() {
  ::close(descriptor_);
}

}  // namespace segue::tcp
