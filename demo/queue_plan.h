#pragma once

#include <string>
#include <vector>

#include "demo/record_file.h"

namespace segue::demo {

inline constexpr const char* kExchange = "packages";

/// A queue of the demo, and the patterns that bind it to the exchange.
struct QueuePlan {
  std::string name;
  std::vector<std::string> patterns;
};

/// Returns the queues for a kind of file. The first matches every message. The names are chosen to
/// cover nodes n1, n2 and n3 with the default 32 shards.
std::vector<QueuePlan> queue_plans(RecordFile::Kind kind);

}  // namespace segue::demo
