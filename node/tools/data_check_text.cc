#include "node/tools/data_check_text.h"

#include <algorithm>
#include <array>
#include <cstdio>
#include <string_view>

#include "common/base/utf8.h"
#include "common/text/json_output.h"

namespace segue::node {

namespace {

using storage::CheckFinding;

constexpr std::size_t kColumns = 6;
using Row = std::array<std::string, kColumns>;  // the last column: what was found

std::string grouped(std::uint64_t number) {
  std::string digits = std::to_string(number);
  for (std::size_t at = digits.size(); at > 3;) digits.insert(at -= 3, ",");
  return digits;
}

std::string counted_grouped(std::uint64_t number, const char* noun) {
  return grouped(number) + " " + noun + (number == 1 ? "" : "s");
}

std::size_t width(const std::string& cell) {
  return static_cast<std::size_t>(
      std::count_if(cell.begin(), cell.end(), [](char byte) { return (byte & 0xC0) != 0x80; }));
}

Row row_of(const CheckFinding& finding) {
  return {
      finding.kind == CheckFinding::Kind::kProblem ? "PROBLEM" : "note",
      data_check_printable(finding.file),
      finding.offset ? std::to_string(*finding.offset) : "-",
      finding.queue.empty() ? "-" : data_check_printable(finding.queue),
      (finding.sequence ? std::to_string(*finding.sequence) : "-") +
          (finding.messages > 1 ? " (" + counted_grouped(finding.messages, "message") + ")" : ""),
      data_check_printable(finding.what)};
}

std::string table(const std::vector<CheckFinding>& findings) {
  std::vector<Row> rows{{"KIND", "FILE", "OFFSET", "QUEUE", "SEQUENCE", "WHAT"}};
  for (const CheckFinding& finding : findings) rows.push_back(row_of(finding));
  std::array<std::size_t, kColumns> widths{};
  for (const Row& row : rows) {
    for (std::size_t i = 0; i < kColumns; ++i) widths[i] = std::max(widths[i], width(row[i]));
  }
  std::string text;
  for (const Row& row : rows) {
    for (std::size_t i = 0; i + 1 < kColumns; ++i) {
      text += row[i] + std::string(widths[i] - width(row[i]) + 2, ' ');
    }
    text += row[kColumns - 1] + "\n";
  }
  return text;
}

}  // namespace

std::string amount_of_bytes(std::uint64_t bytes) {
  constexpr std::array kUnits{"B", "KiB", "MiB", "GiB", "TiB"};
  auto amount = static_cast<double>(bytes);
  std::size_t unit = 0;
  for (; amount >= 1024 && unit + 1 < kUnits.size(); ++unit) amount /= 1024;
  std::array<char, 32> text;
  std::snprintf(text.data(), text.size(), unit == 0 ? "%.0f %s" : "%.1f %s", amount, kUnits[unit]);
  return text.data();
}

std::string data_check_printable(std::string_view text) {
  std::string shown;
  for (std::size_t at = 0; at < text.size();) {
    const Utf8Character character = next_utf8(text.substr(at));
    const bool shows = character.valid && character.code_point >= 0x20 &&
                       (character.code_point < 0x7F || character.code_point >= 0xA0);
    if (shows) {
      shown += text.substr(at, character.size);
    } else {
      for (const char byte : text.substr(at, character.size)) {
        std::array<char, 8> escape;
        std::snprintf(escape.data(), escape.size(), "\\x%02X", static_cast<unsigned char>(byte));
        shown += escape.data();
      }
    }
    at += character.size;
  }
  return shown;
}

std::string data_check_amount(const storage::CheckTotals& totals) {
  return counted_grouped(totals.files, "file") + ", " +
         counted_grouped(totals.messages, "message") + ", " + amount_of_bytes(totals.bytes);
}

std::string data_check_text(const DataCheckResult& result) {
  const storage::CheckTotals& totals = result.totals;
  std::string text;
  if (!result.findings.empty()) text = table(result.findings);
  if (result.left_out > 0) text += "(" + counted_grouped(result.left_out, "more finding") + ")\n";
  if (!text.empty()) text += "\n";
  std::array<char, 32> seconds;
  std::snprintf(seconds.data(), seconds.size(), "%.1f s", result.seconds);
  return text + counted_grouped(totals.problems, "problem") + ", " +
         counted_grouped(totals.notes, "note") + ": " + counted_grouped(totals.nodes, "node") +
         ", " + data_check_amount(totals) + ", " +
         counted_grouped(totals.log_records, "log record") +
         (totals.log_records > 0 ? " (whose messages are not counted)" : "") + " in " +
         seconds.data() + "\n";
}

std::string data_check_finding_json(const CheckFinding& finding) {
  JsonWriter json;
  json.begin_object();
  json.field("kind", finding.kind == CheckFinding::Kind::kProblem ? "problem" : "note");
  json.field("file", finding.file);
  const auto optional = [&](const char* name, const std::optional<std::uint64_t>& number) {
    json.key(name);
    number ? json.value(*number) : json.null();
  };
  optional("offset", finding.offset);
  json.field("queue", finding.queue);
  optional("sequence", finding.sequence);
  json.field("messages", finding.messages).field("what", finding.what);
  return json.end_object().take();
}

std::string data_check_json(const DataCheckResult& result) {
  const storage::CheckTotals& totals = result.totals;
  JsonWriter json;
  json.begin_object().field("directory", result.directory);
  json.field("nodes", totals.nodes).field("files", totals.files);
  json.field("messages", totals.messages).field("log_records", totals.log_records);
  json.field("bytes", totals.bytes).field("problems", totals.problems);
  json.field("notes", totals.notes).field("lost_messages", totals.lost_messages);
  json.field("left_out", result.left_out).key("findings").begin_array();
  for (const CheckFinding& finding : result.findings) json.raw(data_check_finding_json(finding));
  return json.end_array().end_object().take() + "\n";
}

}  // namespace segue::node
