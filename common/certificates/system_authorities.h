#pragma once

namespace segue {

/// Returns the path of the PEM file with the certificate authorities that this system trusts, or
/// null if there is none in the usual places. Thread-safe.
///
/// OpenSSL and libcurl know only the path of the distribution that built them, and the release's
/// tarball runs Debian's builds on other distributions.
const char* system_authorities_file();

}  // namespace segue
