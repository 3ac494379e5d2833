#include "common/certificates/system_authorities.h"

#include <unistd.h>

namespace segue {

const char* system_authorities_file() {
  static constexpr const char* kFiles[] = {
      "/etc/ssl/certs/ca-certificates.crt",                 // Debian and Ubuntu
      "/etc/pki/tls/certs/ca-bundle.crt",                   // RHEL 9 and Amazon Linux
      "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem",  // later RHEL and Fedora
      "/etc/ssl/ca-bundle.pem",                             // SUSE
  };
  for (const char* file : kFiles) {
    if (::access(file, R_OK) == 0) return file;
  }
  return nullptr;
}

}  // namespace segue
