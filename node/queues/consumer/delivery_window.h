#pragma once

#include <algorithm>
#include <chrono>
#include <cstdint>
#include <deque>

#include "common/base/clock.h"
#include "common/base/size_class.h"

namespace segue::node {

/// Tracks one consumer's bytes in flight: deliveries that were sent, but that the client has not
/// reported as received.
class DeliveryWindow {
 public:
  struct Sent {
    std::uint64_t last_number;
    std::uint64_t bytes;
    SizeClass size_class = kSmallMessage;
  };

  /// Counts a batch of deliveries as in flight.
  void add(const Sent& sent) {
    in_flight_.push_back(sent);
    bytes_ += sent.bytes;
  }
  /// Records that the deliveries up to tag `number` have left the router. Calls `release` once for
  /// each batch of them.
  template <typename Release>
  void forwarded(std::uint64_t number, const Release& release) {
    for (; forwarded_ < in_flight_.size() && in_flight_[forwarded_].last_number <= number;
         ++forwarded_)
      release(in_flight_[forwarded_]);
  }
  /// Records that the client has received the deliveries up to tag `number`. A partly received
  /// batch still counts as in flight in full. Requires a call of forwarded() for them.
  void received(std::uint64_t number) {
    while (!in_flight_.empty() && in_flight_.front().last_number <= number) {
      bytes_ -= in_flight_.front().bytes;
      period_bytes_ += in_flight_.front().bytes;
      in_flight_.pop_front();
      --forwarded_;
    }
  }
  std::uint64_t bytes() const { return bytes_; }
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
  std::size_t forwarded_ = 0;  // the number of batches at the front that have left the router
  std::uint64_t bytes_ = 0;
  // The client's rate is measured over periods of at least a second.
  TimePoint period_start_{};
  std::uint64_t period_bytes_ = 0;
  std::uint64_t bytes_per_second_ = 0;  // in the previous period
};

}  // namespace segue::node
