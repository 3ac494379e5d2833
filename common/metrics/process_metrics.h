#pragma once

#include "common/metrics/report.h"

namespace segue::metrics {

/// Adds the CPU time, memory and file descriptors of this process, under the names that all
/// Prometheus clients use. Reads /proc, so keep it off the event loop.
void report_process(Report& report);

}  // namespace segue::metrics
