#include "node/tools/data_check_text.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <ctime>
#include <string_view>

#include "common/base/utf8.h"
#include "common/json/writer/json_output.h"
#include "common/text/number_format.h"

namespace segue::node {

namespace {

using storage::CheckFinding;

constexpr std::size_t kColumns = 6;
using Row = std::array<std::string, kColumns>;

std::size_t width(const std::string& cell) {
  return static_cast<std::size_t>(
      std::count_if(cell.begin(), cell.end(), [](char byte) { return (byte & 0xC0) != 0x80; }));
}

Row row_of(const CheckFinding& finding) {
  return {finding.kind == CheckFinding::Kind::kProblem ? "PROBLEM" : "note",
          escape_unprintable(finding.file),
          finding.offset ? std::to_string(*finding.offset) : "-",
          finding.queue.empty() ? "-" : escape_unprintable(finding.queue),
          (finding.sequence ? std::to_string(*finding.sequence) : "-") +
              (finding.messages > 1 ? " (" + counted(finding.messages, "message") + ")" : ""),
          escape_unprintable(finding.what)};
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

std::string utc(std::int64_t ms) {
  const auto seconds = static_cast<std::time_t>(ms / 1000);
  std::tm parts{};
  std::array<char, 32> text{};
  if (::gmtime_r(&seconds, &parts) == nullptr ||
      std::strftime(text.data(), text.size(), "%Y-%m-%d %H:%M:%S UTC", &parts) == 0) {
    return fmt::format("time {} ms", ms);
  }
  return text.data();
}

}  // namespace

std::string escape_unprintable(std::string_view text) {
  std::string escaped;
  for (std::size_t at = 0; at < text.size();) {
    const Utf8Character character = next_utf8(text.substr(at));
    const bool printable = character.valid && character.code_point >= 0x20 &&
                           (character.code_point < 0x7F || character.code_point >= 0xA0);
    if (printable) {
      escaped += text.substr(at, character.size);
    } else {
      for (const char byte : text.substr(at, character.size)) {
        escaped += fmt::format("\\x{:02X}", static_cast<unsigned char>(byte));
      }
    }
    at += character.size;
  }
  return escaped;
}

std::string backup_origin(const storage::BackupManifest& manifest) {
  return fmt::format(
      "as of {} ({})", utc(manifest.taken_ms),
      manifest.id == 0 ? "no backup id" : fmt::format("backup id {:016x}", manifest.id));
}

std::string backup_text(const CopiedNode& node, std::string_view action) {
  const storage::BackupManifest& manifest = node.manifest;
  return escape_unprintable(fmt::format("{} node {} of cluster {}, {}: {}, {}, in {}", action,
                                        manifest.identity.node_id, manifest.identity.cluster,
                                        backup_origin(manifest),
                                        counted(manifest.files.size(), "file"),
                                        human_bytes(manifest.bytes()), node.directory)) +
         "\n";
}

std::string backup_json(const CopiedNode& node) {
  const storage::BackupManifest& manifest = node.manifest;
  JsonWriter json;
  json.begin_object().field("directory", node.directory);
  json.field("cluster", manifest.identity.cluster).field("node", manifest.identity.node_id);
  json.field("backup_id", manifest.id == 0 ? "" : fmt::format("{:016x}", manifest.id));
  json.field("taken_ms", manifest.taken_ms).field("online", manifest.online);
  json.field("files", manifest.files.size()).field("bytes", manifest.bytes());
  return json.end_object().take();
}

std::string data_check_amount(const storage::CheckTotals& totals) {
  return fmt::format("{}, {}, {}", counted(totals.files, "file"),
                     counted(totals.messages + totals.log_messages, "message"),
                     human_bytes(totals.bytes));
}

std::string data_check_text(const DataCheckResult& result) {
  const storage::CheckTotals& totals = result.totals;
  std::string text;
  if (!result.findings.empty()) text = table(result.findings);
  if (result.omitted > 0) text += "(" + counted(result.omitted, "more finding") + ")\n";
  if (!text.empty()) text += "\n";
  for (const CopiedNode& backup : result.backups) text += backup_text(backup, "backup of");
  return text + fmt::format("{}, {}: {}, {}, {}{} in {:.1f} s\n",
                            counted(totals.problems, "problem"), counted(totals.notes, "note"),
                            counted(totals.nodes, "node"), data_check_amount(totals),
                            counted(totals.log_records, "log record"),
                            totals.log_uncounted ? " (whose messages are not counted)" : "",
                            result.seconds);
}

std::string data_check_finding_json(const CheckFinding& finding) {
  JsonWriter json;
  json.begin_object();
  json.field("kind", finding.kind == CheckFinding::Kind::kProblem ? "problem" : "note");
  json.field("file", finding.file);
  json.field("offset", finding.offset);
  json.field("queue", finding.queue);
  json.field("sequence", finding.sequence);
  json.field("messages", finding.messages).field("what", finding.what);
  return json.end_object().take();
}

std::string data_check_json(const DataCheckResult& result) {
  const storage::CheckTotals& totals = result.totals;
  JsonWriter json;
  json.begin_object().field("directory", result.directory);
  json.field("nodes", totals.nodes).field("files", totals.files);
  json.field("messages", totals.messages).field("log_records", totals.log_records);
  json.field("log_messages", totals.log_messages);
  json.field("bytes", totals.bytes).field("problems", totals.problems);
  json.field("notes", totals.notes).field("lost_messages", totals.lost_messages);
  json.field("left_out", result.omitted).key("findings").begin_array();
  for (const CheckFinding& finding : result.findings) json.raw(data_check_finding_json(finding));
  json.end_array().key("backups").begin_array();
  for (const CopiedNode& backup : result.backups) json.raw(backup_json(backup));
  return json.end_array().end_object().take() + "\n";
}

}  // namespace segue::node
