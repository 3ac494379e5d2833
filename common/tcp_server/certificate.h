#pragma once

#include <openssl/types.h>

#include <functional>
#include <memory>
#include <mutex>
#include <string>
#include <utility>

#include "common/base/status.h"
#include "common/certificates/certificate_expiry.h"
#include "common/config/config.h"

namespace segue::tcp {

/// A certificate chain, its private key, the ciphers, and the authorities that sign client
/// certificates. Immutable.
struct Certificate {
  std::shared_ptr<SSL_CTX> context;
  bool has_authorities = false;
  Validity validity = {};  // of the first certificate in the chain
};

/// Loads the PEM files that `config` names. Returns INVALID_CONFIG if one is unreadable or
/// malformed, if the key does not belong to the certificate, or if a cipher is unknown.
Result<Certificate> load_certificate(const TlsConfig& config);

/// Returns a hash of the contents of those files, which shows when one has changed.
std::size_t hash_certificate_files(const TlsConfig& config);

/// Holds the certificate that was loaded last. Thread-safe.
class CurrentCertificate {
 public:
  void set(Certificate certificate) {
    const std::lock_guard lock(mutex_);
    certificate_ = std::move(certificate);
  }
  Certificate get() const {
    const std::lock_guard lock(mutex_);
    return certificate_;
  }

 private:
  mutable std::mutex mutex_;  // a reload replaces certificate_ while other threads read it
  Certificate certificate_;
};

/// Returns the common name in the client's certificate, or "" if there is none.
std::string client_name_of(const SSL& connection);

/// Returns a function that verifies the client's certificate at the time of its call, against the
/// authorities of that time. It fails with ACCESS_REFUSED, and may be called on any thread. Returns
/// null if the client has no certificate.
std::function<Status()> client_verifier_of(const SSL& connection,
                                           std::shared_ptr<const CurrentCertificate> current);

}  // namespace segue::tcp
