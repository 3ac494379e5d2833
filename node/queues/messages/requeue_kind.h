#pragma once

#include <cstdint>

namespace segue::node {

/// Determines what a requeue counts towards, besides the delivery count that clients see.
enum class RequeueKind : std::uint8_t {
  kFailure,      // the delivery limit and the retry backoff
  kExempt,       // the same, except for the default delivery limit
  kSharedCrash,  // only the verdict on later crashes, because another message may be the cause
};

}  // namespace segue::node
