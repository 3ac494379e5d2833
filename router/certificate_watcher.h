#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <utility>

#include "common/base/clock.h"
#include "common/config/config.h"
#include "common/process/logging.h"
#include "common/tcp_server/certificate.h"
#include "router/base/background.h"

namespace segue::router {

/// Loads the TLS certificate, and loads it again after a tool such as certbot has replaced its
/// files. Runs on the loop's thread, and looks for changes in the background.
class CertificateWatcher {
 public:
  using Serve = std::function<void(const tcp::Certificate&)>;

  /// Calls `serve` with each certificate that it loads. `log` must outlive the watcher.
  CertificateWatcher(RunInBackground background, Serve serve, Logger& log)
      : background_(std::move(background)), serve_(std::move(serve)), log_(log) {}

  /// Loads the files of `config` at once, and watches them from now on. An error changes nothing.
  Status load(const TlsConfig& config);
  void on_tick(TimePoint now);

 private:
  struct Check;

  void finish(const Check& check);
  void adopt(const tcp::Certificate& certificate);

  const RunInBackground background_;
  const Serve serve_;
  Logger& log_;
  TlsConfig config_;
  std::uint64_t loads_ = 0;  // the successful calls of load()
  // The hashes of the files at the latest attempt to load them, and at the latest check.
  std::size_t tried_hash_ = 0;
  std::size_t seen_hash_ = 0;
  bool is_checking_ = false;
  TimePoint next_check_{};
};

}  // namespace segue::router
