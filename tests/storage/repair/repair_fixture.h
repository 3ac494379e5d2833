#pragma once

#include <algorithm>
#include <map>
#include <sstream>
#include <string>
#include <vector>

#include "storage/io/overlay_file_system.h"
#include "storage/repair/data_repair.h"
#include "tests/storage/model_node.h"

namespace segue::storage {

struct Repaired {
  Status status;
  RepairTotals totals;
  std::string text;  // one line per step
};

/// Repairs a ModelNode's data directory.
inline Repaired repair(FileSystem& files) {
  Repaired done;
  DataRepairOptions options;
  options.folder = "repair-now";
  options.filler = "N";
  options.interpret = [](const ReplayedRecord& record, LogContent& content) {
    std::istringstream in(std::string(record.command.view()));
    char kind = 0;
    std::uint64_t queue = 0, first = 0, last = 0;
    in >> kind >> queue >> first >> last;
    if (kind == 'E') content.enqueued(QueueId{queue}, Sequence{first}, Sequence{last});
    if (kind == 'S') content.settled(QueueId{queue}, Sequence{first}, Sequence{last});
    if (kind == 'D') content.deleted(QueueId{queue});
  };
  options.shard_state = [](const std::string* before, const std::vector<RepairedQueue>& queues) {
    std::map<std::uint64_t, std::uint64_t> next;
    if (before != nullptr) {
      std::istringstream in(*before);
      for (std::uint64_t queue = 0, next_sequence = 0; in >> queue >> next_sequence;)
        next[queue] = next_sequence;
    }
    for (const RepairedQueue& queue : queues) {
      std::uint64_t& next_sequence = next[queue.id.value];
      next_sequence = std::max(next_sequence, queue.last.value + 1);
    }
    std::string state;
    for (const auto& [queue, next_sequence] : next) {
      state += std::to_string(queue) + " " + std::to_string(next_sequence) + "\n";
    }
    return state;
  };
  options.on_step = [&](const RepairStep& step) {
    done.text += (step.done ? "" : "NOT ") + step.file + ": " + step.what + "\n";
  };
  const auto totals = repair_data(files, "/data", options);
  done.status = totals.status();
  if (totals.is_ok()) done.totals = *totals;
  return done;
}

/// Reports the steps of a repair without changing `files`.
inline Repaired repair_dry_run(FileSystem& files) {
  OverlayFileSystem overlay(files);
  return repair(overlay);
}

/// Returns the contents of every file, by path.
inline std::map<std::string, std::string> contents(const FaultyFileSystem& files) {
  std::map<std::string, std::string> all;
  for (const std::string& path : files.paths()) all[path] = files.content(path);
  return all;
}

}  // namespace segue::storage
