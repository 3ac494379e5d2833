#pragma once

#include "router/protocols/amqp/connection.h"

namespace segue::router::amqp {

/// Serves AMQP 0-9-1.
using Protocol = ProtocolOf<Connection, Services>;

}  // namespace segue::router::amqp
