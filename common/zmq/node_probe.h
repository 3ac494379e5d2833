#pragma once

#include <memory>
#include <optional>

#include "common/base/clock.h"
#include "common/base/status.h"
#include "common/zmq/node_link.h"
#include "segue/v1/peer.pb.h"

namespace segue {

/// Asks a node once for its handshake reply, without opening a link. Not thread-safe.
class NodeProbe {
 public:
  /// Starts connecting. The probe times out after two of the heartbeat intervals in `options`.
  NodeProbe(NodeLink::Options options, const LinkConnector& connect, TimePoint now);
  ~NodeProbe();

  /// Returns nullopt until the probe has ended. Call after every wake-up of the event loop.
  ///
  /// The result is SHARD_UNAVAILABLE if the node does not answer, and PRECONDITION_FAILED if it has
  /// another id or key, or refuses the handshake.
  std::optional<Result<v1::PeerHelloOk>> poll(TimePoint now);
  /// Returns the member_version() with which the node has answered, or an empty string.
  const std::string& node_version() const { return node_version_; }

 private:
  void send_hello();
  Result<v1::PeerHelloOk> read_reply(const WireMessage& message);
  Status failure(Code code, const std::string& what) const;

  const NodeLink::Options options_;
  const std::unique_ptr<LinkTransport> transport_;
  const TimePoint deadline_;
  Status opened_;
  int attempts_ = 0;
  std::string node_version_;
};

}  // namespace segue
