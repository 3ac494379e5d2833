#include "router/amqp/errors.h"

#include <fmt/core.h>
#include <re2/re2.h>

#include "common/base/utf8.h"
#include "router/amqp/wire.h"
#include "router/base/errors.h"

namespace segue::router::amqp {

namespace {

/// Replaces a whole error text. The replacement uses RE2's syntax, and {} for the virtual host.
struct Wording {
  RE2 pattern;
  const char* replacement;
};

std::string_view name_of(Code code) {
  if (code == kCommandInvalid) return "COMMAND_INVALID";
  if (code == kUnexpectedFrame) return "UNEXPECTED_FRAME";
  return code_name(code);
}

}  // namespace

bool is_channel_error(Code code) {
  return code >= Code::kAccessRefused && code <= Code::kPreconditionFailed;
}

bool is_temporary(Code code) {
  return code == Code::kShardUnavailable || code == Code::kCatalogUnavailable ||
         code == Code::kTimeout || code == Code::kShardBlocked;
}

std::string rabbitmq_wording(std::string text, std::string_view vhost) {
  static const Wording kWordings[] = {
      {{"^(?:there is )?no (queue|exchange) ('.*')(?:; declare it first)?$"},
       "no \\1 \\2 in vhost {}"},
      {{"^(\\w+ '.*') exists and differs in ('.*'): wanted not set, current value is '?(.*?)'?; "
        "declare .*"},
       "inequivalent arg \\2 for \\1 in vhost {}: received none but current is the value '\\3'"},
      {{"^(\\w+ '.*') exists and differs in ('.*'): wanted '?(.*?)'?, current value is not set; "
        ".*"},
       "inequivalent arg \\2 for \\1 in vhost {}: received the value '\\3' but current is none"},
      {{"^(\\w+ '.*') exists and differs in ('.*'): wanted '?(.*?)'?, current value is "
        "'?(.*?)'?; declare .*"},
       "inequivalent arg \\2 for \\1 in vhost {}: received '\\3' but current is '\\4'"},
      {{"^(queue '.*') is exclusive to another session.*"},
       "cannot obtain exclusive access to locked \\1 in vhost {}. It could be originally declared "
       "on another connection."},
      {{"^(\\w+ '.*') is (in use|not empty).*"}, "\\1 in vhost {} \\2"},
      {{"^the default exchange cannot .*"}, "operation not permitted on the default exchange"},
      {{"^(exchange '.*') is internal: .*"}, "cannot publish to internal \\1 in vhost {}"},
      {{"^the message's expiration is ('.*'); .*"}, "invalid expiration \\1"},
      {{"^argument ('.*?') of (\\w+ '.*') (is .*; it must be .*)"},
       "invalid arg \\1 for \\2 in vhost {}: it \\3"},
      {{"^(\\w+) ('.*'): names that begin with 'amq.' are reserved$"},
       "\\1 name \\2 contains reserved prefix 'amq.*'"},
      {{"^(queue '.*') has .*an exclusive consumer.*"}, "\\1 in vhost {} in exclusive use"},
      {{"^(user '.*') has no (\\w+) permission for (\\w+ '.*') in virtual host .*"},
       "\\2 access to \\3 in vhost {} refused for \\1"},
      {{"^(user '.*') has no permissions in virtual host .*"},
       "access to vhost {} refused for \\1"},
      {{"^no virtual host '(.*)'; create .*"}, "vhost \\1 not found"},
      {{"^virtual host '.*' was deleted$"}, "vhost {} is deleted"},
      {{"^closed by an operator$"}, "Closed via management plugin"},
      {{"^closed by an operator: (.*)"}, "\\1"},
      {{"^the router is shutting down; .*"},
       "broker forced connection closure with reason 'shutdown'"},
  };
  std::string place = in_quotes(vhost);
  RE2::GlobalReplace(&place, "\\\\", "\\\\\\\\");
  for (const auto& [pattern, replacement] : kWordings) {
    if (RE2::Replace(&text, pattern, fmt::format(fmt::runtime(replacement), place))) break;
  }
  return text;
}

Status translate_error(const v1::Error& error, std::string_view vhost) {
  const auto code = static_cast<Code>(error.code());
  return Status(code == Code::kContentTooLarge ? Code::kPreconditionFailed : code,
                rabbitmq_wording(error.text(), vhost));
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
  if (text.size() <= kMaxShortString) return text;
  text.resize(kMaxShortString - kEllipsis.size());
  while (!is_utf8(text)) text.pop_back();
  return text.append(kEllipsis);
}

}  // namespace segue::router::amqp
