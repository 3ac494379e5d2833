#include "router/login/login_cache.h"

#include <fmt/format.h>
#include <sodium.h>

#include <cstddef>

#include "common/crypto/password.h"

namespace segue::router {

namespace {

constexpr std::size_t kMaxCachedLogins = 16 << 10;

}  // namespace

LoginCache::LoginCache() : key_(new_password()) {}

void LoginCache::add_right(const Credentials& credentials, const std::string& hash) {
  if (right_.size() >= kMaxCachedLogins) right_.clear();
  if (trusted_.size() >= kMaxCachedLogins) trusted_.clear();
  right_[credentials.user] = {hash, digest(credentials.password, hash)};
  trusted_.emplace(credentials.address, credentials.user);
}

void LoginCache::add_wrong(const Credentials& credentials, const std::string& hash) {
  if (wrong_.size() >= kMaxCachedLogins) wrong_.clear();
  wrong_.insert(digest_of_attempt(credentials, hash));
}

LoginCache::Verdict LoginCache::look_up(const Credentials& credentials,
                                        const std::string& hash) const {
  if (compare(credentials, hash) == Verdict::kRight) return Verdict::kRight;
  return wrong_.contains(digest_of_attempt(credentials, hash)) ? Verdict::kWrong
                                                               : Verdict::kUnknown;
}

LoginCache::Verdict LoginCache::look_up_if_trusted(const Credentials& credentials,
                                                   const std::string& hash) {
  const auto trust = trusted_.find({credentials.address, credentials.user});
  if (trust == trusted_.end()) return Verdict::kUnknown;
  const Verdict verdict = compare(credentials, hash);
  if (verdict != Verdict::kRight) trusted_.erase(trust);
  return verdict;
}

LoginCache::Verdict LoginCache::compare(const Credentials& credentials,
                                        const std::string& hash) const {
  // Compute the digest first, so that the time taken does not reveal which users are cached.
  const std::string given = digest(credentials.password, hash);
  const auto known = right_.find(credentials.user);
  if (known == right_.end() || known->second.hash != hash) return Verdict::kUnknown;
  return sodium_memcmp(given.data(), known->second.digest.data(), given.size()) == 0
             ? Verdict::kRight
             : Verdict::kWrong;
}

std::string LoginCache::digest_of_attempt(const Credentials& credentials,
                                          const std::string& hash) const {
  return digest(credentials.password, fmt::format("{} {} {} {}", hash, credentials.address,
                                                  credentials.user.size(), credentials.user));
}

std::string LoginCache::digest(const std::string& password, const std::string& context) const {
  const std::string input = context + '\0' + password;
  std::string out(crypto_generichash_BYTES, '\0');
  crypto_generichash(reinterpret_cast<unsigned char*>(out.data()), out.size(),
                     reinterpret_cast<const unsigned char*>(input.data()), input.size(),
                     reinterpret_cast<const unsigned char*>(key_.data()), key_.size());
  return out;
}

}  // namespace segue::router
