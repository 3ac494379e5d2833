#pragma once

#include <cstdint>

namespace segue {

/// Returns the number that turns a subscription's delivery numbers into tickets. See v1::Claim.
///
/// The attempts of one consumer get bases that are far apart, so a ticket from one session cannot
/// name a delivery of another. The base is below 2^62, so a ticket does not overflow.
constexpr std::uint64_t ticket_base(std::uint64_t attempt) {
  constexpr std::uint64_t kGoldenRatio = 0x9e3779b97f4a7c15;
  return attempt * kGoldenRatio >> 2;
}

}  // namespace segue
