#pragma once

#include <gtest/gtest.h>

#include <functional>
#include <memory>
#include <string>
#include <utility>

#include "segue/segmented_queue.h"
#include "storage/embedded/segmented_queue_open.h"
#include "storage/io/background_thread.h"
#include "tests/fakes/faulty_file_system.h"
#include "tests/storage/model_node.h"

namespace segue::storage {

inline std::string durability_name(const ::testing::TestParamInfo<Durability>& test) {
  constexpr const char* kNames[] = {"None", "Interval", "EveryCall"};
  return kNames[static_cast<int>(test.param)];
}

/// Returns options with tiny limits, so that a few messages cause flushes and checkpoints.
inline SegmentedQueueOptions small_queue(Durability durability) {
  SegmentedQueueOptions options;
  options.directory = "/data";
  options.durability = durability;
  options.memory_bytes = 64 << 10;
  options.segment_bytes = 32 << 10;
  options.log_bytes = 48 << 10;
  options.max_unacked = 100;
  return options;
}

/// Opens a queue on a fake file system, without the thread that normally drives its background
/// work.
inline Result<std::unique_ptr<SegmentedQueue>> open_queue(FaultyFileSystem& files,
                                                          const RunningClock& clock,
                                                          const SegmentedQueueOptions& options,
                                                          std::function<int()> steps = {}) {
  SegmentedQueueOpener::Parts parts;
  parts.files = &files;
  parts.executor = std::make_unique<InlineExecutor>(std::move(steps));
  parts.clock = &clock;
  parts.gc = ModelNode::gc_options();
  parts.gc.keeps_reserve = false;  // as in production, the embedded queue reserves no space for GC
  parts.wal_file_bytes = 64 << 10;
  parts.wal_reserve_bytes = 8 << 10;
  parts.manual = true;
  return SegmentedQueueOpener::open(options, std::move(parts));
}

}  // namespace segue::storage
