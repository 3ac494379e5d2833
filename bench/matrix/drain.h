#pragma once

#include <string>

#include "bench/matrix/budgets.h"
#include "common/base/status.h"

namespace segue::bench {

/// How fast a queue of `count` messages of 1 KiB is consumed that lies on disk (the default memory
/// limit), and one that is all in memory: five times in turn, each on a cluster of its own.
/// Markdown: the medians side by side.
Result<std::string> measure_drain(const BudgetOptions& options);

}  // namespace segue::bench
