#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "common/base/bytes.h"
#include "common/base/clock.h"
#include "common/base/status.h"
#include "common/base/step.h"
#include "node/base/peer/peer_output.h"
#include "segue/v1/peer.pb.h"

namespace segue::node {

/// How a link has ended.
enum class LinkEnding {
  kOther,    // an error, or a reconnect
  kSilence,  // the peer missed its heartbeats
  kClosed,   // the peer's side closed or reset the connection without notice
  kLeft,     // see PeerFrame.leaves
};

/// Identifies the process at the other end of a link.
struct PeerIdentity {
  v1::PeerKind kind = v1::PEER_KIND_UNSPECIFIED;
  std::string id;
  std::uint64_t incarnation = 0;
  // The remaining fields are described in PeerHello.
  std::string endpoint = {};
  std::uint64_t memory_limit = 0;
  std::uint64_t link_id = 0;  // see PeerHelloOk
  /// Set for on_peer_lost(), unless the peer has closed the link. Until this time, the peer may
  /// believe that the link is up.
  std::optional<TimePoint> expires_at = {};
  LinkEnding ending = LinkEnding::kOther;  // set for on_peer_lost()
};

/// Receives peer events from LinkServer. Called on the reactor thread, never from within a
/// PeerOutput method.
class PeerHandler {
 public:
  virtual ~PeerHandler() = default;
  virtual void on_peer_up(PeerId peer, const PeerIdentity& identity) = 0;
  /// Called once when an established link closes or fails. If the peer reconnects, this call comes
  /// before on_peer_up() for the new link.
  virtual void on_peer_lost(PeerId peer, const PeerIdentity& identity) = 0;
  /// Prepares for on_peer_frame(). Returns kRetryLater if that needs more time. The frame and the
  /// peer's later frames then wait, and the call is repeated in the next loop iteration.
  virtual Step prepare(const v1::PeerFrame& /*frame*/) { return Step::kDone; }
  /// Called when the peer's frames begin to wait for this node, and when the last one is handled.
  virtual void on_peer_deferred(PeerId /*peer*/, bool /*deferred*/) {}
  /// Handles any frame except hello, heartbeat and close. The frame may be modified and is valid
  /// only during the call. Returning an error closes the link.
  virtual Status on_peer_frame(PeerId peer, v1::PeerFrame& frame, SharedBytes bodies) = 0;
};

}  // namespace segue::node
