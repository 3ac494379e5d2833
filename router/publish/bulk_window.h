#pragma once

#include <cstdint>
#include <limits>
#include <optional>
#include <span>

#include "common/base/clock.h"

namespace segue::router {

/// Keeps bulk publishers from delaying the others.
///
/// A publish waits for all unconfirmed bytes that reached its node earlier. So while other
/// sessions keep publishing lightly, the bulk publishers together may have only as much unconfirmed
/// as keeps the disks busy. That is their rate times a few commit times (Little's law). Every few
/// seconds the window shrinks briefly, which shows the commit time without a queue, as ProbeRTT
/// does in BBR (Cardwell and others, 2016). Not thread-safe.
class BulkWindow {
 public:
  static constexpr std::uint64_t kUnlimited = std::numeric_limits<std::uint64_t>::max();

  /// Measurements from the confirms that the nodes sent between two calls of update().
  struct Feedback {
    /// The shortest time that the slowest node has needed for a synced publish, if there was one.
    std::optional<Duration> commit_time;
    bool beside_light_publisher = false;  // another router has one
  };

  struct Publisher {
    std::uint64_t bytes = 0;  // sent in the previous period
    TimePoint bulk_at{};      // when it last published in bulk
  };

  /// Starts a new period, and updates each publisher's `bulk_at`, which the caller must keep.
  void update(std::span<Publisher> publishers, const Feedback& feedback, TimePoint now);
  /// Returns true if a session of this router published lightly in the previous period.
  bool has_light_publisher() const { return has_light_; }
  /// Returns how many unconfirmed bytes a session may have, given that it sent `published` bytes in
  /// the previous period. Returns kUnlimited for a light publisher.
  std::uint64_t of(std::uint64_t published) const {
    return published > bulk_bytes_ ? window_ : kUnlimited;
  }

 private:
  TimePoint updated_at_{};
  TimePoint light_seen_at_{};
  TimePoint light_until_{};  // light publishes are expected until then
  TimePoint probed_at_{};    // when the window was last shrunk to measure the commit time
  Duration fastest_ = Duration::max();           // the shortest commit time since `probed_at_`
  Duration previous_fastest_ = Duration::max();  // the same for the previous probe
  std::uint64_t bulk_bytes_ = 0;  // more than this in the previous period counts as bulk
  std::uint64_t window_ = kUnlimited;
  bool has_light_ = false;
};

}  // namespace segue::router
