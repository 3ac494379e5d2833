#pragma once

#include <cstdint>
#include <string_view>

namespace segue {

/// Returns when the first certificate in the PEM text expires, in Unix milliseconds. Returns 0 if
/// there is no certificate. Thread-safe.
std::int64_t certificate_expiry_ms(std::string_view pem);

}  // namespace segue
