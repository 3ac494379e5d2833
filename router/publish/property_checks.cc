#include "router/publish/property_checks.h"

#include <fmt/format.h>

#include <algorithm>
#include <string>
#include <utility>

#include "common/messages/expiry.h"
#include "common/routing/exchange_router.h"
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

bool has_long_name(const FieldValues& fields);

bool has_long_name(const v1::FieldValue& value) {
  const auto& items = value.array_value().values();
  return has_long_name(value.table_value().fields()) ||
         std::any_of(items.begin(), items.end(),
                     [](const v1::FieldValue& item) { return has_long_name(item); });
}

bool has_long_name(const FieldValues& fields) {
  return std::any_of(fields.begin(), fields.end(), [](const auto& field) {
    return field.first.size() > kMaxPropertyBytes || has_long_name(field.second);
  });
}

std::optional<v1::Error> bad_length(const v1::Properties& properties) {
  // AMQP 1.0 has no such limit, and its consumers get the original encoding.
  if (!properties.amqp10_encoding().empty()) return {};
  const auto too_long = [](const char* name, const char* description) {
    return make_error(Code::kPreconditionFailed, name,
                      fmt::format("the message's {} is longer than {} bytes, which AMQP cannot "
                                  "deliver; put long texts into the value of a header",
                                  description, kMaxPropertyBytes));
  };
  for (const auto& [name, text] :
       {std::pair("content_type", &properties.content_type()),
        std::pair("content_encoding", &properties.content_encoding()),
        std::pair("correlation_id", &properties.correlation_id()),
        std::pair("reply_to", &properties.reply_to()),
        std::pair("message_id", &properties.message_id()), std::pair("type", &properties.type()),
        std::pair("user_id", &properties.user_id()), std::pair("app_id", &properties.app_id())}) {
    if (text->size() > kMaxPropertyBytes) return too_long(name, name);
  }
  if (has_long_name(properties.headers())) return too_long("headers", "longest header name");
  return {};
}

}  // namespace

std::optional<v1::Error> bad_property(const v1::Properties& properties) {
  if (auto error = bad_length(properties)) return error;
  if (auto error = bad_expiration(properties.expiration())) return error;
  if (auto error = bad_time("delay", "delay", properties.delay_ms(), kMaxExpirationMs)) {
    return error;
  }
  return bad_time("deliver_at", "delivery time", properties.deliver_at_ms(), kLatestDeliverAtMs);
}

}  // namespace segue::router
