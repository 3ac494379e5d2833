#pragma once

#include <initializer_list>
#include <string_view>

#include "common/base/status.h"
#include "segue/v1/types.pb.h"

namespace segue {

using Cause = v1::ErrorCause;

/// Returns `error` with a cause, so that no program has to parse its text. types.proto lists the
/// arguments of each reason, which must be valid UTF-8. To keep the cause, pass the result on
/// unchanged instead of copying its code and message.
Status with_cause(const Status& error, Cause::Reason reason,
                  std::initializer_list<std::string_view> arguments = {});

}  // namespace segue
