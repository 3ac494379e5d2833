#include "common/text/time_text.h"

#include <fmt/format.h>

#include <charconv>
#include <ctime>

namespace segue {

namespace {

using std::chrono::milliseconds;
using UtcTime = std::chrono::sys_time<milliseconds>;

/// The end of the year 9999. The limit keeps a time plus a delay from overflowing.
constexpr std::int64_t kLatestMs = 253'402'300'799'999;

Status invalid_time(std::string_view text) {
  return Status(
      Code::kInvalidConfig,
      fmt::format("invalid time '{}'; expected the form 2030-01-31T08:00:00Z or Unix milliseconds",
                  text));
}

bool read_number(std::string_view& text, std::size_t digits, int* number) {
  if (text.size() < digits) return false;
  const char* const end = text.data() + digits;
  const auto [stopped, error] = std::from_chars(text.data(), end, *number);
  if (error != std::errc() || stopped != end || *number < 0 || text.front() == '-') return false;
  text.remove_prefix(digits);
  return true;
}

bool skip(std::string_view& text, std::string_view one_of) {
  if (text.empty() || one_of.find(text.front()) == std::string_view::npos) return false;
  text.remove_prefix(1);
  return true;
}

bool read_fraction(std::string_view& text, int* ms) {
  if (!skip(text, ".")) return true;
  int scale = 100;
  while (scale > 0 && !text.empty() && text.front() >= '0' && text.front() <= '9') {
    *ms += (text.front() - '0') * scale;
    scale /= 10;
    text.remove_prefix(1);
  }
  return scale < 100;
}

bool read_zone(std::string_view& text, std::chrono::minutes* offset) {
  const int sign = text.starts_with('-') ? -1 : 1;
  if (skip(text, "Zz") || !skip(text, "+-")) return true;
  int hours = 0;
  int minutes = 0;
  if (!read_number(text, 2, &hours) || !skip(text, ":") || !read_number(text, 2, &minutes))
    return false;
  *offset = std::chrono::minutes(sign * (60 * hours + minutes));
  return hours < 24 && minutes < 60;
}

bool read_utc_time(std::string_view text, UtcTime* time) {
  int year = 0;
  int month = 0;
  int day = 0;
  int hour = 0;
  int minute = 0;
  int second = 0;
  int ms = 0;
  const bool read = read_number(text, 4, &year) && skip(text, "-") &&
                    read_number(text, 2, &month) && skip(text, "-") && read_number(text, 2, &day) &&
                    skip(text, "Tt ") && read_number(text, 2, &hour) && skip(text, ":") &&
                    read_number(text, 2, &minute) && skip(text, ":") &&
                    read_number(text, 2, &second) && read_fraction(text, &ms);
  std::chrono::minutes offset{0};
  if (!read || !read_zone(text, &offset) || !text.empty() || hour > 23 || minute > 59 ||
      second > 59)
    return false;
  const std::chrono::year_month_day date{std::chrono::year(year),
                                         std::chrono::month(static_cast<unsigned>(month)),
                                         std::chrono::day(static_cast<unsigned>(day))};
  if (!date.ok()) return false;
  *time = std::chrono::sys_days(date) + std::chrono::hours(hour) + std::chrono::minutes(minute) +
          std::chrono::seconds(second) + milliseconds(ms) - offset;
  return true;
}

}  // namespace

Result<UtcTime> parse_time(std::string_view text) {
  UtcTime time;
  std::int64_t ms = 0;
  const char* const end = text.data() + text.size();
  const auto [stopped, error] = std::from_chars(text.data(), end, ms);
  if (error == std::errc() && stopped == end) {
    if (ms < 1 || ms > kLatestMs) return invalid_time(text);
    return UtcTime(milliseconds(ms));
  }
  if (!read_utc_time(text, &time) || time <= UtcTime()) return invalid_time(text);
  return time;
}

void append_time(std::string& out, std::int64_t wall_ms) {
  std::int64_t seconds = wall_ms / 1000;
  std::int64_t ms = wall_ms % 1000;
  if (ms < 0) {
    ms += 1000;
    --seconds;
  }
  const std::time_t time = seconds;
  std::tm parts{};
  if (gmtime_r(&time, &parts) == nullptr) {
    out += fmt::format("{} ms since 1970", wall_ms);
    return;
  }
  out +=
      fmt::format("{:04}-{:02}-{:02}T{:02}:{:02}:{:02}.{:03}Z", std::int64_t{parts.tm_year} + 1900,
                  parts.tm_mon + 1, parts.tm_mday, parts.tm_hour, parts.tm_min, parts.tm_sec, ms);
}

}  // namespace segue
