#pragma once

#include <map>
#include <set>
#include <string>
#include <utility>

#include "router/login/credentials.h"

namespace segue::router {

/// Remembers verified passwords, so that repeated logins need no slow hash. Holds only digests
/// under a random key. Each digest covers the user's stored `hash`, so a password change
/// invalidates it. Not thread-safe.
class LoginCache {
 public:
  LoginCache();

  /// Records a successful login, and trusts its address for that user.
  void add(const Credentials& credentials, const std::string& hash);
  void forget(const std::string& user) { digests_.erase(user); }
  /// Returns true if the password is known to be right. The caller must throttle its calls, because
  /// each one tests a guess.
  bool matches(const Credentials& credentials, const std::string& hash) const;
  /// Like matches(), but also requires a trusted address. A mismatch ends the trust, so this needs
  /// no throttle: it allows one guess per successful login.
  bool matches_trusted(const Credentials& credentials, const std::string& hash);

 private:
  std::string digest(const std::string& password, const std::string& hash) const;

  const std::string key_;
  std::map<std::string, std::string> digests_;             // by user
  std::set<std::pair<std::string, std::string>> trusted_;  // address and user
};

}  // namespace segue::router
