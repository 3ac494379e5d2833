#pragma once

#include <chrono>
#include <cstdint>
#include <string>
#include <vector>

#include "demo/checker.h"

namespace segue::demo {

/// One line of the report's table.
struct QueueReport {
  std::string queue;
  std::vector<std::string> patterns;
  std::uint32_t shard = 0;
  std::string node;
  QueueCounts counts;
  std::chrono::nanoseconds active{0};  // time between the queue's first and last delivery
};

/// Formats a table of the queues with their placement, counts and rates.
std::string report_table(const std::vector<QueueReport>& queues);

/// Formats one line per check, with examples of failures. The last line starts with "OK" or
/// "FAILED".
std::string report_findings(const std::vector<Finding>& findings);

bool all_passed(const std::vector<Finding>& findings);

}  // namespace segue::demo
