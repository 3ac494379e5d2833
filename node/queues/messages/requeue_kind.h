#pragma once

#include <cstdint>

namespace segue::node {

/// Determines what a requeue counts towards. All but the last also raise the delivery count.
enum class RequeueKind : std::uint8_t {
  kFailure,      // the delivery limit and the retry backoff
  kExempt,       // the same, except for the default delivery limit
  kSharedCrash,  // only the verdict on later crashes, because another message may be the cause
  kEarlyRetry,   // nothing, because an operator has only ended the backoff
};

}  // namespace segue::node
