#pragma once

#include <cstdint>
#include <optional>

#include "common/base/clock.h"
#include "common/base/ids.h"

namespace segue::node {

/// Decides when the target of a move is close enough to seal the shard, and slows the shard's
/// publishers if the target would not get there otherwise.
///
/// The target catches up in laps. A lap ends when the target has applied the entries that the
/// source had when the lap began. A seal takes about as long as the next lap would.
class Convergence {
 public:
  /// Limited publishers are paused once they are `burst_bytes` ahead of their share.
  explicit Convergence(std::uint64_t burst_bytes) : burst_bytes_(burst_bytes) {}

  /// Records that the shard has logged, or the move has sent, another `bytes`.
  void on_logged(std::uint64_t bytes);
  void on_sent(std::uint64_t bytes);

  /// Turns on or off the limit that keeps publishers to half the speed of the transfer. is_close()
  /// turns it on until the target is close.
  void limit_publishers(bool on);
  bool pauses_publishers() const { return debt_bytes_ > burst_bytes_; }

  /// Takes the last applied entries of both sides. Returns true if now is a good time to seal.
  bool is_close(LogIndex source, LogIndex target, TimePoint now);

 private:
  struct Lap {
    LogIndex goal;
    TimePoint began;
    std::uint64_t logged_bytes = 0;
  };

  const std::uint64_t burst_bytes_;
  std::optional<Lap> lap_;
  std::uint32_t long_laps_ = 0;
  bool limited_ = false;
  std::uint64_t debt_bytes_ = 0;
};

}  // namespace segue::node
