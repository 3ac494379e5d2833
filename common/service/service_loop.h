#pragma once

#include <cstdint>
#include <string>

#include "common/base/running_clock.h"
#include "common/config/config_reloader.h"
#include "common/config/server_startup.h"
#include "common/metrics/exporter.h"
#include "common/process/logging.h"
#include "common/process/memory_gauge.h"
#include "common/process/memory_trim.h"
#include "common/process/process_load.h"
#include "common/service/service.h"
#include "common/tcp_server/server.h"
#include "common/zmq/mailbox.h"
#include "common/zmq/zmq_socket.h"

namespace segue {

/// The event loop of a server program, and everything that a process has only once: its log, its
/// signals, its metrics listener and the measurement of its memory. Not thread-safe.
class ServiceLoop {
 public:
  /// Requires that `config` comes from load_server_config() with the same role and arguments, and
  /// that no other thread exists yet. The references must outlive the loop.
  ServiceLoop(ServerRole role, const ServerArguments& arguments, ClusterConfig& config);

  /// Starts to serve metrics and probes, if configured. Fails like tcp::Server::listen().
  Status listen() { return exporter_.listen(tcp_, process_.metrics_listen, log_); }
  /// Sets why the process is not ready yet, for the time before run().
  void on_starting(const std::string& reason) { exporter_.on_starting(reason); }
  /// Ends the start of this process's systemd unit, if it has one. run() calls it. Call it earlier
  /// when the start has to wait for another machine, which must not delay this machine's boot.
  void report_started();
  /// Runs `service` until it has finished. Passes SIGTERM and SIGINT to Service::stop(), and
  /// reloads the configuration on SIGHUP.
  void run(Service& service);

  /// Returns the load of the process since the previous call.
  ProcessLoad take_load() { return load_.take(clock_.now()); }

  Poller& poller() { return poller_; }
  ShutdownSignals& signals() { return signals_; }
  Logger& log() { return log_; }
  const Clock& system_clock() const { return system_clock_; }
  /// Returns a clock that leaves out pauses of the process.
  const Clock& clock() const { return clock_; }
  /// Returns the memory limit of the whole process, in bytes.
  std::uint64_t memory_limit() const { return process_.memory_limit; }

 private:
  /// The settings that come from the router's entry in the configuration, the node's, or both.
  struct Process {
    metrics::Exporter::Member member;
    std::string metrics_listen;
    std::uint64_t memory_limit;
  };

  static Process describe(ServerRole role, const std::string& id, const ClusterConfig& config);
  void run_housekeeping(TimePoint now);
  void configure_exporter(const ClusterConfig& config);
  Status reload(const ClusterConfig& config);

  const Process process_;
  ShutdownSignals signals_;
  const SystemClock system_clock_{};
  const RunningClock clock_{system_clock_};
  Logger log_;
  ConfigReloader reloader_;
  Poller poller_;
  MemoryGauge gauge_{process_.memory_limit, clock_};
  MemoryTrim trim_;
  ProcessLoadGauge load_;
  Service* service_ = nullptr;  // set during run()
  bool has_reported_start_ = false;
  Mailbox mailbox_;
  tcp::Server tcp_;
  metrics::Exporter exporter_{process_.member, mailbox_, [this] { return service_->snapshot(); }};
};

}  // namespace segue
