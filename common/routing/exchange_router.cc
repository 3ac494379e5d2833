#include "common/routing/exchange_router.h"

#include <fmt/format.h>
#include <fmt/ranges.h>
#include <algorithm>
#include <array>
#include <cmath>
#include <string>

#include "common/messages/expiry.h"
#include "common/routing/direct_exchange.h"
#include "common/routing/fanout_exchange.h"
#include "common/routing/hash_exchange.h"
#include "common/routing/headers_exchange.h"
#include "common/routing/topic_exchange.h"
#include "common/text/suggestion.h"

namespace segue {
namespace {

struct ExchangeType {
  std::string_view name;
  std::unique_ptr<ExchangeRouter> (*make)(const FieldValues& arguments);
};

template <typename Router>
std::unique_ptr<ExchangeRouter> make_router(const FieldValues& /*arguments*/) {
  return std::make_unique<Router>();
}

std::unique_ptr<ExchangeRouter> make_hash_router(const FieldValues& arguments) {
  return std::make_unique<HashExchange>(arguments);
}

constexpr std::string_view kHeaders = "headers";
constexpr std::string_view kHash = "x-consistent-hash";
constexpr std::array<ExchangeType, 6> kTypes = {{{"direct", make_router<DirectExchange>},
                                                 {"fanout", make_router<FanoutExchange>},
                                                 {"topic", make_router<TopicExchange>},
                                                 {kHeaders, make_router<HeadersExchange>},
                                                 {kHash, make_hash_router},
                                                 {"x-modulus-hash", make_router<HashExchange>}}};
constexpr std::array<std::string_view, 2> kHashArguments = {"hash-header", "hash-property"};

const ExchangeType* find_type(std::string_view name) {
  const auto found = std::find_if(kTypes.begin(), kTypes.end(),
                                  [name](const ExchangeType& type) { return type.name == name; });
  return found == kTypes.end() ? nullptr : &*found;
}

Status no_such_type(std::string_view name) {
  constexpr std::size_t kMaxShown = 64;
  const std::vector<std::string_view> names = exchange_types();
  std::string message = fmt::format("there is no exchange type '{}'; the types are {}",
                                    name.substr(0, kMaxShown), fmt::join(names, ", "));
  if (const auto near = closest_match(name, names)) {
    message += fmt::format("; did you mean '{}'?", *near);
  }
  return {Code::kPreconditionFailed, std::move(message)};
}

}  // namespace

std::vector<std::string_view> exchange_types() {
  std::vector<std::string_view> names;
  names.reserve(std::size(kTypes) + 1);
  for (const ExchangeType& type : kTypes) names.push_back(type.name);
  names.push_back(kDelayedExchangeType);
  return names;
}

std::int64_t exchange_delay_ms(const v1::Properties& properties) {
  const FieldValues& fields = properties.headers();
  const auto found = fields.empty() ? fields.end() : fields.find(std::string(kDelayHeader));
  if (found == fields.end()) return 0;
  // JavaScript, JSON and a computed delay easily produce a floating-point number.
  if (const double fractional = found->second.double_value(); fractional > 0)
    return std::llround(std::ceil(std::min(fractional, static_cast<double>(kMaxExpirationMs))));
  const std::int64_t delay = found->second.has_string_value()
                                 ? parse_expiration(found->second.string_value()).value_or(0)
                                 : found->second.int_value();
  return std::clamp<std::int64_t>(delay, 0, kMaxExpirationMs);
}

void ExchangeRouter::match(const RoutedMessage& message, std::vector<RouteTarget>& targets) {
  targets.clear();
  for (std::size_t step = 0; step < step_count(message); ++step) match_step(message, step, targets);
  std::sort(targets.begin(), targets.end());
  targets.erase(std::unique(targets.begin(), targets.end()), targets.end());
}

std::string_view routing_type(std::string_view type, const FieldValues& arguments) {
  if (type != kDelayedExchangeType) return type;
  const auto found = arguments.find(std::string(kDelayedTypeArgument));
  return found == arguments.end() ? std::string_view() : found->second.string_value();
}

Result<std::unique_ptr<ExchangeRouter>> make_exchange_router(std::string_view type,
                                                             const FieldValues& arguments) {
  const ExchangeType* found = find_type(routing_type(type, arguments));
  if (found == nullptr) return no_such_type(type);
  return found->make(arguments);
}

Status check_exchange_type(std::string_view type, const FieldValues& arguments) {
  if (type == kDelayedExchangeType) {
    type = routing_type(type, arguments);
    if (find_type(type) == nullptr) {
      return {Code::kPreconditionFailed,
              "the argument 'x-delayed-type' must name another exchange type"};
    }
  }
  if (find_type(type) == nullptr) return no_such_type(type);
  return type == kHash ? HashExchange::check_arguments(arguments) : Status::ok();
}

Status check_exchange_binding(std::string_view type, std::string_view routing_key,
                              const FieldValues& arguments) {
  if (type == kHash) return HashExchange::check_binding(routing_key);
  if (type == kHeaders) return HeadersExchange::check(arguments);
  return {};
}

bool is_exchange_argument(std::string_view type, std::string_view name) {
  if (name == kAlternateExchange) return true;
  if (type == kDelayedExchangeType && name == kDelayedTypeArgument) return true;
  return (type == kHash || type == kDelayedExchangeType) &&
         std::find(kHashArguments.begin(), kHashArguments.end(), name) != kHashArguments.end();
}

std::string exchange_arguments(std::string_view type) {
  std::string list(kAlternateExchange);
  if (type == kDelayedExchangeType) return list + ", " + std::string(kDelayedTypeArgument);
  if (type != kHash) return list;
  for (const std::string_view argument : kHashArguments) list += ", " + std::string(argument);
  return list;
}

}  // namespace segue
