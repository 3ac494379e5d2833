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

/// Returns the queues that the demo declares for this kind of input file. The first queue receives
/// every message. A queue's name determines its shard, and the names are chosen so that nodes n1,
/// n2 and n3 each get a queue with the default 32 shards.
std::vector<QueuePlan> queue_plans(RecordFile::Kind kind);

}  // namespace segue::demo
