#include "router/publish/property_checks.h"

#include <fmt/format.h>

#include <string>

#include "common/messages/expiry.h"
#include "router/base/errors.h"

namespace segue::router {

namespace {

std::optional<v1::Error> bad_expiration(const std::string& expiration) {
  if (expiration.empty() || parse_expiration(expiration)) return {};
  const Status error(
      Code::kPreconditionFailed,
      fmt::format(
          "the message's expiration is {}; it must be an integer from 0 to {} (milliseconds)",
          in_quotes(expiration), kMaxExpirationMs));
  return make_error(with_cause(error, Cause::INVALID_EXPIRATION, {in_quotes(expiration)}),
                    "expiration");
}

std::optional<v1::Error> bad_time(const char* name, const char* description, std::int64_t value,
                                  std::int64_t max) {
  if (value >= 0 && value <= max) return {};
  return make_error(
      Code::kPreconditionFailed, name,
      fmt::format("the message's {} is {}; it must be an integer from 0 to {} (milliseconds)",
                  description, value, max));
}

}  // namespace

std::optional<v1::Error> bad_property(const v1::Properties& properties) {
  if (auto error = bad_expiration(properties.expiration())) return error;
  if (auto error = bad_time("delay", "delay", properties.delay_ms(), kMaxExpirationMs)) {
    return error;
  }
  return bad_time("deliver_at", "delivery time", properties.deliver_at_ms(), kLatestDeliverAtMs);
}

}  // namespace segue::router
