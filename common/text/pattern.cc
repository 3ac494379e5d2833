#include "common/text/pattern.h"

#include <re2/re2.h>

#include <fmt/core.h>
#include <utility>

namespace segue {
namespace {

// Memory budget for one compiled regular expression and its DFA cache. When the cache runs out, RE2
// uses a slower matcher that still takes linear time.
constexpr std::int64_t kMaxMemory = 1 << 20;

}  // namespace

Result<Pattern> Pattern::compile(std::string_view expression) {
  if (expression.size() > kMaxBytes) {
    return Status(Code::kPreconditionFailed,
                  fmt::format("the regular expression has {} bytes; the limit is {}",
                              expression.size(), kMaxBytes));
  }
  re2::RE2::Options options;
  options.set_log_errors(false);
  options.set_max_mem(kMaxMemory);
  auto compiled = std::make_shared<const re2::RE2>(
      re2::StringPiece(expression.data(), expression.size()), options);
  if (compiled->ok() && compiled->ProgramSize() > kMaxSteps) {
    return Status(Code::kPreconditionFailed,
                  fmt::format("the regular expression compiles to {} steps, but the limit is {}; "
                              "use smaller repetition counts",
                              compiled->ProgramSize(), kMaxSteps));
  }
  if (compiled->ok()) return Pattern(std::move(compiled));
  return Status(Code::kPreconditionFailed, "invalid RE2 regular expression: " + compiled->error());
}

int Pattern::steps() const {
  return compiled_->ProgramSize();
}

bool Pattern::matches(std::string_view text) const {
  return re2::RE2::PartialMatch(re2::StringPiece(text.data(), text.size()), *compiled_);
}

}  // namespace segue
