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
#include "common/net/name_lookup.h"
#include "common/net/zmq_socket.h"

namespace segue {

/// A DEALER connection with asynchronous name resolution. ZeroMQ resolves names on its I/O thread,
/// where slow DNS would stall all other sockets, so this class passes it only numeric addresses.
/// Each attempt resolves the name again and rotates through its addresses. While DNS is
/// unresponsive, the last known addresses are used. Not thread-safe. The context and poller must
/// outlive it.
class OutgoingConnection {
 public:
  OutgoingConnection(ZmqContext& context, Poller& poller, ZmqSocket::Options options,
                     NameLookup::Resolver resolver = NameLookup::system_resolver);
  ~OutgoingConnection();
  OutgoingConnection(const OutgoingConnection&) = delete;
  OutgoingConnection& operator=(const OutgoingConnection&) = delete;

  /// Closes any current connection and starts a new one. Does not block.
  Status open(const std::string& endpoint);
  /// Closes the connection, allowing `linger` for queued frames to be sent.
  void close(std::chrono::milliseconds linger);

  /// Sends a frame, or buffers a few while the name is being resolved. Returns false if the frame
  /// was not accepted.
  bool send(std::string header, const std::vector<SharedBytes>& bodies, bool with_bodies);
  /// Receives one message without blocking. Must be called after every poller wake-up.
  bool receive(WireMessage& message);
  /// Returns ZmqSocket::failure(), or kRefused if name resolution failed. Must be called after
  /// every poller wake-up.
  ZmqSocket::Failure failure();
  /// Returns the name resolution error, or an empty string.
  const std::string& lookup_failure() const { return lookup_failure_; }

 private:
  struct PendingFrame {
    std::string header;
    std::vector<SharedBytes> bodies;
    bool with_bodies;
  };

  /// Connects, or records the failure, if a lookup has finished.
  void progress();
  /// Returns the first successful lookup of `name_`. Without one, returns the newest lookup if it
  /// has failed, or null if it is still running.
  const NameLookup* answered() const;
  Status connect(const std::string& endpoint);
  /// Connects to the next of `addresses`, sends the buffered frames and clears `name_`.
  void use(const std::vector<std::string>& addresses);
  void fail(const std::string& name, const Status& why);

  ZmqContext& context_;
  Poller& poller_;
  const ZmqSocket::Options options_;
  const NameLookup::Resolver resolver_;
  const std::shared_ptr<Wakeup> looked_up_;
  std::optional<ZmqSocket> socket_;
  std::string endpoint_;
  std::string name_;  // the host name being resolved, if any
  std::string lookup_failure_;
  std::vector<PendingFrame> pending_;
  /// Outstanding lookups by name, oldest first. A retry can use an older lookup's result, but also
  /// starts its own, because the system resolver waits 5 seconds after a lost query.
  std::map<std::string, std::vector<std::shared_ptr<const NameLookup>>> lookups_;
  std::map<std::string, std::vector<std::string>> known_;  // last resolved addresses by name
  std::size_t attempts_ = 0;
};

}  // namespace segue
