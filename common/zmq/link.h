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
  /// `heartbeat` intervals without a byte from the peer.
  Link(std::uint64_t epoch, Duration heartbeat, TimePoint now)
      : epoch_(epoch), heartbeat_(heartbeat), last_sent_(now), last_received_(now) {}

  std::uint64_t epoch() const { return epoch_; }
  Duration heartbeat() const { return heartbeat_; }
  /// Sets the heartbeat interval to the value negotiated in the handshake.
  void set_heartbeat(Duration heartbeat) { heartbeat_ = heartbeat; }

  /// Records an outgoing frame and returns its sequence number.
  std::uint64_t next_sequence(TimePoint now) {
    last_sent_ = now;
    if (acknowledged_ >= timed_frame_) {
      timed_frame_ = sent_ + 1;
      timed_since_ = now;
    }
    return ++sent_;
  }

  Verdict on_frame(std::uint64_t epoch, std::uint64_t sequence, TimePoint now) {
    if (epoch != epoch_) return Verdict::kOtherEpoch;
    if (sequence != received_ + 1) return Verdict::kGap;
    ++received_;
    last_received_ = now;
    return Verdict::kAccept;
  }

  /// Returns the sequence number of the last frame that was sent.
  std::uint64_t sent() const { return sent_; }
  /// Returns the sequence number of the last accepted frame.
  std::uint64_t received() const { return received_; }
  /// Records that the peer has received the frames up to `sequence`.
  void on_acknowledged(std::uint64_t sequence, TimePoint now) {
    // Two intervals are enough to send another frame and find out whether it is late too.
    if (acknowledgement_late(now)) congested_until_ = now + 2 * heartbeat_;
    acknowledged_ = sequence;
  }
  /// Returns true if a round trip takes longer than a heartbeat interval, which means that frames
  /// are queued in one direction or both. A missing reply is then no reason to give up. Always
  /// false before the first acknowledgement, so a slow handshake does not count.
  bool congested(TimePoint now) const {
    return now < congested_until_ || acknowledgement_late(now);
  }

  /// Counts a partly received frame as a sign of life. Call it regularly, and before expired().
  /// `received_bytes` returns the connection's total. It costs a system call, so it is called only
  /// about four times per heartbeat interval.
  template <typename ReceivedBytes>
  void watch_bytes(TimePoint now, const ReceivedBytes& received_bytes) {
    if (now < next_sample_ && !expired(now)) return;
    next_sample_ = now + heartbeat_ / 4;
    const std::uint64_t bytes = received_bytes();
    if (bytes > sampled_bytes_) last_received_ = now;
    sampled_bytes_ = bytes;
  }

  /// Records that the peer has read every frame, so it was alive when the last one was sent.
  void on_all_read() { last_received_ = std::max(last_received_, last_sent_); }

  /// Restarts the expiry, after a time in which the peer had to be silent.
  void renew(TimePoint now) { last_received_ = now; }

  /// Returns true if nothing has been sent for half a heartbeat interval.
  bool heartbeat_due(TimePoint now) const { return now - last_sent_ >= heartbeat_ / 2; }
  /// Returns true if the peer has been silent for two heartbeat intervals.
  bool expired(TimePoint now) const { return now - last_received_ >= 2 * heartbeat_; }
  /// Returns the time at which heartbeat_due() or expired() next becomes true.
  TimePoint next_timer() const { return std::min(last_sent_ + heartbeat_ / 2, expires_at()); }
  /// Returns the time at which the link expires unless a frame arrives.
  TimePoint expires_at() const { return last_received_ + 2 * heartbeat_; }

 private:
  bool acknowledgement_late(TimePoint now) const {
    return acknowledged_ > 0 && acknowledged_ < timed_frame_ && now - timed_since_ > heartbeat_;
  }

  std::uint64_t epoch_;
  Duration heartbeat_;
  TimePoint last_sent_;
  TimePoint last_received_;
  std::uint64_t sent_ = 0;
  std::uint64_t received_ = 0;
  std::uint64_t sampled_bytes_ = 0;
  TimePoint next_sample_{};
  std::uint64_t acknowledged_ = 0;
  // The round trip is measured for one frame at a time: its sequence number and send time.
  std::uint64_t timed_frame_ = 0;
  TimePoint timed_since_{};
  TimePoint congested_until_{};
};

}  // namespace segue
