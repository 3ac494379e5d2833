#pragma once

#include <functional>
#include <optional>
#include <string>
#include <vector>

#include "common/base/status.h"

namespace segue::cli {

/// The address and credentials used to connect to a cluster.
struct Endpoint {
  std::vector<std::string> routers;  // ZeroMQ endpoints
  std::string vhost;                 // empty selects the default virtual host "/"
  std::string user;                  // empty for an anonymous connection
  std::string password;
  std::string router_key_file;  // empty for an unencrypted connection
  std::string client_key_file;
  std::string source;  // where `routers` was configured, e.g. "--router"; shown in errors
};

inline constexpr const char* kDefaultRouter = "tcp://127.0.0.1:5680";

/// Gives choose_endpoint() access to environment variables and files, so that tests can fake them.
/// Both functions return nullopt if the item does not exist.
struct EndpointLookup {
  std::function<std::optional<std::string>(const char* name)> environment;
  std::function<Result<std::optional<std::string>>(const std::string& path)> read_file;
};

/// Validates an endpoint and expands "host:port" to "tcp://host:port".
Result<std::string> full_endpoint(std::string text);

/// Returns advice if one of `routers` has a usual port of AMQP or the console, or else "". Such an
/// endpoint is not refused, because a router can be configured to use any port.
std::string wrong_port_hint(const std::vector<std::string>& routers);

/// Returns a lookup that uses the real environment and file system.
EndpointLookup system_lookup();

/// Takes the routers from the first source that is set: `flags` (--router), SEGUE_ROUTER
/// (comma-separated), the configuration file, or kDefaultRouter. The file is $SEGUE_CONFIG,
/// $XDG_CONFIG_HOME/segue/config.json or ~/.config/segue/config.json:
///
///     {"routers": ["tcp://10.0.0.1:5680", "tcp://10.0.0.2:5680"], "vhost": "/",
///      "user": "ann", "password": "...", "router_key_file": "...", "client_key_file": "..."}
///
/// SEGUE_VHOST, SEGUE_USER, SEGUE_PASSWORD, SEGUE_ROUTER_KEY_FILE and SEGUE_CLIENT_KEY_FILE
/// override the file.
///
/// Returns INVALID_CONFIG, naming the source, if a setting is invalid.
Result<Endpoint> choose_endpoint(const std::vector<std::string>& flags,
                                 const EndpointLookup& lookup);

}  // namespace segue::cli
