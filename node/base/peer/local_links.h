#pragma once

#include <cstdint>
#include <deque>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "common/zmq/node_link.h"
#include "node/base/peer/link_server.h"

namespace segue::node {

/// Lets peers on the node's own thread reach it through in-memory queues: its router in
/// segue-server, and its own dead-letter forwarder. These links follow the same protocol as any
/// other. The transport for remote peers is passed through.
///
/// Nothing wakes the event loop for these frames, so it must not sleep while has_frames() is true.
/// The queues need no limit, because the loop keeps reading them and the senders have flow control.
/// Reactor thread only.
class LocalLinks final : public ServerTransport {
 public:
  /// `remote` must outlive this object.
  explicit LocalLinks(ServerTransport& remote) : remote_(remote) {}

  /// Returns a transport with which a local peer can connect to this node. The caller must open the
  /// transport, and destroy it before this object.
  std::unique_ptr<LinkTransport> connect();
  /// These return true if frames are waiting for the node, for a local peer, or for either.
  bool has_requests() const { return !requests_.empty(); }
  bool has_replies() const;
  bool has_frames() const { return has_requests() || has_replies(); }

  bool send(const std::string& route, std::string header,
            const std::vector<SharedBytes>& bodies) override;
  bool send_frame(const std::string& route, v1::NodeFrame& frame,
                  const std::vector<SharedBytes>& bodies) override;
  bool receive(WireMessage& message) override;
  std::uint64_t received_bytes(const std::string& route) override;
  void set_logged_in(const std::string& route, bool logged_in) override;

 private:
  class Client;

  /// Queues `message` for a local peer, or discards it if the peer has closed the connection.
  bool reply(const std::string& route, WireMessage message);

  ServerTransport& remote_;
  std::deque<WireMessage> requests_;
  std::map<std::string, std::deque<WireMessage>*> replies_;  // of each open connection, by route
  std::uint64_t connections_ = 0;
  std::uint64_t received_bytes_ = 0;  // not a real count; see received_bytes()
  bool remote_is_next_ = false;
};

}  // namespace segue::node
