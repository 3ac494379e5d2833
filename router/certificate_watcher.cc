#include "router/certificate_watcher.h"

#include <memory>
#include <optional>

namespace segue::router {

namespace {

constexpr Duration kCertificateCheckInterval = std::chrono::seconds(3);

}  // namespace

struct CertificateWatcher::Check {
  std::uint64_t loads;
  std::size_t hash = 0;
  std::optional<Result<tcp::Certificate>> loaded = {};
};

Status CertificateWatcher::load(const TlsConfig& config) {
  // Hash the files first, so that the next checks notice a change during the load.
  const std::size_t hash = tcp::hash_certificate_files(config);
  SEGUE_ASSIGN_OR_RETURN(certificate, tcp::load_certificate(config));
  config_ = config;
  ++loads_;
  tried_hash_ = seen_hash_ = hash;
  adopt(certificate);
  return {};
}

void CertificateWatcher::on_tick(TimePoint now) {
  if (loads_ == 0 || is_checking_ || now < next_check_) return;
  is_checking_ = true;
  next_check_ = now + kCertificateCheckInterval;
  const auto check = std::make_shared<Check>(Check{loads_});
  const auto work = [check, config = config_, tried = tried_hash_, seen = seen_hash_] {
    check->hash = tcp::hash_certificate_files(config);
    // Wait until the files have stopped changing. Half of a chain or of a list of authorities can
    // be valid too.
    if (check->hash != tried && check->hash == seen) check->loaded = tcp::load_certificate(config);
  };
  background_(work, [this, check] { finish(*check); });
}

void CertificateWatcher::finish(const Check& check) {
  is_checking_ = false;
  if (check.loads != loads_) return;  // a reload has overtaken the check
  seen_hash_ = check.hash;
  if (!check.loaded) return;
  tried_hash_ = check.hash;
  if (check.loaded->is_ok()) return adopt(**check.loaded);
  log_.warn("certificate_not_loaded", {{"reason", check.loaded->status()},
                                       {"effect", "the previous certificate stays in use"}});
}

void CertificateWatcher::adopt(const tcp::Certificate& certificate) {
  serve_(certificate);
  log_.info("certificate_loaded", {{"file", config_.certificate_file}});
}

}  // namespace segue::router
