#pragma once

#include <chrono>
#include <cstddef>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "common/base/bytes.h"
#include "common/base/status.h"
#include "common/sockets/borrowed_socket.h"
#include "common/zmq/name_lookup.h"
#include "common/zmq/zmq_socket.h"

namespace segue {

/// A DEALER connection with asynchronous name resolution. ZeroMQ resolves names on its I/O thread,
/// where slow DNS would stall all other sockets, so this class passes it only numeric addresses.
/// Each attempt resolves the name again, starts with the next of its addresses, and counts as
/// refused only if all of them refuse. While DNS is unresponsive, the last known addresses are
/// used. After a failed handshake, the next attempt expects the next server key in
/// ZmqSocket::Options::curve. Not thread-safe. The context and poller must outlive it.
class OutgoingConnection {
 public:
  OutgoingConnection(ZmqContext& context, Poller& poller, ZmqSocket::Options options,
                     NameLookup::Resolver resolver = NameLookup::system_resolver);
  ~OutgoingConnection();
  OutgoingConnection(const OutgoingConnection&) = delete;
  OutgoingConnection& operator=(const OutgoingConnection&) = delete;

  /// Sets the keys for later calls of open().
  void set_keys(const CurveKeys& keys) { options_.curve = keys; }
  /// Closes any current connection and starts a new one. Does not block.
  Status open(const std::string& endpoint);
  /// Closes the connection, allowing `linger` for queued frames to be sent.
  void close(std::chrono::milliseconds linger);

  /// Sends a frame. While the host name is being resolved, a limited number of frames are buffered
  /// instead. Returns false if the frame was neither sent nor buffered.
  bool send(std::string header, const std::vector<SharedBytes>& bodies, bool with_bodies);
  /// Receives one message without blocking. Must be called after every poller wake-up.
  bool receive(WireMessage& message);
  /// Returns how the connection has failed since open(). Messages that arrived before the failure
  /// can still be received. Must be called after every poller wake-up.
  ZmqSocket::Failure failure();
  /// Returns the reason why no connection could be attempted, such as a DNS error or a lack of file
  /// descriptors. Returns an empty string otherwise.
  const std::string& local_error() const { return local_error_; }
  /// Returns the bytes received since open(), including unfinished messages. Makes system calls.
  /// Returns 0 on a Unix socket.
  std::uint64_t received_bytes() const { return connected_ ? connected_->received_bytes() : 0; }

 private:
  struct PendingFrame {
    std::string header;
    std::vector<SharedBytes> bodies;
    bool with_bodies;
  };

  /// Checks whether a DNS lookup has finished. If so, connects to a resolved address or records the
  /// lookup's error.
  void progress();
  /// Returns the finished DNS lookup to use for `name_`, or null to keep waiting. Prefers the
  /// oldest successful lookup. Returns a failed lookup only if it is the newest.
  const NameLookup* answered() const;
  Status connect(const std::string& endpoint);
  /// Connects to one of `addresses`, chosen round-robin. Clears `name_` to mark the lookup as
  /// finished.
  void use(const std::vector<std::string>& addresses);
  /// Connects to the first of `untried_`, and sends the buffered frames.
  void try_next_address();
  Status create_socket();
  void on_event(const ZmqSocket::Event& event);
  void fail_lookup(const std::string& name, const Status& why);
  void fail(std::string reason);

  ZmqContext& context_;
  Poller& poller_;
  ZmqSocket::Options options_;
  const NameLookup::Resolver resolver_;
  std::shared_ptr<Wakeup> looked_up_;
  std::optional<ZmqSocket> socket_;
  std::optional<BorrowedSocket> connected_;
  bool established_ = false;  // the handshake has succeeded
  ZmqSocket::Failure failure_ = ZmqSocket::Failure::kNone;
  std::string endpoint_;
  std::string name_;  // the host name being resolved, if any
  std::string local_error_;
  std::vector<std::string> untried_;   // the name's other addresses, until one accepts
  std::vector<PendingFrame> pending_;  // kept during the lookup, and for the untried addresses
  /// Outstanding DNS lookups by host name, oldest first. A lost DNS query stalls its lookup for 5
  /// seconds, so a reconnect starts another one. The first to succeed is used.
  std::map<std::string, std::vector<std::shared_ptr<const NameLookup>>> lookups_;
  // The last resolved addresses of each host name. They are a fallback when DNS does not answer.
  std::map<std::string, std::vector<std::string>> known_;
  // The number of attempts with each host name, which selects the address to try first.
  std::map<std::string, std::size_t> attempts_;
  // The number of failed handshakes with each endpoint, which selects the server key to expect.
  std::map<std::string, std::size_t> failed_handshakes_;
};

}  // namespace segue
