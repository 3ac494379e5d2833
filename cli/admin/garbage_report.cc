#include "cli/admin/garbage_report.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstdint>

#include "cli/terminal/table_output.h"
#include "common/json/objects/cluster_json.h"
#include "common/json/writer/json_output.h"
#include "common/text/enum_text.h"
#include "common/text/shell_words.h"
#include "common/text/time_text.h"

namespace segue::cli {

namespace {

constexpr std::uint64_t kBarWidth = 32;

struct Sum {
  std::uint64_t bytes = 0;
  std::uint64_t valid_bytes = 0;
  std::uint64_t messages = 0;
  std::uint64_t valid = 0;
  std::uint64_t largest = 0;
};

Sum sum_of(const v1::ListSegmentsOk& files) {
  Sum sum;
  for (const v1::SegmentDescription& segment : files.segments()) {
    sum.bytes += segment.bytes();
    sum.valid_bytes += segment.valid_bytes();
    sum.messages += segment.messages();
    sum.valid += segment.valid();
    sum.largest = std::max(sum.largest, segment.bytes());
  }
  return sum;
}

// Draws a bar proportional to the segment's size, with `#` for live data and `.` for garbage.
// Nonzero amounts are rounded up so that they stay visible.
std::string bar(const v1::SegmentDescription& segment, std::uint64_t largest) {
  if (segment.bytes() == 0 || largest == 0) return "";
  const std::uint64_t width = std::max<std::uint64_t>(1, kBarWidth * segment.bytes() / largest);
  const std::uint64_t valid_bytes = std::min(segment.valid_bytes(), segment.bytes());
  std::uint64_t valid = (width * valid_bytes + segment.bytes() / 2) / segment.bytes();
  if (segment.valid() > 0) valid = std::max<std::uint64_t>(1, valid);
  if (segment.valid() < segment.messages() && width > 1) valid = std::min(valid, width - 1);
  return std::string(valid, '#') + std::string(width - valid, '.');
}

std::string percent(std::uint64_t part, std::uint64_t total) {
  if (total == 0) return "-";
  return fmt::format("{} %", (100 * std::min(part, total) + total / 2) / total);
}

std::string expiry_text(const v1::SegmentDescription& segment) {
  if (!segment.has_expires_ms()) return "-";
  std::string text;
  append_time(text, segment.expires_ms());
  return text;
}

std::string pause_text(std::uint64_t microseconds) {
  if (microseconds < 1000) return fmt::format("{} us", microseconds);
  const auto tenths = (microseconds + 50) / 100;
  return fmt::format("{}.{} ms", tenths / 10, tenths % 10);
}

std::string scrub_text(const std::vector<v1::GarbageDescription>& nodes) {
  std::string text;
  for (const v1::GarbageDescription& node : nodes) {
    if (node.has_error()) continue;
    text += "\n" + printable(node.node());
    if (node.scrub_bytes_per_second() == 0) {
      text += " has scrubbing disabled (storage.scrub_bytes_per_second is 0)";
      continue;
    }
    text += fmt::format(" scrubbed {} at up to {}/s; ", human_bytes(node.scrubbed_bytes()),
                        human_bytes(node.scrub_bytes_per_second()));
    text += node.scrub_passes() == 0 ? "no full pass completed yet"
                                     : fmt::format("the last full pass finished {} ago",
                                                   human_duration(node.last_scrub_ago_ms()));
    text += fmt::format("; {} found", counted(node.scrub_found(), "damaged message"));
  }
  return text.empty() ? text : text + "\n";
}

std::string state_text(const QueueGarbage& queue, bool node_paused) {
  if (queue.paused) {
    return fmt::format("garbage collection is paused; run `segue gc resume {}`",
                       shell_operand(queue.name));
  }
  if (node_paused) return "garbage collection is paused on its node; run `segue gc resume`";
  if (queue.running) return "a manual collection is running";
  return "garbage is collected automatically; not paused";
}

}  // namespace

std::string segments_text(const std::string& queue, const v1::ListSegmentsOk& files) {
  const Sum sum = sum_of(files);
  std::string out = fmt::format("Queue {} on node {}: ", printable(queue), printable(files.node()));
  if (files.segments().empty()) {
    out += "no files; any messages are in memory and in the node's write-ahead log\n";
  } else {
    out += fmt::format("{}, {}, {} valid; {} of {} left\n",
                       counted(files.segments().size(), "segment"), human_bytes(sum.bytes),
                       percent(sum.valid_bytes, sum.bytes), grouped(sum.valid),
                       counted(sum.messages, "message"));
  }
  if (files.paused()) {
    out += fmt::format("Garbage collection is paused; run `segue gc resume {}`.\n",
                       shell_operand(queue));
  }
  if (files.running()) out += "A manual collection is running.\n";
  if (files.segments().empty()) return out;
  constexpr auto kRight = Table::Align::kRight;
  const bool priorities =
      std::any_of(files.segments().begin(), files.segments().end(),
                  [](const v1::SegmentDescription& segment) { return segment.priority() > 0; });
  std::vector<Table::Column> columns{{"FIRST", kRight}, {"LAST", kRight},      {"STATE"},
                                     {"SIZE", kRight},  {"VALID", kRight},     {"MESSAGES", kRight},
                                     {"LEFT", kRight},  {"# VALID  . GARBAGE"}};
  const bool expiries =
      std::any_of(files.segments().begin(), files.segments().end(),
                  [](const v1::SegmentDescription& segment) { return segment.has_expires_ms(); });
  if (expiries) columns.insert(columns.end() - 1, {"EXPIRES FROM"});
  if (priorities) columns.insert(columns.begin(), {"PRIORITY", kRight});
  Table table(columns);
  for (const v1::SegmentDescription& segment : files.segments()) {
    std::vector<std::string> line{grouped(segment.first()),
                                  grouped(segment.last()),
                                  enum_text(v1::SegmentDescription::State_Name(segment.state())),
                                  human_bytes(segment.bytes()),
                                  percent(segment.valid_bytes(), segment.bytes()),
                                  grouped(segment.messages()),
                                  grouped(segment.valid()),
                                  bar(segment, sum.largest)};
    if (expiries) line.insert(line.end() - 1, expiry_text(segment));
    if (priorities) line.insert(line.begin(), std::to_string(segment.priority()));
    table.add(line);
  }
  return fmt::format("{}\n{}", out, table.text());
}

std::string garbage_text(const std::vector<v1::GarbageDescription>& nodes,
                         const QueueGarbage* queue) {
  constexpr auto kRight = Table::Align::kRight;
  Table table({{"NODE"},
               {"STATE"},
               {"DEBT", kRight},
               {"QUEUES WAITING", kRight},
               {"QUEUES PAUSED", kRight},
               {"COPIED", kRight},
               {"RECLAIMED", kRight},
               {"DROPPED", kRight},
               {"RATE", kRight},
               {"LAST STALL", kRight},
               {"LONGEST STALL", kRight}});
  std::string errors;
  for (const v1::GarbageDescription& node : nodes) {
    if (node.has_error()) {
      errors += fmt::format("\n{}: {}\n", printable(node.node()), printable(node.error().text()));
      table.add({node.node(), "-", "-", "-", "-", "-", "-", "-", "-", "-", "-"});
      continue;
    }
    if (node.publish_limit_bytes_per_second() > 0) {
      errors += fmt::format(
          "\n{}: publishes are slowed to {}/s per router, because garbage grows faster "
          "than the disk can compact it\n",
          printable(node.node()), human_bytes(node.publish_limit_bytes_per_second()));
    }
    const bool busy = node.running() || node.waiting_queues() > 0;
    table.add({node.node(), node.paused() ? "PAUSED" : (busy ? "collecting" : "idle"),
               human_bytes(node.debt_bytes()), grouped(node.waiting_queues()),
               grouped(node.paused_queues()), human_bytes(node.copied_bytes()),
               human_bytes(node.reclaimed_bytes()), human_bytes(node.dropped_bytes()),
               human_bytes(node.bytes_per_second()) + "/s", pause_text(node.last_pause_us()),
               pause_text(node.longest_pause_us())});
  }
  std::string out = table.text() + errors + scrub_text(nodes);
  if (queue != nullptr) {
    const bool node_paused =
        std::any_of(nodes.begin(), nodes.end(), [](const auto& node) { return node.paused(); });
    out += fmt::format("\nQueue {}: {}\n", printable(queue->name), state_text(*queue, node_paused));
  }
  return out;
}

std::string garbage_json(const std::vector<v1::GarbageDescription>& nodes,
                         const QueueGarbage* queue) {
  const auto describe = [&](const v1::GarbageDescription& node) {
    JsonWriter json = extend_object(segue::garbage_json(node));
    if (queue != nullptr && !node.has_error()) {
      json.field("queue", queue->name).field("queue_paused", queue->paused);
      json.field("queue_running", queue->running);
    }
    return json.end_object().take();
  };
  return json_array(nodes, describe) + "\n";
}

}  // namespace segue::cli
