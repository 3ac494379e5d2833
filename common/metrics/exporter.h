#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <string>
#include <string_view>
#include <thread>
#include <vector>

#include "common/base/clock.h"
#include "common/base/status.h"
#include "common/metrics/snapshot.h"
#include "common/process/logging.h"
#include "common/tcp_server/server.h"
#include "common/zmq/mailbox.h"

namespace segue::metrics {

/// Serves /metrics, /healthz and /readyz for one process. The two probes never wait for the
/// event loop or for a scrape. Scrapes run one at a time on the exporter's own thread, and
/// concurrent requests share one.
///
/// Call all functions on the event loop's thread.
class Exporter {
 public:
  /// The most file descriptors that the listener, its connections and a scrape need.
  static constexpr std::uint64_t kDescriptors = 24;

  struct Member {
    std::string cluster;
    std::string role;  // "node", "router", or "server" for both
    std::string id;
  };
  using NewSnapshot = std::function<std::unique_ptr<Snapshot>()>;

  /// The event loop must poll `mailbox`, which must outlive the exporter. `new_snapshot` runs on
  /// the event loop, and only after the first on_tick().
  Exporter(Member member, Mailbox& mailbox, NewSnapshot new_snapshot);
  ~Exporter();
  Exporter(const Exporter&) = delete;
  Exporter& operator=(const Exporter&) = delete;

  /// Listens on `address`, which is host:port, and logs the bound address. Does nothing if
  /// `address` is empty. Fails like tcp::Server::listen(). Call at most once.
  Status listen(tcp::Server& server, const std::string& address, Logger& log);
  /// Sets the host names under which a listener on the loopback `address` serves /metrics. See
  /// http::AllowedHosts.
  void set_allowed_hosts(const std::string& address, std::vector<std::string> names);

  /// Sets why the process is not ready yet. It counts as healthy until the first on_tick(), however
  /// long that takes.
  void on_starting(std::string_view reason);
  /// Reports that the event loop is running. Call several times per second. `not_ready` says why
  /// the process should get no clients, and is empty if it is ready.
  void on_tick(std::string_view not_ready);
  /// Measures the longest iteration of the event loop. Call once per iteration.
  void on_iteration(TimePoint now);

 private:
  class State;

  const std::shared_ptr<State> state_;  // shared with the HTTP handler and the mailbox's tasks
  std::thread thread_;
};

}  // namespace segue::metrics
