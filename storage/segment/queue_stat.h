#pragma once

#include <cstdint>
#include <string>

#include "storage/segment/segment_context.h"

namespace segue::storage {

/// Writes "<total>\t<valid>\n" to `queue_stat` in the queue's directory. `total` counts the stored
/// messages, and `valid` counts the unsettled ones. The file is for operators only; it is never
/// synced or read back, and a failure is only logged. Background thread only.
void write_queue_stat(SegmentContext& context, const std::string& directory, std::uint64_t total,
                      std::uint64_t valid);

}  // namespace segue::storage
