#include "cli/args/durability_option.h"

#include <fmt/format.h>

#include "common/base/utf8.h"
#include "common/config/config_values.h"

namespace segue::cli {

namespace {

constexpr std::int64_t kMaxSyncIntervalMs = 60'000;  // nodes enforce the same limit

}  // namespace

Result<client::Value> parse_durability(std::string_view text) {
  if (text == "sync") return client::Value("sync");
  const auto interval = parse_duration(fmt::format("{}{}", text, parse_count(text) ? "ms" : ""));
  const std::int64_t ms = interval ? interval->count() : 0;
  if (ms >= 1 && ms <= kMaxSyncIntervalMs) return client::Value(ms);
  return usage_error("expected sync or an interval from 1ms to 60s, got " + in_quotes(text));
}

}  // namespace segue::cli
