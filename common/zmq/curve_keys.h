#pragma once

#include <string>
#include <string_view>
#include <vector>

namespace segue {

/// The keys for one end of a CurveZMQ connection (https://rfc.zeromq.org/spec/26/). Each key is 40
/// characters of Z85 text.
struct CurveKeys {
  /// This end's secret key. If it is empty, the connection is not encrypted.
  std::string secret_key = {};
  /// The public keys that the other end may have. A listener with an empty list admits every key.
  std::vector<std::string> peer_keys = {};
};

/// Returns a new random secret key.
std::string generate_secret_key();
/// Returns true if `text` has the format of a secret or public key.
bool is_curve_key(std::string_view text);
/// Derives the public key. Requires is_curve_key(secret_key).
std::string public_key_of(const std::string& secret_key);

}  // namespace segue
