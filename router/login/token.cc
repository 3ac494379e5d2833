#include "router/login/token.h"

#include <fmt/format.h>
#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/rsa.h>
#include <strings.h>

#include <algorithm>
#include <charconv>
#include <jwt/algorithm.hpp>
#include <map>
#include <memory>
#include <nlohmann/json.hpp>
#include <set>
#include <sstream>

#include "common/base/utf8.h"
#include "common/catalog/user_tags.h"
#include "common/crypto/base64.h"
#include "common/json/reader/json_members.h"

namespace segue::router {

namespace {

// Allows for a provider whose clock is ahead, because many set "nbf" to the time of issue.
constexpr std::int64_t kNotBeforeLeewayMs = 10'000;
constexpr std::size_t kMaxTokenUserBytes = 255;
// Substituted claims could otherwise make a pattern far larger than its token.
constexpr std::size_t kMaxScopePatternBytes = 1024;
constexpr std::size_t kMaxScopes = 256;

Status bad_token(std::string_view reason) {
  return Status(Code::kAccessRefused, fmt::format("the token {}", reason));
}

// ---- the signature

/// Verifies an RSASSA-PSS signature (RFC 7518, section 3.5) with OpenSSL, because the JWT library
/// lacks this algorithm.
template <const EVP_MD* (*Digest)()>
jwt::verify_result_t verify_pss(jwt::string_view pem, jwt::string_view signed_part,
                                jwt::string_view signature) {
  const auto bytes = [](const auto& text) {
    return reinterpret_cast<const unsigned char*>(text.data());
  };
  const std::string decoded = base64url_decode({signature.data(), signature.size()}).value_or("");
  const std::unique_ptr<BIO, decltype(&BIO_free)> input(
      BIO_new_mem_buf(pem.data(), static_cast<int>(pem.size())), BIO_free);
  const std::unique_ptr<EVP_PKEY, decltype(&EVP_PKEY_free)> key(
      input ? PEM_read_bio_PUBKEY(input.get(), nullptr, nullptr, nullptr) : nullptr, EVP_PKEY_free);
  const std::unique_ptr<EVP_MD_CTX, decltype(&EVP_MD_CTX_free)> context(EVP_MD_CTX_new(),
                                                                        EVP_MD_CTX_free);
  EVP_PKEY_CTX* settings = nullptr;  // owned by `context`
  const bool valid =
      key && context &&
      EVP_DigestVerifyInit(context.get(), &settings, Digest(), nullptr, key.get()) == 1 &&
      EVP_PKEY_CTX_set_rsa_padding(settings, RSA_PKCS1_PSS_PADDING) > 0 &&
      EVP_PKEY_CTX_set_rsa_pss_saltlen(settings, RSA_PSS_SALTLEN_DIGEST) > 0 &&
      EVP_DigestVerify(context.get(), bytes(decoded), decoded.size(), bytes(signed_part),
                       signed_part.size()) == 1;
  return {valid, std::error_code()};
}

/// Requires a `signature` of valid base64url, because the library does not check that.
bool has_signature(const std::string& algorithm, const std::string& pem,
                   const std::string& signed_part, const std::string& signature) {
  using Verify = jwt::verify_result_t (*)(jwt::string_view, jwt::string_view, jwt::string_view);
  // jwt::decode() would refuse the type "at+jwt" of RFC 9068, so only the signature is left to the
  // library. No symmetric algorithm may be listed, or a public key would serve as its secret.
  static const std::map<std::string, Verify> kAlgorithms = {
      {"RS256", jwt::PEMSign<jwt::algo::RS256>::verify},
      {"RS384", jwt::PEMSign<jwt::algo::RS384>::verify},
      {"RS512", jwt::PEMSign<jwt::algo::RS512>::verify},
      {"PS256", verify_pss<EVP_sha256>},
      {"PS384", verify_pss<EVP_sha384>},
      {"PS512", verify_pss<EVP_sha512>},
      {"ES256", jwt::PEMSign<jwt::algo::ES256>::verify},
      {"ES384", jwt::PEMSign<jwt::algo::ES384>::verify},
      {"ES512", jwt::PEMSign<jwt::algo::ES512>::verify}};
  try {
    const auto [valid, error] = kAlgorithms.at(algorithm)(pem, signed_part, signature);
    ERR_clear_error();
    return valid && !error;
  } catch (const std::exception&) {
    return false;
  }
}

Status check_signature(const JsonValue& header, const std::string& signed_part,
                       const std::string& signature, const SigningKeys& keys,
                       const OauthConfig& config) {
  Members members(header, "");
  const std::string algorithm = members.text("alg", "");
  const bool accepted = config.algorithms.empty()
                            ? algorithm == "RS256" || algorithm == "PS256" || algorithm == "ES256"
                            : std::ranges::count(config.algorithms, algorithm) > 0;
  if (!accepted)
    return bad_token(fmt::format("uses the algorithm {}, which oauth.algorithms does not allow",
                                 in_quotes(algorithm, 16)));
  if (members.has("crit")) return bad_token("requires an extension that Segue does not have");
  const std::string id = members.text("kid", "");
  auto key = std::ranges::find(keys, id, &SigningKey::id);
  if (key == keys.end() && keys.size() == 1 && (id.empty() || keys[0].id.empty()))
    key = keys.begin();
  if (key == keys.end()) return Status(Code::kNotFound, "the token is signed with an unknown key");
  if (has_signature(algorithm, key->pem, signed_part, signature)) return {};
  // A key without an id, or a token without one, cannot show that the key has been rotated.
  return Status(id.empty() || key->id.empty() ? Code::kNotFound : Code::kAccessRefused,
                "the token has a wrong signature");
}

// ---- the claims

std::optional<std::int64_t> time_claim_ms(const JsonValue& claims, const char* name) {
  const JsonValue* const value = find_member(claims, name);
  if (value == nullptr || !value->is_number()) return std::nullopt;
  return static_cast<std::int64_t>(std::clamp(value->get<double>(), 0.0, 1e12) * 1000);
}

/// Adds the strings at `path`, whose dots select members. Arrays are searched. A string in an array
/// is one value, such as a group's name. Any other string is a list of words.
void collect_values(const JsonValue& value, std::string_view path, bool in_array,
                    std::set<std::string>& values) {
  if (value.is_array()) {
    for (const JsonValue& item : value) collect_values(item, path, true, values);
  } else if (path.empty() && value.is_string()) {
    if (in_array) return void(values.insert(*as_string(value)));
    std::istringstream text(*as_string(value));
    for (std::string word; text >> word;) values.insert(word);
  } else if (const JsonValue* const whole = path.empty() ? nullptr : find_member(value, path)) {
    collect_values(*whole, "", in_array, values);  // the name of a claim can be a URL with dots
  } else if (const std::size_t dot = path.find('.'); dot != std::string_view::npos) {
    if (const JsonValue* const first = find_member(value, path.substr(0, dot)))
      collect_values(*first, path.substr(dot + 1), in_array, values);
  }
}

/// Refuses a token that was not issued for this cluster.
Status check_audience(const JsonValue& claims, const OauthConfig& config) {
  const std::string& claim = config.audience_claim;
  std::set<std::string> audiences;
  // Only `scope` is a list of words. Any other string is one value, as it is in an array.
  collect_values(claims, claim, claim != "scope", audiences);
  if (audiences.contains(config.resource_server_id)) return {};
  if (audiences.empty())
    return bad_token(fmt::format("lacks the claim {}; see oauth.audience_claim", in_quotes(claim)));
  return bad_token(fmt::format("lacks the audience {} in its claim {}",
                               in_quotes(config.resource_server_id), in_quotes(claim)));
}

/// Returns the token's scopes for this cluster, with aliases expanded and without their prefix.
std::vector<std::string> scopes_of(const JsonValue& claims, const OauthConfig& config) {
  std::set<std::string> words;
  collect_values(claims, "scope", false, words);
  for (const std::string& key : config.additional_scopes_keys)
    collect_values(claims, key, false, words);
  std::set<std::string> expanded;
  for (const std::string& alias : config.scope_aliases) {
    const std::size_t equals = alias.rfind('=');
    if (words.contains(alias.substr(0, equals)))
      collect_values(alias.substr(equals + 1), "", false, expanded);
  }
  words.merge(expanded);
  const std::string prefix = config.scope_prefix.empty()     ? config.resource_server_id + "."
                             : config.scope_prefix == "none" ? ""
                                                             : config.scope_prefix;
  std::vector<std::string> scopes;
  for (const std::string& word : words) {
    if (word.starts_with(prefix)) scopes.push_back(word.substr(prefix.size()));
  }
  return scopes;
}

/// Returns nullopt if the pattern is malformed, or names a claim that is empty or not a string. A
/// substituted claim is literal text, even if it has an asterisk.
std::optional<ScopePattern> parse_scope_pattern(std::string_view text, const JsonValue& claims) {
  ScopePattern pattern{{""}};
  for (std::size_t bytes = 0; !text.empty();) {
    std::string literal(1, text[0]);
    std::size_t used = 1;
    if (text[0] == '*') {
      pattern.parts.emplace_back();
      literal.clear();
    } else if (text[0] == '%') {
      used = 3;
      unsigned char byte = 0;
      if (text.size() < used ||
          std::from_chars(text.data() + 1, text.data() + used, byte, 16).ptr != text.data() + used)
        return std::nullopt;
      literal[0] = static_cast<char>(byte);
    } else if (text.starts_with("{vhost}")) {
      text.remove_prefix(text.find('}') + 1);
      pattern.parts.back() += ScopePattern::kVhostMark;
      continue;
    } else if (text[0] == '{') {
      used = text.find('}') + 1;
      const JsonValue* const claim =
          used == 0 ? nullptr : find_member(claims, text.substr(1, used - 2));
      if (claim == nullptr || !claim->is_string() || as_string(*claim)->empty())
        return std::nullopt;
      literal = *as_string(*claim);
      pattern.has_wildcard_claim |= has_wildcard_word(literal);
    }
    bytes += literal.size();
    if (bytes > kMaxScopePatternBytes ||
        literal.find(ScopePattern::kVhostMark) != std::string::npos)
      return std::nullopt;
    pattern.parts.back() += literal;
    text.remove_prefix(used);
  }
  return pattern;
}

/// Adds a scope to `grant`. Ignores one that it does not understand, which then grants nothing.
void add_scope(const std::string& scope, const JsonValue& claims, TokenGrant& grant) {
  static const std::map<std::string, Users::Right> kRights = {
      {"configure", Users::Right::kConfigure},
      {"write", Users::Right::kWrite},
      {"read", Users::Right::kRead}};
  const std::size_t colon = scope.find(':');
  if (colon == std::string::npos) return;
  const std::string kind = scope.substr(0, colon);
  const std::string value = scope.substr(colon + 1);
  if (kind == "tag" && !value.empty()) {
    if (value == kAdministratorTag) grant.account.set_administrator(true);
    grant.account.add_tags(value);
  }
  if (!kRights.contains(kind)) return;
  std::vector<ScopePattern> patterns;
  std::istringstream parts(value + "/");
  for (std::string part; std::getline(parts, part, '/');) {
    std::optional<ScopePattern> pattern = parse_scope_pattern(part, claims);
    if (!pattern) return;
    patterns.push_back(*std::move(pattern));
  }
  if (patterns.size() != 2 && patterns.size() != 3) return;
  grant.scopes.push_back({kRights.at(kind), patterns[0], patterns[1],
                          patterns.size() == 3 ? std::optional(patterns[2]) : std::nullopt});
}

/// Returns the first of the named claims that is a string and not empty, or else `fallback`.
std::string first_claim(const JsonValue& claims, const std::vector<std::string>& names,
                        std::string fallback) {
  for (const std::string& name : names) {
    const JsonValue* const value = find_member(claims, name);
    if (value != nullptr && value->is_string() && !as_string(*value)->empty())
      return *as_string(*value);
  }
  return fallback;
}

/// Refuses a token whose header or claims declare a type that is no bearer access token. Providers
/// have many names for access tokens, so unknown types pass.
Status check_token_type(const JsonValue& part) {
  const std::string type = first_claim(part, {"typ", "token_use"}, "");
  for (const char* other :
       {"id", "refresh", "offline", "logout", "dpop", "id_token+jwt", "logout+jwt", "dpop+jwt"}) {
    if (strcasecmp(type.substr(type.rfind('/') + 1).c_str(), other) == 0)
      return bad_token(fmt::format("has the type {}; send a bearer access token", in_quotes(type)));
  }
  return {};
}

/// Refuses a token whose claims show that it is no bearer access token.
Status check_token_purpose(const JsonValue& claims) {
  const auto has = [&](const char* name) { return find_member(claims, name) != nullptr; };
  const auto has_in = [&](const char* name, const char* member) {
    return has(name) && find_member(*find_member(claims, name), member) != nullptr;
  };
  // Some providers copy the nonce into access tokens, but those have scopes or a type.
  if (has("at_hash") || has("c_hash") ||
      (has("nonce") && !has("scope") && !has("scp") && !has("typ")))
    return bad_token("is an ID token; send an access token");
  if (has_in("events", "http://schemas.openid.net/event/backchannel-logout"))
    return bad_token("is a logout token; send an access token");
  if (has_in("cnf", "jkt"))
    return bad_token("requires a DPoP proof, which Segue cannot check; send a bearer token");
  return check_token_type(claims);
}

}  // namespace

Result<TokenGrant> read_token_claims(std::string_view json, const OauthConfig& config,
                                     std::int64_t now_ms) {
  const Result<JsonValue> parsed = parse_json(json);
  if (!parsed || !parsed->is_object()) return bad_token("has malformed claims");
  const JsonValue& claims = *parsed;
  const std::string issuer = Members(claims, "").text("iss", "");
  if (issuer != config.issuer)
    return bad_token(fmt::format("has the issuer {} instead of oauth.issuer", in_quotes(issuer)));
  SEGUE_RETURN_IF_ERROR(check_audience(claims, config));
  const std::optional<std::int64_t> expires_ms = time_claim_ms(claims, "exp");
  if (!expires_ms) return bad_token("has no expiry time");
  if (*expires_ms <= now_ms) return bad_token("has expired");
  if (find_member(claims, "nbf") != nullptr &&
      time_claim_ms(claims, "nbf").value_or(INT64_MAX) > now_ms + kNotBeforeLeewayMs) {
    return bad_token("is not valid yet; check the clocks of the router and the provider");
  }
  SEGUE_RETURN_IF_ERROR(check_token_purpose(claims));
  TokenGrant grant;
  grant.expires_ms = *expires_ms;
  const std::string subject = first_claim(claims, {"sub", "client_id"}, "");
  grant.account.set_name(first_claim(claims, config.preferred_username_claims, subject));
  const std::string& name = grant.account.name();
  if (name.empty() || name.size() > kMaxTokenUserBytes)
    return bad_token("names no user of 1 to 255 bytes in sub or client_id");
  grant.subject = printable((subject.empty() ? name : subject).substr(0, kMaxTokenUserBytes));
  const std::vector<std::string> scopes = scopes_of(claims, config);
  // Without a prefix, a token's unrelated scopes are listed too, so count only those that are kept.
  for (const std::string& scope : scopes) {
    add_scope(scope, claims, grant);
    if (grant.scopes.size() > kMaxScopes)
      return bad_token(fmt::format("has more than {} scopes", kMaxScopes));
  }
  return grant;
}

Result<TokenGrant> verify_token(std::string_view token, const SigningKeys& keys,
                                const OauthConfig& config, std::int64_t now_ms) {
  const std::size_t first_dot = token.find('.');
  const std::size_t last_dot = token.rfind('.');
  if (first_dot == last_dot) return bad_token("is malformed");
  const std::string signature(token.substr(last_dot + 1));
  const Result<JsonValue> header =
      parse_json(base64url_decode(token.substr(0, first_dot)).value_or(""));
  const std::optional<std::string> claims =
      base64url_decode(token.substr(first_dot + 1, last_dot - first_dot - 1));
  if (!header || !claims || base64url_decode(signature).value_or("").empty())
    return bad_token("is malformed or unsigned");
  SEGUE_RETURN_IF_ERROR(
      check_signature(*header, std::string(token.substr(0, last_dot)), signature, keys, config));
  SEGUE_RETURN_IF_ERROR(check_token_type(*header));
  return read_token_claims(*claims, config, now_ms);
}

}  // namespace segue::router
