#include "common/catalog/pattern.h"

#define PCRE2_CODE_UNIT_WIDTH 8
#include <fmt/format.h>
#include <pcre2.h>
#include <re2/re2.h>

#include <algorithm>
#include <array>
#include <cstdlib>
#include <string>

#include "segue/check.h"

namespace segue {
namespace {

template <typename Object>
using Pcre2Pointer = std::unique_ptr<Object, void (*)(Object*)>;

constexpr std::uint32_t kMaxBacktrackingKiB = 1024;
constexpr std::int64_t kWorkPerBacktrackingStep = 3;
// The approximate size of one PCRE2 instruction with its callout.
constexpr std::size_t kPcre2BytesPerStep = 8;

int usual_steps(std::string_view expression) {
  return static_cast<int>(expression.size()) + 24;
}

/// Compiles with enough memory for a program of `steps` instructions and its DFA cache. When the
/// cache runs out, RE2 uses a slower matcher that still takes linear time.
std::unique_ptr<re2::RE2> compile_re2(std::string_view expression, int steps) {
  re2::RE2::Options options;
  options.set_log_errors(false);
  options.set_max_mem(std::min((24 << 10) + 384 * steps, 1 << 20));
  return std::make_unique<re2::RE2>(re2::StringPiece(expression.data(), expression.size()),
                                    options);
}

/// Compiles with memory in proportion to the program's size, which the first attempt guesses.
std::unique_ptr<re2::RE2> compile_re2(std::string_view expression) {
  const int guess = usual_steps(expression);
  auto compiled = compile_re2(expression, guess);
  if (compiled->error_code() == re2::RE2::ErrorPatternTooLarge) {
    compiled = compile_re2(expression, Pattern::kMaxSteps);
  }
  const int steps = compiled->ProgramSize();
  if (steps <= 2 * guess || steps > Pattern::kMaxSteps) return compiled;
  auto fitted = compile_re2(expression, steps);
  return fitted->ok() ? std::move(fitted) : std::move(compiled);
}

/// Counts the work of a backtracking match. PCRE2's own limit would not bound it, because that
/// limit restarts at each position of the text and ignores the bytes that a repetition passes.
struct BacktrackingMeter {
  std::int64_t left = 0;
  std::int64_t item_cost = 1;
  std::int64_t position = 0;

  static int on_item(pcre2_callout_block* block, void* data) {
    auto& meter = *static_cast<BacktrackingMeter*>(data);
    const auto reached = static_cast<std::int64_t>(block->current_position);
    meter.left -= meter.item_cost + std::abs(reached - std::exchange(meter.position, reached));
    return meter.left < 0 ? PCRE2_ERROR_CALLOUT : 0;
  }
};

Status invalid_pattern(const std::string& why) {
  return Status(Code::kPreconditionFailed, "invalid regular expression: " + why);
}

}  // namespace

/// Exactly one of `linear` and `backtracking` is set.
struct Pattern::Program {
  std::unique_ptr<re2::RE2> linear;
  Pcre2Pointer<pcre2_code> backtracking{nullptr, pcre2_code_free};
  int steps = 0;
  int repeated_steps = 0;  // the steps that the expression's length does not account for
  std::uint32_t groups = 0;

  Status compile_backtracking(std::string_view expression) {
    int error = 0;
    PCRE2_SIZE offset = 0;
    backtracking.reset(pcre2_compile(
        reinterpret_cast<PCRE2_SPTR>(expression.data()), expression.size(),
        PCRE2_AUTO_CALLOUT | PCRE2_NEVER_UTF | PCRE2_NEVER_UCP, &error, &offset, nullptr));
    if (backtracking == nullptr) {
      std::array<PCRE2_UCHAR, 256> why{};
      pcre2_get_error_message(error, why.data(), why.size());
      return invalid_pattern(
          fmt::format("{} at offset {}", reinterpret_cast<const char*>(why.data()), offset));
    }
    std::size_t bytes = 0;
    pcre2_pattern_info(backtracking.get(), PCRE2_INFO_SIZE, &bytes);
    pcre2_pattern_info(backtracking.get(), PCRE2_INFO_CAPTURECOUNT, &groups);
    steps = static_cast<int>(bytes / kPcre2BytesPerStep);
    return {};
  }
};

Result<Pattern> Pattern::compile(std::string_view expression) {
  if (expression.size() > kMaxBytes) {
    return Status(Code::kPreconditionFailed,
                  fmt::format("the regular expression has {} bytes; the limit is {}",
                              expression.size(), kMaxBytes));
  }
  auto program = std::make_shared<Program>();
  auto linear = compile_re2(expression);
  switch (linear->error_code()) {
    case re2::RE2::NoError:
      program->steps = linear->ProgramSize();
      program->repeated_steps = std::max(0, program->steps - 2 * usual_steps(expression));
      program->linear = std::move(linear);
      break;
    case re2::RE2::ErrorPatternTooLarge:
    case re2::RE2::ErrorRepeatSize:
    case re2::RE2::ErrorBadUTF8:
      return invalid_pattern(linear->error());
    default:
      SEGUE_RETURN_IF_ERROR(program->compile_backtracking(expression));
  }
  if (program->steps > kMaxSteps) {
    return Status(Code::kPreconditionFailed,
                  fmt::format("the regular expression compiles to {} steps, but the limit is {}; "
                              "use smaller repetition counts",
                              program->steps, kMaxSteps));
  }
  program->steps = std::max(program->steps, static_cast<int>(expression.size()));
  return Pattern(std::move(program));
}

Result<Pattern> Pattern::compile_small(std::string_view expression) {
  auto program = std::make_shared<Program>();
  SEGUE_RETURN_IF_ERROR(program->compile_backtracking(expression));
  if (program->steps > kMaxSteps) return invalid_pattern("it compiles to too many steps");
  return Pattern(std::move(program));
}

int Pattern::steps() const {
  return program_->steps;
}

Pattern::Match Pattern::match(std::string_view text) const {
  Work work;
  return match(text, work);
}

Pattern::Match Pattern::match(std::string_view text, Work& work) const {
  if (program_->linear != nullptr) {
    work.total += program_->repeated_steps * static_cast<std::int64_t>(text.size());
    return re2::RE2::PartialMatch(re2::StringPiece(text.data(), text.size()), *program_->linear)
               ? Match::kYes
               : Match::kNo;
  }
  const Pcre2Pointer<pcre2_match_context> context(pcre2_match_context_create(nullptr),
                                                  pcre2_match_context_free);
  const Pcre2Pointer<pcre2_match_data> data(pcre2_match_data_create(1, nullptr),
                                            pcre2_match_data_free);
  SEGUE_CHECK(context != nullptr && data != nullptr);
  const std::int64_t limit = std::min(work.backtracking_left, kMaxBacktracking);
  // Each backtracking point copies the positions of all groups.
  BacktrackingMeter meter{.left = limit, .item_cost = 1 + program_->groups / 16};
  pcre2_set_callout(context.get(), BacktrackingMeter::on_item, &meter);
  pcre2_set_heap_limit(context.get(), kMaxBacktrackingKiB);
  const int result = pcre2_match(program_->backtracking.get(),
                                 reinterpret_cast<PCRE2_SPTR>(text.empty() ? "" : text.data()),
                                 text.size(), 0, 0, data.get(), context.get());
  work.total += kWorkPerBacktrackingStep * (limit - meter.left);
  work.backtracking_left -= limit - meter.left;
  if (result >= 0) return Match::kYes;
  return result == PCRE2_ERROR_NOMATCH ? Match::kNo : Match::kUndecided;
}

}  // namespace segue
