#pragma once

#include <cstddef>
#include <memory>
#include <string>
#include <string_view>

#include "common/base/status.h"

namespace re2 {
class RE2;
}

namespace segue {

/// A compiled RE2 regular expression. Matching takes linear time, so untrusted patterns are safe.
/// Copies share the compiled program. Thread-safe.
class Pattern {
 public:
  /// Maximum length of an expression.
  static constexpr std::size_t kMaxBytes = 1024;
  /// Maximum number of instructions in a compiled expression, which bounds the matching cost per
  /// input byte. A short policy pattern such as (.?){999} could otherwise stall a node for seconds.
  static constexpr int kMaxSteps = 3000;

  /// Compiles RE2 syntax, which has no backreferences or lookaround. Returns PRECONDITION_FAILED if
  /// the expression is invalid or too large.
  static Result<Pattern> compile(std::string_view expression);

  /// Returns the number of instructions in the compiled expression, a measure of the matching cost
  /// per input byte.
  int steps() const;

  /// Returns true if the pattern matches anywhere in `text`. Use ^ and $ to anchor it.
  bool matches(std::string_view text) const;

 private:
  explicit Pattern(std::shared_ptr<const re2::RE2> compiled) : compiled_(std::move(compiled)) {}

  std::shared_ptr<const re2::RE2> compiled_;
};

}  // namespace segue
