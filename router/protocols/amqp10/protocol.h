#pragma once

#include "router/protocols/amqp10/connection.h"

namespace segue::router::amqp10 {

/// Serves AMQP 1.0. It has no listener, and takes over the sockets of AMQP 0-9-1 whose protocol
/// header asks for it.
using Protocol = ProtocolOf<Connection, Services>;

}  // namespace segue::router::amqp10
