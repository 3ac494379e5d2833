#pragma once

#include "router/protocols/stomp/connection.h"

namespace segue::router::stomp {

/// Serves STOMP 1.0 to 1.2.
using Protocol = ProtocolOf<Connection, WireServices>;

}  // namespace segue::router::stomp
