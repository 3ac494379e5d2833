#include "router/login/login_cache.h"

#include <sodium.h>

#include <cstddef>

#include "common/catalog/password.h"

namespace segue::router {

namespace {

constexpr std::size_t kMaxCachedLogins = 16 << 10;

}  // namespace

LoginCache::LoginCache() : key_(new_password()) {}

void LoginCache::add(const Credentials& credentials, const std::string& hash) {
  if (digests_.size() >= kMaxCachedLogins) digests_.clear();
  if (trusted_.size() >= kMaxCachedLogins) trusted_.clear();
  digests_[credentials.user] = digest(credentials.password, hash);
  trusted_.emplace(credentials.address, credentials.user);
}

bool LoginCache::matches(const Credentials& credentials, const std::string& hash) const {
  // Compute the digest first, so that the time taken does not reveal which users are cached.
  const std::string given = digest(credentials.password, hash);
  const auto known = digests_.find(credentials.user);
  return known != digests_.end() &&
         sodium_memcmp(given.data(), known->second.data(), given.size()) == 0;
}

bool LoginCache::matches_trusted(const Credentials& credentials, const std::string& hash) {
  const auto trust = trusted_.find({credentials.address, credentials.user});
  if (trust == trusted_.end()) return false;
  if (matches(credentials, hash)) return true;
  trusted_.erase(trust);
  return false;
}

std::string LoginCache::digest(const std::string& password, const std::string& hash) const {
  const std::string input = hash + '\0' + password;
  std::string out(crypto_generichash_BYTES, '\0');
  crypto_generichash(reinterpret_cast<unsigned char*>(out.data()), out.size(),
                     reinterpret_cast<const unsigned char*>(input.data()), input.size(),
                     reinterpret_cast<const unsigned char*>(key_.data()), key_.size());
  return out;
}

}  // namespace segue::router
