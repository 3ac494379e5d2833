#pragma once

#include <atomic>
#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "common/base/status.h"
#include "common/zmq/zmq_socket.h"

namespace segue {

/// Resolves a host name on a separate thread, so that slow DNS cannot stall an event loop.
class NameLookup {
 public:
  /// Returns one or more numeric addresses in order of preference (IPv6 without brackets). May
  /// block.
  using Resolver = std::function<Result<std::vector<std::string>>(const std::string& host)>;

  /// Runs `resolver` on a new thread and then signals `done`. The caller may drop the returned
  /// lookup at any time.
  static std::shared_ptr<const NameLookup> start(std::string host, Resolver resolver,
                                                 std::shared_ptr<Wakeup> done);
  /// Returns true once the result is available. Thread-safe.
  bool is_done() const { return done_.load(std::memory_order_acquire); }
  /// Returns the addresses or the resolver's error. Requires is_done().
  const Result<std::vector<std::string>>& addresses() const { return addresses_; }

  /// Resolves `host` with getaddrinfo(). Blocks.
  static Result<std::vector<std::string>> system_resolver(const std::string& host);

 private:
  void finish(Result<std::vector<std::string>> addresses);

  Result<std::vector<std::string>> addresses_ = Status(Code::kInternalError, "not looked up yet");
  std::atomic<bool> done_{false};
};

/// Expands `host:port` to `tcp://host:port`. Returns an endpoint that has a scheme unchanged.
std::string endpoint_with_scheme(const std::string& endpoint);
/// Returns the host name in `tcp://host:port`, or an empty string for a numeric address or a
/// non-TCP endpoint.
std::string name_in_endpoint(const std::string& endpoint);
/// Returns `endpoint` with its host replaced by `address`.
std::string endpoint_at(const std::string& endpoint, const std::string& address);

}  // namespace segue
