#include "node/cluster/transfer/convergence.h"

#include <algorithm>

namespace segue::node {
namespace {

constexpr Duration kShortLap = std::chrono::milliseconds(10);
// A lap with this little data also counts as short. Otherwise a move over a slow link or disk,
// where even an empty lap takes longer than kShortLap, would pause publishers for nothing.
constexpr std::uint64_t kShortLapBytes = 256 << 10;
// Pausing publishers does not stop settles or delayed messages, so accept a longer pause in the
// end.
constexpr std::uint32_t kMaxLaps = 64;

}  // namespace

void Convergence::on_logged(std::uint64_t bytes) {
  if (lap_) lap_->logged_bytes += bytes;
  if (limited_) debt_bytes_ += 2 * bytes;
}

void Convergence::on_sent(std::uint64_t bytes) {
  debt_bytes_ -= std::min(debt_bytes_, bytes);
}

void Convergence::limit_publishers(bool on) {
  limited_ = on;
  if (!on) debt_bytes_ = 0;
}

bool Convergence::is_close(LogIndex source, LogIndex target, TimePoint now) {
  if (lap_ && target < lap_->goal) return false;
  const bool short_lap =
      lap_ && (now - lap_->began <= kShortLap || lap_->logged_bytes <= kShortLapBytes);
  if (target >= source || short_lap || long_laps_ == kMaxLaps) {
    // Release the publishers now, because the seal may have to wait, for example for the catalog.
    lap_.reset();
    long_laps_ = 0;
    limit_publishers(false);
    return true;
  }
  ++long_laps_;
  limit_publishers(true);
  lap_ = Lap{source, now};
  return false;
}

}  // namespace segue::node
