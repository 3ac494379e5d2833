#include "common/catalog/password.h"

#include <sodium.h>

#include <array>
#include <optional>

#include "common/base/base64.h"
#include "common/base/check.h"
#include "common/base/utf8.h"

namespace segue {

namespace {

constexpr std::size_t kSaltBytes = 16;
constexpr std::size_t kMaxSaltBytes = 64;
constexpr std::size_t kDigestBytes = crypto_hash_sha256_BYTES;
constexpr std::size_t kNewPasswordLetters = 24;  // 142 bits of entropy

std::string digest(std::string_view salt, std::string_view password) {
  const auto bytes = [](std::string_view text) {
    return reinterpret_cast<const unsigned char*>(text.data());
  };
  crypto_hash_sha256_state state;
  crypto_hash_sha256_init(&state);
  crypto_hash_sha256_update(&state, bytes(salt), salt.size());
  crypto_hash_sha256_update(&state, bytes(password), password.size());
  std::array<unsigned char, kDigestBytes> out;
  crypto_hash_sha256_final(&state, out.data());
  return {reinterpret_cast<const char*>(out.data()), out.size()};
}

/// Returns the salt followed by the digest, or nullopt if `hash` is malformed.
std::optional<std::string> decoded(std::string_view hash) {
  std::optional<std::string> bytes = base64_decode(hash);
  const bool fits =
      bytes && bytes->size() > kDigestBytes && bytes->size() <= kMaxSaltBytes + kDigestBytes;
  return fits ? bytes : std::nullopt;
}

/// Initializes libsodium's random number generator. Idempotent.
void prepare() {
  SEGUE_CHECK(sodium_init() >= 0);
}

}  // namespace

Status check_password(std::string_view password) {
  const char* const wrong = password.empty()                      ? "is empty"
                            : password.size() > kMaxPasswordBytes ? "has more than 1,024 bytes"
                            : !is_utf8(password)                  ? "is not UTF-8"
                                                                  : nullptr;
  return wrong == nullptr ? Status() : Status(Code::kPreconditionFailed, wrong);
}

std::string hash_password(std::string_view password) {
  prepare();
  std::string salt(kSaltBytes, '\0');
  randombytes_buf(salt.data(), salt.size());
  return base64_encode(salt + digest(salt, password));
}

bool verify_password(std::string_view password, std::string_view hash) {
  const std::optional<std::string> bytes = decoded(hash);
  if (!bytes) return false;
  const std::string_view salt = std::string_view(*bytes).substr(0, bytes->size() - kDigestBytes);
  return sodium_memcmp(digest(salt, password).data(), bytes->data() + salt.size(), kDigestBytes) ==
         0;
}

Status check_password_hash(std::string_view hash) {
  if (decoded(hash)) return {};
  return Status(Code::kPreconditionFailed,
                "invalid password hash: expected the base64 of a salt (1 to 64 bytes) and a "
                "SHA-256 digest (32 bytes); generate one with `segue user hash`");
}

std::string new_password() {
  constexpr std::string_view kLetters =
      "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789";
  prepare();
  std::string password;
  while (password.size() < kNewPasswordLetters) {
    password += kLetters[randombytes_uniform(static_cast<std::uint32_t>(kLetters.size()))];
  }
  return password;
}

}  // namespace segue
