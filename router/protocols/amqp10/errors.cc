#include "router/protocols/amqp10/errors.h"

#include <fmt/format.h>

#include "common/base/utf8.h"
#include "common/rules/catalog_checks.h"

namespace segue::router::amqp10 {

namespace {

constexpr std::pair<Code, std::string_view> kConditions[] = {
    {Code::kContentTooLarge, "amqp:link:message-size-exceeded"},
    {Code::kConnectionForced, "amqp:connection:forced"},
    {Code::kAccessRefused, "amqp:unauthorized-access"},
    {Code::kNotFound, "amqp:not-found"},
    {Code::kResourceLocked, "amqp:resource-locked"},
    {Code::kPreconditionFailed, "amqp:precondition-failed"},
    {Code::kFrameError, "amqp:connection:framing-error"},
    {Code::kResourceError, "amqp:resource-limit-exceeded"},
    {Code::kQueueFull, "amqp:resource-limit-exceeded"},
    {Code::kShardBlocked, "amqp:resource-limit-exceeded"},
    {Code::kNotAllowed, "amqp:not-allowed"},
    {Code::kNotImplemented, "amqp:not-implemented"},
    {kPublishRefused, "amqp:unauthorized-access"},
    {kDecodeError, "amqp:decode-error"},
    {kInvalidField, "amqp:invalid-field"},
    {kIllegalState, "amqp:illegal-state"},
    {kResourceDeleted, "amqp:resource-deleted"},
    {kHandleInUse, "amqp:session:handle-in-use"},
    {kUnattachedHandle, "amqp:session:unattached-handle"},
    {kTransferLimitExceeded, "amqp:link:transfer-limit-exceeded"},
};

std::string_view condition_of(Code code) {
  for (const auto& [known, condition] : kConditions) {
    if (known == code) return condition;
  }
  return "amqp:internal-error";
}

}  // namespace

Status malformed(std::string_view what) {
  return Status(
      kDecodeError,
      fmt::format("the {} has a field of the wrong type, or lacks a mandatory one", what));
}

Status unsupported(std::string_view features, std::string_view advice) {
  return Status(Code::kNotImplemented,
                fmt::format("{} are not supported over AMQP 1.0; {}", features, advice));
}

Status internal_exchange_refusal(const v1::ErrorCause& cause, std::string_view vhost) {
  return Status(kPublishRefused, fmt::format("forbidden to publish to internal {} in vhost {}",
                                             cause.arguments(0), quoted_name(vhost)));
}

void append_error(Encoder& encoder, const Status& error, std::string_view queue) {
  constexpr std::size_t kMaxTextBytes = 350;
  if (error.is_ok()) return void(encoder.null());
  const std::size_t room = kMaxTextBytes - std::min(queue.size(), kMaxTextBytes);
  const std::string description(utf8_prefix(printable(error.message()), room));
  encoder.described(Descriptor::kError).list([&] {
    encoder.symbol(condition_of(error.code())).string(description);
    if (queue.empty()) return;
    encoder.map([&] {
      encoder.symbol("queue").string(queue);
      encoder.symbol("reason").symbol(error.code() == Code::kQueueFull ? "maxlen" : "unavailable");
    });
  });
}

}  // namespace segue::router::amqp10
