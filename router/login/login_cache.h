#pragma once

#include <map>
#include <set>
#include <string>
#include <utility>

#include "router/login/credentials.h"

namespace segue::router {

/// Remembers the results of verifications, so that repeated logins need no slow hash. Holds only
/// digests under a random key. Each digest covers the user's stored `hash`, so a password change
/// invalidates it. Not thread-safe.
class LoginCache {
 public:
  enum class Verdict { kUnknown, kRight, kWrong };

  LoginCache();

  /// Records a successful login, and trusts its address for that user.
  void add_right(const Credentials& credentials, const std::string& hash);
  void add_wrong(const Credentials& credentials, const std::string& hash);
  void forget(const std::string& user) { right_.erase(user); }
  /// Returns kWrong only if this address has tried the same password before. The caller must
  /// throttle its calls, because each one tests a guess.
  Verdict look_up(const Credentials& credentials, const std::string& hash) const;
  /// Returns kUnknown unless the address is trusted. A mismatch ends the trust, so this allows one
  /// guess per successful login.
  Verdict look_up_if_trusted(const Credentials& credentials, const std::string& hash);

 private:
  struct Password {
    std::string hash;
    std::string digest;
  };

  /// Compares the password with the one that the user last logged in with.
  Verdict compare(const Credentials& credentials, const std::string& hash) const;
  std::string digest_of_attempt(const Credentials& credentials, const std::string& hash) const;
  std::string digest(const std::string& password, const std::string& context) const;

  const std::string key_;
  std::map<std::string, Password> right_;                  // by user
  std::set<std::string> wrong_;                            // digests of attempts
  std::set<std::pair<std::string, std::string>> trusted_;  // address and user
};

}  // namespace segue::router
