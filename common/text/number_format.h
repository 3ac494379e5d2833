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

}  // namespace segue
