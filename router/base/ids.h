#pragma once

#include <cstdint>

#include "common/base/ids.h"

namespace segue::router {

/// Identifies a client session. Unique across routers and restarts, because each router incarnation
/// picks the high bits at random.
using SessionId = StrongId<struct SessionIdTag, std::uint64_t>;

}  // namespace segue::router
