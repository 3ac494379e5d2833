#pragma once

#include <mutex>
#include <optional>
#include <string>
#include <vector>

#include "common/http_server/message.h"

namespace segue::http {

/// Defends against DNS rebinding, in which a hostile page points its own host name at this server.
/// Thread-safe.
class AllowedHosts {
 public:
  /// Sets the names that are allowed besides IP addresses and localhost. The name "*" allows any
  /// host, "*.DOMAIN" any host in that domain, and "<local>" any host without a dot.
  void set(std::vector<std::string> names);
  /// Returns the response to a request whose Host header is not allowed, and otherwise nullopt.
  std::optional<Response> refusal(const Request& request) const;

 private:
  bool allows(std::string_view header) const;

  mutable std::mutex mutex_;  // a reload sets the names while the server's thread reads them
  std::vector<std::string> names_;
};

}  // namespace segue::http
