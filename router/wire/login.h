#pragma once

#include <string>

#include "common/base/clock.h"
#include "router/login/credentials.h"

namespace segue::router {

/// The credentials and settings from a client's handshake. See SessionConnection::log_in().
struct Login {
  Credentials credentials = {};
  /// If empty, the login only checks the credentials.
  std::string vhost = {};
  /// The interval at which the client expects to hear from the broker, or zero for none.
  Duration heartbeat = {};
  /// See Session::Identity. An empty mechanism is derived from the credentials.
  std::string mechanism = {};
  std::string protocol_version = {};
  std::string client_name = {};
  std::string client_properties = {};
  std::string client_id = {};
  std::string container_id = {};
};

}  // namespace segue::router
