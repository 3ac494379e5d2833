#pragma once

#include <cstdint>
#include <string>

namespace segue::router {

/// A login attempt, in any protocol.
struct Credentials {
  std::string user;
  std::string password;
  std::string address;  // the client's IP address, or "local"
  /// True if a verified client certificate names the user. The password is then not used.
  bool has_certificate = false;
  /// True if the same connection has an open session of this user. The password is then not used.
  bool verified = false;
  /// True if the configuration names the user, for a client without credentials.
  bool is_default_user = false;
  /// The port to which the client has connected, or 0. The listeners' logins take turns.
  std::uint16_t listener = 0;
  /// True for a web page of a foreign origin. Its address is that of the browser that shows it.
  bool is_foreign_page = false;
};

}  // namespace segue::router
