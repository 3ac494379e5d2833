#include "demo/report.h"

#include <fmt/core.h>

#include <algorithm>

#include "client/cli/terminal/table_output.h"

namespace segue::demo {

namespace {

std::string joined(const std::vector<std::string>& words) {
  std::string out;
  for (const std::string& word : words) out += (out.empty() ? "" : " ") + word;
  return out;
}

std::string rate(std::uint64_t count, std::chrono::nanoseconds time) {
  if (time.count() <= 0) return "-";
  const double seconds = std::chrono::duration<double>(time).count();
  return grouped(static_cast<std::uint64_t>(static_cast<double>(count) / seconds));
}

}  // namespace

std::string report_table(const std::vector<QueueReport>& queues) {
  constexpr auto kRight = cli::Table::Align::kRight;
  cli::Table table({{"QUEUE"},
                    {"PATTERNS"},
                    {"SHARD", kRight},
                    {"NODE"},
                    {"CONFIRMED", kRight},
                    {"CONSUMED", kRight},
                    {"REDELIVERED", kRight},
                    {"DUPLICATES", kRight},
                    {"PER SECOND", kRight}});
  for (const QueueReport& queue : queues) {
    table.add({queue.queue, joined(queue.patterns), std::to_string(queue.shard), queue.node,
               grouped(queue.counts.routed), grouped(queue.counts.consumed),
               grouped(queue.counts.redelivered), grouped(queue.counts.duplicates),
               rate(queue.counts.consumed, queue.active)});
  }
  return table.text();
}

bool all_passed(const std::vector<Finding>& findings) {
  return std::all_of(findings.begin(), findings.end(),
                     [](const Finding& finding) { return finding.failures == 0; });
}

std::string report_findings(const std::vector<Finding>& findings) {
  std::string out;
  std::size_t failed = 0;
  for (const Finding& finding : findings) {
    out += (finding.failures == 0 ? "  ok      " : "  FAILED  ");
    out += check_text(finding.check);
    if (finding.failures > 0) {
      ++failed;
      out += fmt::format(": {} times", grouped(finding.failures));
    }
    out += '\n';
    for (const std::string& example : finding.examples)
      out += fmt::format("            {}\n", printable(example));
    if (finding.failures > finding.examples.size()) {
      out += fmt::format("            ... and {} more\n",
                         grouped(finding.failures - finding.examples.size()));
    }
  }
  if (failed == 0) return out + "OK\n";
  return fmt::format("{}FAILED: {} of {} checks\n", out, failed, findings.size());
}

}  // namespace segue::demo
