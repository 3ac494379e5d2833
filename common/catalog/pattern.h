#pragma once

#include <cstddef>
#include <cstdint>
#include <memory>
#include <string_view>
#include <utility>

#include "common/base/status.h"

namespace segue {

/// A compiled regular expression with bounded matching work, so untrusted patterns are safe.
///
/// RE2 runs every expression that it supports, in linear time. PCRE2 runs the others, such as
/// lookahead, by backtracking with a limit. The limit counts steps, because a time limit would make
/// nodes disagree. Copies share the compiled program. Thread-safe.
class Pattern {
 public:
  /// Maximum length of an expression.
  static constexpr std::size_t kMaxBytes = 1024;
  /// Maximum number of instructions in a compiled expression, which bounds the matching cost per
  /// input byte. A short policy pattern such as (.?){999} could otherwise stall a node for seconds.
  static constexpr int kMaxSteps = 3000;
  /// Maximum work of one backtracking match, in items tried plus bytes passed.
  static constexpr std::int64_t kMaxBacktracking = 100'000;

  enum class Match : std::uint8_t {
    kNo,
    kYes,
    /// Backtracking reached its limit. The limit counts work, not time, so every process agrees.
    kUndecided,
  };

  /// Returns PRECONDITION_FAILED if the expression is invalid or too large.
  static Result<Pattern> compile(std::string_view expression);
  /// Like compile(), but always uses PCRE2. Its programs match more slowly, but are small enough
  /// for each session to have its own.
  static Result<Pattern> compile_small(std::string_view expression);
  /// Returns true if the expression is `.*`, with or without anchors. Detects no other equivalent.
  static bool matches_everything(std::string_view expression) {
    return expression == ".*" || expression == "^.*" || expression == ".*$" || expression == "^.*$";
  }

  /// Returns the number of compiled instructions or the expression's length, whichever is larger.
  /// It measures both the memory of the pattern and its matching cost per input byte.
  int steps() const;

  /// The work of a series of matches, in units of about 10 ns.
  struct Work {
    /// Includes backtracking, and an upper bound for the large programs that repetition counts
    /// produce. Other matches take about a microsecond, and add nothing.
    std::int64_t total = 0;
    /// The backtracking that further matches may do together.
    std::int64_t backtracking_left = kMaxBacktracking;
  };

  /// Searches for the pattern anywhere in `text`, and updates `work`. Use ^ and $ to anchor it.
  Match match(std::string_view text, Work& work) const;
  Match match(std::string_view text) const;

 private:
  struct Program;
  explicit Pattern(std::shared_ptr<const Program> program) : program_(std::move(program)) {}

  std::shared_ptr<const Program> program_;
};

}  // namespace segue
