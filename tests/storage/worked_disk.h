#pragma once

#include <fmt/format.h>
#include <gtest/gtest.h>

#include <map>
#include <optional>
#include <string>
#include <vector>

#include "tests/storage/model_node.h"

namespace segue::storage {

/// A disk whose oldest WAL files have been recycled. Queues 1 and 2, in shards 1 and 0, hold 400
/// messages each. Without `checkpoint_at_end`, the last 20 of each are only in the WAL.
struct WorkedDisk {
  enum class End { kStopped, kKilled };

  explicit WorkedDisk(End end, bool checkpoint_at_end = true) {
    ModelNode node(files);
    for (std::uint64_t round = 0; round < 20; ++round) {
      for (const std::uint64_t queue : {1, 2}) {
        const std::uint64_t first = node.next_sequence(queue);
        EXPECT_TRUE(node.run(
            queue, fmt::format("E {} {} {} {}", queue, first, first + 19, std::string(3000, 'x'))));
      }
      if (round == 19 && !checkpoint_at_end) break;
      for (const std::uint64_t queue : {1, 2}) {
        EXPECT_TRUE(node.checkpoint(ModelNode::shard_of(queue)));
        if (round == 5) older[queue] = files.content(checkpoint(queue));
      }
      for (int i = 0; i < 5; ++i) node.poll();
    }
    whole = *node.stored();
    if (end == End::kStopped) {
      node.stop();
    } else {
      files.kill_process();
    }
  }

  static std::string checkpoint(std::uint64_t queue) {
    return "/data/shards/" + std::to_string(queue % ModelNode::kShards) + "/checkpoint";
  }
  std::vector<std::string> paths_in(const std::string& directory) const {
    std::vector<std::string> found;
    for (const std::string& path : files.paths()) {
      if (path.starts_with(directory)) found.push_back(path);
    }
    return found;
  }
  void remove_all(const std::string& directory) {
    for (const std::string& path : paths_in(directory)) EXPECT_TRUE(files.remove(path).is_ok());
  }
  Status start() { return ModelNode(files).opened(); }
  /// Starts a node and returns its messages, or nullopt if startup is refused.
  std::optional<Model> stored() {
    ModelNode node(files);
    return node.opened().is_ok() ? node.stored() : std::nullopt;
  }

  FaultyFileSystem files;
  // Maps a queue id to an outdated copy of its shard's checkpoint file.
  std::map<std::uint64_t, std::string> older;
  Model whole;
};

}  // namespace segue::storage
