#pragma once

#include <chrono>
#include <cstdint>
#include <string_view>

#include "segue/v1/shared.pb.h"

namespace segue {

/// The low bits of a browse position, which hold the message's sequence number in its lane.
inline constexpr int kBrowseSequenceBits = 48;
inline constexpr std::uint64_t kBrowseSequenceMask = (std::uint64_t{1} << kBrowseSequenceBits) - 1;

/// The maximum number of positions in a v1::TakeMessages.
inline constexpr std::uint64_t kMaxTakenMessages = 4096;
/// A node ends a reservation after this time, unless the router has renewed it.
inline constexpr std::chrono::seconds kReservationTime{10};

/// Returns the name by which the command and the API show a browsed message's state.
constexpr std::string_view state_name(v1::BrowseOk::State state) {
  if (state == v1::BrowseOk::STATE_UNSETTLED) return "unsettled";
  return state == v1::BrowseOk::STATE_IN_BACKOFF ? "backoff" : "ready";
}

}  // namespace segue
