#include "cli/terminal/table_output.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <ctime>

#include "common/base/check.h"

namespace segue::cli {

namespace {

constexpr std::string_view kGap = "  ";

void append_cell(std::string& line, const std::string& cell, std::size_t width,
                 Table::Align align) {
  const std::string fill(width - std::min(width, display_width(cell)), ' ');
  if (align == Table::Align::kRight)
    line.append(fill).append(cell);
  else
    line.append(cell).append(fill);
}

}  // namespace

void Table::add(std::vector<std::string> cells) {
  SEGUE_CHECK(cells.size() == columns_.size());
  for (std::string& cell : cells) cell = printable(cell);
  rows_.push_back(std::move(cells));
}

std::string Table::text() const {
  std::vector<std::size_t> widths;
  for (std::size_t i = 0; i < columns_.size(); ++i) {
    std::size_t width = display_width(columns_[i].title);
    for (const auto& row : rows_) width = std::max(width, display_width(row[i]));
    widths.push_back(width);
  }
  std::string out;
  const auto append_line = [&](const auto& cell_of) {
    std::string line;
    for (std::size_t i = 0; i < columns_.size(); ++i) {
      if (i > 0) line += kGap;
      append_cell(line, cell_of(i), widths[i], columns_[i].align);
    }
    line.erase(line.find_last_not_of(' ') + 1);
    out += line + "\n";
  };
  append_line([&](std::size_t i) -> const std::string& { return columns_[i].title; });
  for (const auto& row : rows_) {
    append_line([&](std::size_t i) -> const std::string& { return row[i]; });
  }
  return out;
}

std::string ranges(const std::vector<std::uint32_t>& numbers) {
  std::string out;
  for (std::size_t i = 0; i < numbers.size();) {
    std::size_t last = i;
    while (last + 1 < numbers.size() && numbers[last + 1] == numbers[last] + 1) ++last;
    out += (out.empty() ? "" : ", ") + std::to_string(numbers[i]);
    if (last > i) out += (last == i + 1 ? ", " : "-") + std::to_string(numbers[last]);
    i = last + 1;
  }
  return out;
}

std::string local_time(std::int64_t wall_ms) {
  const std::time_t seconds = wall_ms / 1000;
  std::tm parts{};
  std::array<char, 64> text{};
  if (localtime_r(&seconds, &parts) == nullptr) return std::to_string(wall_ms);
  return {text.data(), std::strftime(text.data(), text.size(), "%F %T", &parts)};
}

std::string name_line(std::string_view name) {
  std::string out;
  while (!name.empty()) {
    const Utf8Character character = next_utf8(name);
    const std::string_view bytes = name.substr(0, character.size);
    name.remove_prefix(character.size);
    if (bytes == "\\") {
      out += "\\\\";
    } else if (character.valid && is_printable(character.code_point)) {
      out += bytes;
    } else {
      for (const char byte : bytes) {
        out += fmt::format("\\x{:02x}", static_cast<unsigned char>(byte));
      }
    }
  }
  return out;
}

std::size_t display_width(std::string_view text) {
  std::size_t width = 0;
  while (!text.empty()) {
    text.remove_prefix(next_utf8(text).size);
    ++width;
  }
  return width;
}

}  // namespace segue::cli
