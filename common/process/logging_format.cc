#include <array>
#include <charconv>
#include <cmath>

#include "common/json/writer/json_output.h"
#include "common/process/logging.h"
#include "common/text/time_text.h"

namespace segue {
namespace {

constexpr std::array<std::string_view, 6> kUpperNames = {"TRACE", "DEBUG", "INFO",
                                                         "WARN",  "ERROR", "OFF"};

void append_number(std::string& out, double number) {
  std::array<char, 32> buffer{};
  const auto end = std::to_chars(buffer.data(), buffer.data() + buffer.size(), number);
  out.append(buffer.data(), end.ptr);
}

bool needs_quotes(std::string_view value) {
  if (value.empty()) return true;
  for (const char raw : value) {
    const auto byte = static_cast<unsigned char>(raw);
    if (byte <= ' ' || byte >= 0x7F || byte == '"' || byte == '=' || byte == '\\') return true;
  }
  return false;
}

/// Appends the value of a field.
struct LogValueWriter {
  std::string& out;
  LogFormat format;

  void operator()(bool value) const { out += value ? "true" : "false"; }
  void operator()(std::int64_t value) const { out += std::to_string(value); }
  void operator()(std::uint64_t value) const { out += std::to_string(value); }
  void operator()(double value) const {
    if (format == LogFormat::kText || std::isfinite(value)) return append_number(out, value);
    out += "null";
  }
  void operator()(std::string_view value) const {
    if (format == LogFormat::kJson) {
      out += json_quoted(value, Escapes::kUnprintable);
    } else if (needs_quotes(value)) {
      out += json_quoted(value, Escapes::kBytes);
    } else {
      out += value;
    }
  }
};

}  // namespace

std::string format_text(const LogEvent& event) {
  std::string line;
  const LogValueWriter write{line, LogFormat::kText};
  append_time(line, event.wall_ms);
  line += ' ';
  line += kUpperNames.at(static_cast<std::size_t>(event.level));
  line += " event=";
  write(event.name);
  for (const LogField& field : event.fields) {
    line += ' ';
    write(field.name);
    line += '=';
    std::visit(write, field.value.variant());
  }
  return line;
}

std::string format_json(const LogEvent& event) {
  std::string line = "{\"time\":\"";
  const LogValueWriter write{line, LogFormat::kJson};
  append_time(line, event.wall_ms);
  line += "\",\"level\":\"";
  line += log_level_name(event.level);
  line += "\",\"event\":";
  write(event.name);
  for (const LogField& field : event.fields) {
    line += ',';
    write(field.name);
    line += ':';
    std::visit(write, field.value.variant());
  }
  line += '}';
  return line;
}

}  // namespace segue
