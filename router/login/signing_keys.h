#pragma once

#include <stop_token>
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

/// The signing keys that a provider publishes.
struct PublishedKeys {
  SigningKeys usable;
  std::vector<std::string> skipped = {};  // the id of each other signing key, and the reason
};

/// Parses a PEM public key, or a JSON Web Key Set (RFC 7517). A key is usable if it is for RSA
/// signatures of at least 2,048 bits or for ECDSA. There may be none. Returns INVALID_CONFIG for
/// any other text.
Result<PublishedKeys> parse_signing_keys(std::string_view text);

/// Reads the keys from oauth.keys_file or oauth.jwks_uri, or else from the URL in the issuer's
/// discovery document (OpenID Connect Discovery 1.0). Blocks for up to 30 seconds, or until about a
/// second after `stop`.
Result<PublishedKeys> load_signing_keys(const OauthConfig& config, const std::stop_token& stop);

}  // namespace segue::router
