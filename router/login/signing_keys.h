#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "common/base/status.h"
#include "common/config/config.h"

namespace segue::router {

/// A public key of the identity provider.
struct SigningKey {
  std::string id;  // the JWK's "kid". A key without one is tried for every token.
  std::string pem;
};
using SigningKeys = std::vector<SigningKey>;

/// Parses a PEM public key, or a JSON Web Key Set (RFC 7517). Skips the keys that are not for RSA
/// signatures of at least 2,048 bits or for ECDSA. Returns INVALID_CONFIG if none remains.
Result<SigningKeys> parse_signing_keys(std::string_view text);

/// Reads the keys from oauth.keys_file or oauth.jwks_uri, or else from the URL in the issuer's
/// discovery document (OpenID Connect Discovery 1.0). Blocks for several seconds at most.
Result<SigningKeys> load_signing_keys(const OauthConfig& config);

}  // namespace segue::router
