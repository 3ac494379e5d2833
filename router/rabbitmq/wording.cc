#include "router/rabbitmq/wording.h"

#include <fmt/format.h>

#include <algorithm>
#include <charconv>
#include <optional>
#include <utility>

#include "common/rules/catalog_checks.h"
#include "common/rules/queue_arguments.h"
#include "router/base/errors.h"
#include "router/rabbitmq/strings.h"

namespace segue::router::rabbitmq {

namespace {

using Kind = QueueArgument::Kind;

/// Removes the quotes from an argument of a cause.
std::string_view unquoted(std::string_view argument) {
  const bool is_quoted = argument.size() >= 2 && argument.front() == '\'';
  return is_quoted ? argument.substr(1, argument.size() - 2) : argument;
}

std::optional<std::int64_t> integer_of(std::string_view value) {
  std::int64_t number = 0;
  const auto [end, error] = std::from_chars(value.data(), value.data() + value.size(), number);
  if (error != std::errc() || end != value.data() + value.size()) return std::nullopt;
  return number;
}

/// Returns RabbitMQ's name for the type of a value that describe() has formatted, or nothing for a
/// rare type. An integer's width is not kept, so this assumes the one that most clients use.
std::string_view type_of(std::string_view value) {
  if (value.starts_with('\'')) return "longstr";
  if (value == "true" || value == "false") return "bool";
  const std::optional<std::int64_t> number = integer_of(value);
  if (!number) return {};
  return std::in_range<std::int32_t>(*number) ? "signedint" : "long";
}

/// Describes two quoted values of an attribute. An empty value is not set.
std::string difference_of(std::string_view attribute, const std::string& requested,
                          const std::string& current) {
  if (!requested.empty() && !current.empty())
    return fmt::format("received {} but current is {}", requested, current);
  const std::string& value = requested.empty() ? current : requested;
  const QueueArgument* const known = find_queue_argument(unquoted(attribute));
  const bool is_name = known == nullptr || known->kind == Kind::kName;
  const std::string_view type = is_name ? "" : type_of(unquoted(value));
  const std::string typed =
      fmt::format("the value {} of type '{}'", value, type.empty() ? "longstr" : type);
  return requested.empty() ? "received none but current is " + typed
                           : fmt::format("received {} but current is none", typed);
}

/// Returns RabbitMQ's term for what is wrong with `value`, or nothing if it has none.
std::string defect_of(const QueueArgument& argument, std::string_view value) {
  const std::string_view type = type_of(value);
  if (type.empty()) return {};
  if (argument.kind == Kind::kNumber || argument.kind == Kind::kTime) {
    const std::optional<std::int64_t> number = integer_of(value);
    if (!number) return fmt::format("\"expected integer, got {}\"", type);
    if (*number < argument.min)
      return fmt::format("{{value_{},{}}}", *number == 0 ? "zero" : "negative", *number);
    if (*number <= argument.max) return {};
    return fmt::format("{{{},{}}}",
                       argument.kind == Kind::kTime ? "value_too_large" : "max_value_exceeded",
                       *number);
  }
  if (type != (argument.kind == Kind::kBoolean ? "bool" : "longstr"))
    return fmt::format("{{unacceptable_type,{}}}", type);
  if (argument.name == kQueueType.name) return fmt::format("\"unsupported queue type {}\"", value);
  if (argument.name == kDeadLetterRoutingKey.name && unquoted(value).size() <= kMaxShortString)
    return "routing_key_but_no_dlx_defined";
  const bool is_word = std::ranges::find(argument.words, unquoted(value)) != argument.words.end();
  return argument.name == kOverflow.name && !is_word ? "invalid_overflow" : "";
}

/// Describes an invalid argument of `object`. `queue_type` is set if the value is valid, but not
/// for that type of queue.
std::string invalid_argument_text(const std::string& object, const std::string& name,
                                  const std::string& value, const std::string& allowed,
                                  const std::string& queue_type) {
  const std::string advice = fmt::format("it is {}; it must be {}", value, allowed);
  const std::string start = fmt::format("invalid arg {} for {}", name, object);
  if (!queue_type.empty())
    return fmt::format("{} of queue type rabbit_{}_queue; {}", start, queue_type, advice);
  const std::string_view type = type_of(value);
  const bool names_exchange =
      unquoted(name) == kDeadLetterExchange.name || unquoted(name) == "alternate-exchange";
  if (names_exchange && !type.empty() && type != "longstr")
    return fmt::format("invalid type '{}' for arg {} in {}; {}", type, name, object, advice);
  static constexpr QueueArgument kConsumerPriority{"x-priority", Kind::kNumber, INT64_MIN,
                                                   INT64_MAX};
  const QueueArgument* const known = unquoted(name) == kConsumerPriority.name
                                         ? &kConsumerPriority
                                         : find_queue_argument(unquoted(name));
  const std::string defect = known == nullptr ? "" : defect_of(*known, value);
  return fmt::format("{}: {}{}{}", start, defect, defect.empty() ? "" : "; ", advice);
}

/// Returns RabbitMQ's term for what is wrong with a message's expiration.
std::string expiration_defect(std::string_view value) {
  std::int64_t number = 0;
  const auto [end, error] = std::from_chars(value.data(), value.data() + value.size(), number);
  if (error == std::errc::invalid_argument) return "no_integer";
  const std::string_view rest = value.substr(static_cast<std::size_t>(end - value.data()));
  if (!rest.empty()) return fmt::format("{{leftover_string,\"{}\"}}", rest);
  return fmt::format("{{value_{},{}}}", value.starts_with('-') ? "negative" : "too_large", value);
}

}  // namespace

std::string error_text(const Cause& cause, const std::string& text, std::string_view vhost) {
  const auto argument = [&](int index) {
    return index < cause.arguments_size() ? cause.arguments(index) : std::string();
  };
  const std::string place = quoted_name(vhost);
  const std::string object = fmt::format("{} in vhost {}", argument(0), place);
  switch (cause.reason()) {
    case Cause::NO_SUCH_OBJECT:
      return "no " + object;
    case Cause::ATTRIBUTE_DIFFERS:
      return fmt::format("inequivalent arg {} for {}: {}", argument(1), object,
                         difference_of(argument(1), argument(2), argument(3)));
    case Cause::INVALID_ARGUMENT:
      return invalid_argument_text(object, argument(1), argument(2), argument(3), argument(4));
    case Cause::RESERVED_NAME:
      return fmt::format("{} name {} contains reserved prefix 'amq.*'", argument(0), argument(1));
    case Cause::DEFAULT_EXCHANGE:
      return "operation not permitted on the default exchange";
    case Cause::IN_USE:
      return object + " in use";
    case Cause::NOT_EMPTY:
      return object + " not empty";
    case Cause::EXCLUSIVE_QUEUE:
      return "cannot obtain exclusive access to locked " + object +
             ". It could be originally declared on another connection or the exclusive property "
             "value does not match that of the original declaration.";
    case Cause::EXCLUSIVE_CONSUMER:
      return object + " in exclusive use";
    case Cause::INTERNAL_EXCHANGE:
      return "cannot publish to internal " + object;
    case Cause::INVALID_EXPIRATION:
      return fmt::format(
          "invalid expiration {}: {}; it must be an integer from 0 to {} (milliseconds)",
          argument(0), expiration_defect(unquoted(argument(0))), kMaxExpirationMs);
    case Cause::NO_PERMISSION:
      return fmt::format("{} access to {} refused for user {}", argument(2), object, argument(1));
    case Cause::NO_VHOST_ACCESS:
      return fmt::format("access to vhost {} refused for user {}", place, argument(0));
    case Cause::NO_SUCH_VHOST:
      // This is the only text in which RabbitMQ does not quote the name.
      return fmt::format("vhost {} not found", unquoted(place));
    case Cause::VHOST_DELETED:
      return fmt::format("vhost {} is deleted", place);
    case Cause::CLOSED_BY_OPERATOR:
      return argument(0).empty() ? "Closed via management plugin" : argument(0);
    case Cause::ROUTER_SHUTDOWN:
      return "broker forced connection closure with reason 'shutdown'";
    default:
      return text;
  }
}

Status translate_error(const v1::Error& error, std::string_view vhost) {
  const auto code = static_cast<Code>(error.code());
  return Status(code == Code::kContentTooLarge ? Code::kPreconditionFailed : code,
                error_text(error.cause(), error.text(), vhost),
                error.has_cause() ? std::make_shared<Cause>(error.cause()) : nullptr);
}

std::string unsupported_by_stream_text(std::string_view method, std::string_view queue,
                                       std::string_view vhost) {
  return fmt::format("{} not supported by stream queues queue {} in vhost {}", method,
                     quoted_name(queue), quoted_name(vhost));
}

std::string invalid_property_text(std::string_view property, std::string_view queue,
                                  std::string_view vhost) {
  return fmt::format("invalid property '{}' for queue {} in vhost {}", property, quoted_name(queue),
                     quoted_name(vhost));
}

std::string queue_limit_text(std::string_view queue, std::string_view vhost, std::uint64_t limit) {
  return fmt::format("cannot declare queue {}: queue limit in vhost {} ({}) is reached",
                     quoted_name(queue), quoted_name(vhost), limit);
}

}  // namespace segue::router::rabbitmq
