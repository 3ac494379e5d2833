#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <string>

#include "common/config/config.h"
#include "common/service/service_loop.h"

namespace segue {
class LinkTransport;
}

namespace segue::router {

/// Returns the number of file descriptors that a router needs in addition to client connections.
std::uint64_t reserved_descriptors(const RouterConfig& self, std::size_t nodes);

/// Checks the certificate files, if router `id` uses them. An empty `id` stands for all routers.
Status check_certificate(const ClusterConfig& config, const std::string& id);

/// A node in the router's own process.
struct LocalNode {
  std::string endpoint;
  /// Returns an unopened transport, which replaces a socket to `endpoint`.
  std::function<std::unique_ptr<LinkTransport>()> connect;
  /// The number of file descriptors reserved for the node's files. It lowers the connection limit.
  std::uint64_t descriptors = 0;
};

/// Owns a Router and its sockets. All work except password hashing, TLS handshakes and HTTP runs on
/// the loop's thread.
///
/// The parts are hidden in the .cc file, so that a program need not compile the router's headers.
class RouterProcess : public Service {
 public:
  /// Requires that `config` lists `router_id`. `config` and `loop` must outlive the result.
  static std::unique_ptr<RouterProcess> create(const ClusterConfig& config,
                                               const std::string& router_id, ServiceLoop& loop,
                                               LocalNode local_node = {});

  /// Binds the client endpoint and the TCP listeners. Returns RESOURCE_ERROR if an address is in
  /// use, and INVALID_CONFIG for other failures.
  virtual Status start() = 0;
  /// Continues an iteration with the frames that the local node has sent since.
  virtual void serve_node_frames() = 0;
  /// See Router::session_bytes().
  virtual std::uint64_t session_bytes() const = 0;
};

}  // namespace segue::router
