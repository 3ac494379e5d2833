#include "router/protocols/amqp/errors.h"

#include <fmt/format.h>

#include "common/base/utf8.h"
#include "router/rabbitmq/strings.h"

namespace segue::router::amqp {

namespace {

std::string_view name_of(Code code) {
  if (code == kCommandInvalid) return "COMMAND_INVALID";
  if (code == kUnexpectedFrame) return "UNEXPECTED_FRAME";
  return code_name(code);
}

}  // namespace

bool is_channel_error(Code code) {
  return code >= Code::kAccessRefused && code <= Code::kPreconditionFailed;
}

Code reply_code(Code code) {
  if (code == Code::kQueueFull || code == Code::kNoCredit || code == Code::kShardBlocked) {
    return Code::kResourceError;
  }
  return code >= Code::kShardUnavailable ? Code::kInternalError : code;
}

std::string reply_text(const Status& error) {
  constexpr std::string_view kEllipsis = "...";
  std::string text =
      fmt::format("{} - {}", name_of(reply_code(error.code())), printable(error.message()));
  if (text.size() <= rabbitmq::kMaxShortString) return text;
  text.resize(utf8_prefix(text, rabbitmq::kMaxShortString - kEllipsis.size()).size());
  return text.append(kEllipsis);
}

}  // namespace segue::router::amqp
