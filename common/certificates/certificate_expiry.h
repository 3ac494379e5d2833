#pragma once

#include <cstdint>
#include <string_view>

namespace segue {

/// The period in which a certificate is valid, in Unix milliseconds. Both are 0 without one.
struct Validity {
  std::int64_t issued_ms = 0;
  std::int64_t expires_ms = 0;
};

/// Returns the validity of the first certificate in the PEM text. Thread-safe.
Validity certificate_validity(std::string_view pem);

}  // namespace segue
