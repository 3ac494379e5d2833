#pragma once

#include <cstdint>
#include <string>
#include <string_view>

namespace segue {

/// Formats `number` with thousands separators: "1,234,567".
std::string grouped(std::uint64_t number);

/// Formats a count with its noun: "1 queue", "2,000 queues". Requires a noun whose plural adds "s".
std::string counted(std::uint64_t number, std::string_view noun);

/// Formats a size in binary units, rounded to one decimal: "512 B", "1.5 MiB".
std::string human_bytes(std::uint64_t bytes);

/// Formats a duration like "2d 3h", "4m 10s" or "850ms".
std::string human_duration(std::uint64_t milliseconds);

/// Formats a non-negative rate like "0.4/s" or "1,200/s".
std::string human_rate(double per_second);

}  // namespace segue
