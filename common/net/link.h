#pragma once

#include <algorithm>
#include <cstdint>

#include "common/base/clock.h"

namespace segue {

/// Tracks frame sequence numbers and heartbeats for one end of a connection. A random id, the
/// epoch, identifies the connection and changes on every reconnect. Used by clients, routers and
/// nodes. The owner handles I/O, the handshake and reconnection.
class Link {
 public:
  enum class Verdict {
    kAccept,      // the frame is the next in sequence, so process it
    kOtherEpoch,  // the frame carries the id (epoch) of a different connection
    kGap,         // frames were lost, so the connection must be reset
  };

  /// Requires a nonzero `epoch` (the connection's random id). The link expires after two
  /// `heartbeat` intervals without a frame from the peer.
  Link(std::uint64_t epoch, Duration heartbeat, TimePoint now)
      : epoch_(epoch), heartbeat_(heartbeat), last_sent_(now), last_received_(now) {}

  std::uint64_t epoch() const { return epoch_; }
  Duration heartbeat() const { return heartbeat_; }
  /// Sets the heartbeat interval to the value negotiated in the handshake.
  void set_heartbeat(Duration heartbeat) { heartbeat_ = heartbeat; }

  /// Records an outgoing frame and returns its sequence number.
  std::uint64_t stamp(TimePoint now) {
    last_sent_ = now;
    return ++sent_;
  }

  Verdict on_frame(std::uint64_t epoch, std::uint64_t sequence, TimePoint now) {
    if (epoch != epoch_) return Verdict::kOtherEpoch;
    if (sequence != received_ + 1) return Verdict::kGap;
    ++received_;
    last_received_ = now;
    return Verdict::kAccept;
  }

  /// Returns true if nothing has been sent for half a heartbeat interval.
  bool heartbeat_due(TimePoint now) const { return now - last_sent_ >= heartbeat_ / 2; }
  /// Returns true if the peer has been silent for two heartbeat intervals.
  bool expired(TimePoint now) const { return now - last_received_ >= 2 * heartbeat_; }
  /// Returns the time at which heartbeat_due() or expired() next becomes true.
  TimePoint next_timer() const { return std::min(last_sent_ + heartbeat_ / 2, expires_at()); }
  /// Returns the time at which the link expires unless a frame arrives.
  TimePoint expires_at() const { return last_received_ + 2 * heartbeat_; }

 private:
  std::uint64_t epoch_;
  Duration heartbeat_;
  TimePoint last_sent_;
  TimePoint last_received_;
  std::uint64_t sent_ = 0;
  std::uint64_t received_ = 0;
};

}  // namespace segue
