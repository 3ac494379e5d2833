#pragma once

#include <algorithm>
#include <chrono>
#include <cstdint>
#include <deque>

#include "common/base/clock.h"

namespace segue::node {

/// Tracks one consumer's bytes in flight: deliveries that were sent, but that the client has not
/// reported as received.
class DeliveryWindow {
 public:
  struct Sent {
    std::uint64_t last_number;
    std::uint64_t bytes;
    std::uint64_t lent_bytes;  // a part of `bytes`; see LinkBudget::add()
  };

  /// Counts a batch of deliveries as in flight. `last_number` is the batch's last delivery tag.
  void add(std::uint64_t last_number, std::uint64_t bytes, std::uint64_t lent_bytes = 0) {
    in_flight_.push_back({last_number, bytes, lent_bytes});
    bytes_ += bytes;
    lent_bytes_ += lent_bytes;
  }
  /// Records that the client has received the deliveries up to tag `number`. A partly received
  /// batch still counts as in flight in full.
  void received(std::uint64_t number) {
    while (!in_flight_.empty() && in_flight_.front().last_number <= number) {
      bytes_ -= in_flight_.front().bytes;
      lent_bytes_ -= in_flight_.front().lent_bytes;
      period_bytes_ += in_flight_.front().bytes;
      in_flight_.pop_front();
    }
  }
  void clear() {
    in_flight_.clear();
    bytes_ = lent_bytes_ = 0;
  }
  std::uint64_t bytes() const { return bytes_; }
  std::uint64_t lent_bytes() const { return lent_bytes_; }
  const std::deque<Sent>& in_flight() const { return in_flight_; }

  /// Returns the highest tag that the client may have seen without reporting it yet, or UINT64_MAX
  /// if it may have seen every delivery.
  std::uint64_t last_possibly_seen() const {
    std::uint64_t unreported = 0;
    for (const Sent& sent : in_flight_) {
      unreported += sent.bytes;
      if (unreported >= kReportBytes) return sent.last_number;
    }
    return UINT64_MAX;
  }

  /// Returns the size limit of a delivery frame: about half a second of the client's measured rate.
  /// A client sees nothing of a frame until all of it has arrived.
  std::uint64_t frame_bytes(TimePoint now) {
    if (const auto seconds = (now - period_start_) / std::chrono::seconds(1); seconds > 0) {
      bytes_per_second_ = period_bytes_ / static_cast<std::uint64_t>(seconds);
      period_bytes_ = 0;
      period_start_ = now;
    }
    return std::max(kReportBytes, std::max(bytes_per_second_, period_bytes_) / 2);
  }

 private:
  // The protocol asks a client to report its progress at least once per this many bytes.
  static constexpr std::uint64_t kReportBytes = 64 << 10;

  std::deque<Sent> in_flight_;
  std::uint64_t bytes_ = 0;
  std::uint64_t lent_bytes_ = 0;
  // The client's rate is measured over periods of at least a second.
  TimePoint period_start_{};
  std::uint64_t period_bytes_ = 0;
  std::uint64_t bytes_per_second_ = 0;  // in the previous period
};

}  // namespace segue::node
