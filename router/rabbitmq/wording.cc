#include "router/rabbitmq/wording.h"

#include <fmt/core.h>

#include "router/base/errors.h"

namespace segue::router::rabbitmq {

namespace {

/// Describes two values of an attribute. An empty value is not set.
std::string difference_of(const std::string& requested, const std::string& current) {
  if (requested.empty()) return "received none but current is the value " + current;
  if (current.empty()) return fmt::format("received the value {} but current is none", requested);
  return fmt::format("received {} but current is {}", requested, current);
}

}  // namespace

std::string error_text(const Cause& cause, const std::string& text, std::string_view vhost) {
  const auto argument = [&](int index) {
    return index < cause.arguments_size() ? cause.arguments(index) : std::string();
  };
  const std::string place = in_quotes(vhost);
  const std::string object = fmt::format("{} in vhost {}", argument(0), place);
  switch (cause.reason()) {
    case Cause::NO_SUCH_OBJECT:
      return "no " + object;
    case Cause::ATTRIBUTE_DIFFERS:
      return fmt::format("inequivalent arg {} for {}: {}", argument(1), object,
                         difference_of(argument(2), argument(3)));
    case Cause::INVALID_ARGUMENT:
      return fmt::format("invalid arg {} for {}: it is {}; it must be {}", argument(1), object,
                         argument(2), argument(3));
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
             ". It could be originally declared on another connection.";
    case Cause::EXCLUSIVE_CONSUMER:
      return object + " in exclusive use";
    case Cause::INTERNAL_EXCHANGE:
      return "cannot publish to internal " + object;
    case Cause::INVALID_EXPIRATION:
      return "invalid expiration " + argument(0);
    case Cause::NO_PERMISSION:
      return fmt::format("{} access to {} refused for user {}", argument(2), object, argument(1));
    case Cause::NO_VHOST_ACCESS:
      return fmt::format("access to vhost {} refused for user {}", place, argument(0));
    case Cause::NO_SUCH_VHOST:
      // This is the only text in which RabbitMQ does not quote the name.
      return fmt::format("vhost {} not found", place.substr(1, place.size() - 2));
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
                error_text(error.cause(), error.text(), vhost));
}

}  // namespace segue::router::rabbitmq
