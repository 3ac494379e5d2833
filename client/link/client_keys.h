#pragma once

#include <string>

#include "common/base/status.h"
#include "common/zmq/curve_keys.h"

namespace segue::client {

/// A connection's CURVE keys and the files that they come from. Without files there are no keys.
struct ClientKeys {
  std::string router_key_file = {};
  std::string client_key_file = {};
  CurveKeys curve = {};

  /// Reads the files into `curve` and returns whether it changed. Keeps the previous keys on
  /// failure.
  segue::Result<bool> reload();
};

}  // namespace segue::client
