#pragma once

#include <cstddef>
#include <string>
#include <string_view>

#include "common/base/utf8.h"

namespace segue {

inline constexpr std::size_t kMaxFailureReasonBytes = 500;

/// Returns the start of a consumer's reason for a failure, as a dead letter stores it. The result
/// is valid UTF-8.
inline std::string failure_reason(std::string_view text) {
  std::string reason;
  while (!text.empty()) {
    const Utf8Character next = next_utf8(text);
    const std::string_view kept = next.valid ? text.substr(0, next.size) : "?";
    if (reason.size() + kept.size() > kMaxFailureReasonBytes) break;
    reason += kept;
    text.remove_prefix(next.size);
  }
  return reason;
}

}  // namespace segue
