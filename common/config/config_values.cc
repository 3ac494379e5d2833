#include "common/config/config_values.h"

#include <fmt/format.h>
#include <algorithm>
#include <array>
#include <charconv>
#include <limits>
#include <span>

#include "common/config/config_problems.h"

namespace segue {
namespace {

struct Unit {
  std::string_view name;
  std::uint64_t factor;
};

constexpr std::array<Unit, 9> kSizeUnits = {{{"TiB", 1ull << 40},
                                             {"GiB", 1ull << 30},
                                             {"MiB", 1ull << 20},
                                             {"KiB", 1ull << 10},
                                             {"TB", 1'000'000'000'000},
                                             {"GB", 1'000'000'000},
                                             {"MB", 1'000'000},
                                             {"KB", 1000},
                                             {"B", 1}}};
constexpr std::array<Unit, 5> kDurationUnits = {
    {{"d", 86'400'000}, {"h", 3'600'000}, {"m", 60'000}, {"s", 1000}, {"ms", 1}}};

constexpr std::string_view kSizeExpected = "a size such as 64MiB, 1GB or 4096 (bytes)";
constexpr std::string_view kDurationExpected = "a duration such as 500ms, 30s, 5m, 2h or 1d";
constexpr std::string_view kCountExpected = "an integer";

/// Parses digits, an optional space and a unit. `unitless` is the multiplier when the unit is
/// omitted. If `unitless` is 0, every number except 0 requires a unit.
Result<std::uint64_t> parse_with_unit(std::string_view text, std::span<const Unit> units,
                                      std::uint64_t unitless, std::string_view expected) {
  std::uint64_t number = 0;
  const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), number);
  if (error == std::errc::result_out_of_range) {
    return unexpected_value(std::string(expected) + " below 2^64", text);
  }
  if (error != std::errc()) return unexpected_value(expected, text);
  std::string_view rest = text.substr(static_cast<std::size_t>(end - text.data()));
  if (rest.empty()) {
    if (unitless == 0 && number != 0)
      return unexpected_value(std::string(expected) + " with a unit", text);
    return number * unitless;
  }
  if (rest.starts_with(' ')) rest.remove_prefix(1);
  for (const Unit& unit : units) {
    if (rest != unit.name) continue;
    if (number > std::numeric_limits<std::uint64_t>::max() / unit.factor) {
      return unexpected_value(std::string(expected) + " below 2^64", text);
    }
    return number * unit.factor;
  }
  return unexpected_value(expected, text);
}

std::string format_with_unit(std::uint64_t number, std::span<const Unit> units) {
  if (number == 0) return "0";
  for (const Unit& unit : units) {
    if (number % unit.factor == 0)
      return std::to_string(number / unit.factor) + std::string(unit.name);
  }
  return std::to_string(number);
}

}  // namespace

Status unexpected_value(std::string_view expected, std::string_view found) {
  return {Code::kInvalidConfig, fmt::format("expected {}, found {}", expected, in_quotes(found))};
}

bool is_alphanumeric(std::string_view text, std::string_view others) {
  return std::ranges::all_of(text, [others](char letter) {
    return (letter >= 'a' && letter <= 'z') || (letter >= 'A' && letter <= 'Z') ||
           (letter >= '0' && letter <= '9') || others.find(letter) != std::string_view::npos;
  });
}

bool has_control_character(std::string_view text) {
  return std::ranges::any_of(text, [](unsigned char byte) { return byte < 0x20 || byte == 0x7F; });
}

Result<std::uint64_t> parse_size(std::string_view text) {
  return parse_with_unit(text, kSizeUnits, 1, kSizeExpected);
}

Result<std::chrono::milliseconds> parse_duration(std::string_view text) {
  SEGUE_ASSIGN_OR_RETURN(ms, parse_with_unit(text, kDurationUnits, 0, kDurationExpected));
  constexpr std::uint64_t kMax = std::numeric_limits<std::int64_t>::max();
  if (ms > kMax) return unexpected_value(kDurationExpected, text);
  return std::chrono::milliseconds(static_cast<std::int64_t>(ms));
}

Result<std::uint64_t> parse_count(std::string_view text) {
  return parse_with_unit(text, {}, 1, kCountExpected);
}

std::string format_size(std::uint64_t bytes) {
  // Excludes the unit "B", so that a plain byte count has no suffix.
  return format_with_unit(bytes, std::span(kSizeUnits).first(8));
}

std::string format_duration(std::chrono::milliseconds duration) {
  const auto ms = static_cast<std::uint64_t>(duration.count());
  return format_with_unit(ms, kDurationUnits);
}

Status check_id(std::string_view text) {
  constexpr std::size_t kMaxId = 64;
  if (!text.empty() && text.size() <= kMaxId && is_alphanumeric(text, "_-")) return Status::ok();
  return unexpected_value("1 to 64 of the characters a-z A-Z 0-9 _ -", text);
}

std::string_view url_origin(std::string_view url) {
  const std::size_t scheme = url.find("://");
  return scheme == std::string_view::npos ? ""
                                          : url.substr(0, url.find_first_of("/?#", scheme + 3));
}

bool is_secure_url(std::string_view url) {
  const std::string_view origin = url_origin(url);
  if (origin.find_first_of("@\\ ;'") != std::string_view::npos) return false;
  for (const std::string local : {"http://localhost", "http://127.0.0.1", "http://[::1]"}) {
    if (origin == local || origin.starts_with(local + ":")) return true;
  }
  return origin.starts_with("https://");
}

}  // namespace segue
