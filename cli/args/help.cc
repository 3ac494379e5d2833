#include "cli/args/help.h"

#include <fmt/format.h>

#include <algorithm>

namespace segue::cli {

namespace {

constexpr std::size_t kHelpColumn = 28;
constexpr std::size_t kHelpWidth = 96;

// Word-wraps one line that starts at column `indent`.
std::string wrap_line(std::string_view text, std::size_t indent) {
  std::string out;
  while (indent + text.size() > kHelpWidth) {
    const std::size_t space = text.rfind(' ', kHelpWidth - indent);
    if (space == std::string_view::npos) break;
    out.append(text.substr(0, space)).append("\n").append(indent, ' ');
    text.remove_prefix(space + 1);
  }
  return out.append(text);
}

std::string help_row(const std::string& name, std::string_view help) {
  const bool fits = name.size() + 2 <= kHelpColumn;
  return fmt::format("{}{:{}}{}\n", fits ? "" : name + "\n", fits ? name : "", kHelpColumn,
                     wrap_line(help, kHelpColumn));
}

}  // namespace

std::string usage_text(const OptionTable& table) {
  std::string out = table.options().empty() ? "" : " [OPTIONS]";
  for (const auto& entry : table.positionals()) {
    const std::string name = entry.name + (entry.variadic ? "..." : "");
    out += entry.required ? " " + name : fmt::format(" [{}]", name);
  }
  return out;
}

std::string options_help(const OptionTable& table, bool describes_globals) {
  std::string out = table.positionals().empty() ? "" : "\nArguments:\n";
  for (const auto& entry : table.positionals()) out += help_row("  " + entry.name, entry.help);
  std::string own;
  std::string global;
  for (const auto& entry : table.options()) {
    const std::string letter = entry.letter != 0 ? fmt::format("-{},", entry.letter) : "";
    if (entry.global && !describes_globals) {
      global += (global.empty() ? "  --" : ", --") + entry.name;
    } else {
      (entry.global ? global : own) +=
          help_row(fmt::format("  {:3} --{} {}", letter, entry.name, entry.value), entry.help);
    }
  }
  if (!own.empty()) out += "\nOptions:\n" + own;
  if (global.empty()) return out;
  return describes_globals
             ? fmt::format("{}\nGlobal options:\n{}", out, global)
             : fmt::format("{}\nGlobal options (see `segue help --all`):\n{}\n", out, global);
}

std::string wrap_paragraphs(std::string_view text) {
  std::string out;
  while (!text.empty()) {
    const std::string_view line = text.substr(0, std::min(text.find('\n'), text.size() - 1) + 1);
    out += line.starts_with(' ') ? std::string(line) : wrap_line(line, 0);
    text.remove_prefix(line.size());
  }
  return out;
}

}  // namespace segue::cli
