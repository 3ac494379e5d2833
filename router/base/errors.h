#pragma once

#include <string>
#include <string_view>

#include "common/base/status.h"
#include "segue/v1/types.pb.h"

namespace segue::router {

/// Builds a protocol error. `entity` names the affected queue, exchange or field.
v1::Error make_error(Code code, std::string_view entity, std::string text);

v1::Error make_error(const Status& status, std::string_view entity);

/// Quotes an untrusted name for an error message. Truncates it after 80 bytes and escapes control
/// characters.
std::string in_quotes(std::string_view name);

}  // namespace segue::router

/// Declares `name` as the value of a Result, or returns its error from the enclosing function.
#define SEGUE_ASSIGN_OR_RETURN(name, expression)     \
  auto name##_result = (expression);                 \
  if (!name##_result) return name##_result.status(); \
  auto& name = *name##_result  // NOLINT(bugprone-macro-parentheses): a declaration
