// Fuzzes the parsers of tokens, of their claims and of signing keys. No input has a valid
// signature.
#include <cstdint>

#include "common/base/check.h"
#include "router/login/token.h"

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* bytes, std::size_t size) {
  namespace router = segue::router;
  const std::string_view input(reinterpret_cast<const char*>(bytes), size);
  segue::OauthConfig config;
  config.resource_server_id = "segue";
  config.issuer = "i";
  config.additional_scopes_keys = {"a.b"};
  config.scope_aliases = {"x=segue.read:*/*"};
  static const router::SigningKeys kKeys =
      router::parse_signing_keys(R"({"keys": [{"kty": "EC", "crv": "P-256",
      "x": "zwOX-3zJvmNLzukumDv7IvJiex-Qaa-ioXL5mGtG6y4",
      "y": "9luiBaPdKlFCLuR2CtrkLSptHGbdwgnQXb1lRhJO-GA"}]})")
          ->usable;
  SEGUE_CHECK(!router::verify_token(input, kKeys, config, 1000).is_ok());
  if (const auto keys = router::parse_signing_keys(input)) {
    for (const router::SigningKey& key : keys->usable) SEGUE_CHECK(!key.pem.empty());
  }

  const auto grant = router::read_token_claims(input, config, 1000);
  if (!grant) return 0;
  SEGUE_CHECK(!grant->account.name().empty() && !grant->subject.empty() &&
              grant->expires_ms > 1000);
  const segue::Users users;
  const router::Principal holder(std::make_shared<const router::TokenGrant>(*grant));
  const router::Rights rights(users, holder);
  if (rights.may_use_topic("/", segue::Users::Right::kRead, "amq.topic", "a.b")) {
    SEGUE_CHECK(rights.may("/", segue::Users::Right::kRead, "amq.topic") && rights.may_enter("/"));
  }
  return 0;
}
