#pragma once

#include <string>

namespace segue::router {

/// A login attempt, in any protocol.
struct Credentials {
  std::string user;
  std::string password;
  std::string address;  // the client's IP address, or "local"
};

}  // namespace segue::router
