#include "router/login/login_throttle.h"

#include <arpa/inet.h>
#include <netinet/in.h>

#include <chrono>

namespace segue::router {

namespace {

// The pause is short and does not grow, because legitimate clients may share the address.
constexpr Duration kPauseAfterFailedLogin = std::chrono::milliseconds(100);
constexpr Duration kFailedLoginRetention = std::chrono::seconds(30);

/// Returns the first 64 bits of an IPv6 address, since one host can choose the rest freely. Returns
/// any other address unchanged.
std::string network_of(const std::string& address) {
  in6_addr parsed{};
  if (inet_pton(AF_INET6, address.c_str(), &parsed) != 1 || IN6_IS_ADDR_V4MAPPED(&parsed)) {
    return address;
  }
  return "/" + std::string(reinterpret_cast<const char*>(&parsed), sizeof(parsed) / 2);
}

}  // namespace

std::optional<LoginThrottle::Rank> LoginThrottle::rank(const Credentials& credentials,
                                                       TimePoint now) const {
  const std::string network = network_of(credentials.address);
  const TimePoint failed = last_failure(network, "");
  if (now < failed + kPauseAfterFailedLogin) return std::nullopt;
  return Rank(failed, last_failure(network, credentials.user));
}

void LoginThrottle::on_failure(const Credentials& credentials, TimePoint now) {
  if (now >= next_sweep_) {
    next_sweep_ = now + kFailedLoginRetention;
    std::erase_if(failures_, [&](const auto& failure) {
      return now - failure.second > kFailedLoginRetention;
    });
  }
  const std::string network = network_of(credentials.address);
  failures_[{network, ""}] = now;
  failures_[{network, credentials.user}] = now;
}

TimePoint LoginThrottle::last_failure(const std::string& network, const std::string& user) const {
  const auto found = failures_.find({network, user});
  return found == failures_.end() ? TimePoint::min() : found->second;
}

}  // namespace segue::router
