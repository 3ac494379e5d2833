#pragma once

#include <fmt/format.h>

#include <algorithm>
#include <cstdint>
#include <memory>
#include <set>
#include <sstream>
#include <string>
#include <utility>
#include <vector>

#include "tests/fakes/environment.h"
#include "tests/fakes/sanitized.h"
#include "tests/storage/crash_points.h"
#include "tests/storage/model_node.h"

namespace segue::storage {

/// Drives a node with random operations and keeps a model of the messages it must hold.
class Workload {
 public:
  enum class Kind {
    kMixed,
    kGarbage,    // stores many messages and settles scattered ranges
    kRealistic,  // like kGarbage, but settles only existing messages, as a real node does
  };
  explicit Workload(std::uint64_t seed, Kind kind = Kind::kMixed) : random_(seed), kind_(kind) {}

  /// Runs `steps` random operations, or fewer if the node dies.
  void run(ModelNode& node, int steps) {
    for (int i = 0; i < steps && !node.dead(); ++i) step(node);
    copies_ += node.disk().stats().gc.copies;
  }
  /// Settles every message whose sequence is not a multiple of `nth`.
  void settle_except(ModelNode& node, std::uint64_t nth) {
    const Model stored = model_;
    for (const auto& [queue, messages] : stored) {
      for (const auto& [sequence, body] : messages) {
        if (sequence % nth != 0) run_command(node, queue, "S", sequence, sequence);
      }
    }
  }
  /// Polls the node and attempts the checkpoints that garbage collection requests.
  static void poll(ModelNode& node) {
    node.poll();
    for (const ShardId shard : node.disk().take_wanted_checkpoints()) {
      (void)node.checkpoint(shard);
    }
  }
  /// Returns the node's count of GC segment rewrites, summed over all calls to run().
  std::uint64_t copies() const { return copies_; }
  /// Returns the expected messages, ignoring a command that was in flight during a crash.
  const Model& model() const { return model_; }

  /// Describes how the node differs from the model, or returns an empty string. A command that was
  /// in flight during a crash may or may not have taken effect.
  std::string difference(ModelNode& node) {
    const auto stored = node.stored();
    if (!node.losses().empty()) return "recovery reported a lost file: " + node.losses()[0].path;
    if (!stored) return "the disk could not be read: " + node.opened().to_string();
    if (*stored == model_) {
      pending_.clear();
      return {};
    }
    if (!pending_.empty()) {
      Model with_pending = model_;
      apply(with_pending, pending_);
      if (*stored == with_pending) {
        model_ = std::move(with_pending);
        pending_.clear();
        return {};
      }
    }
    return describe(*stored);
  }

 private:
  void step(ModelNode& node) {
    if (kind_ != Kind::kMixed) return garbage_step(node);
    const std::uint64_t queue = 1 + random_.below(3) + 10 * generation_;
    switch (random_.below(12)) {
      case 0:
      case 1:
      case 2:
      case 3: {
        const std::uint64_t first = node.next_sequence(queue);
        command(node, queue, "E", first, first + random_.below(20));
        break;
      }
      case 4:
      case 5:
      case 6: {
        const std::uint64_t next = node.next_sequence(queue);
        const std::uint64_t first = 1 + random_.below(next);
        command(node, queue, "S", first, first + random_.below(next));
        break;
      }
      case 7:
      case 8:
        node.store(queue, 1 + random_.below(30));
        break;
      case 9:
        (void)node.checkpoint(ModelNode::shard_of(queue));
        break;
      case 10:
        if (random_.below(4) == 0) {
          command(node, queue, "D", 0, 0);
          ++generation_;  // switch to new queue ids, since a deleted id is never reused
        }
        break;
      default:
        poll(node);
    }
  }

  void garbage_step(ModelNode& node) {
    const std::uint64_t queue = 1 + random_.below(2) + 10 * generation_;
    const std::uint64_t next = node.next_sequence(queue);
    switch (random_.below(16)) {
      case 0:
      case 1:
      case 2:
        command(node, queue, "E", next, next + 20 + random_.below(60));
        if (random_.below(3) > 0) node.store(queue, ~std::size_t{0});
        break;
      case 3:
        (void)node.checkpoint(ModelNode::shard_of(queue));
        break;
      case 4:
        if (random_.below(12) == 0) {
          command(node, queue, "D", 0, 0);
          ++generation_;
        }
        break;
      case 5:
      case 6: {
        const std::uint64_t first = 1 + random_.below(next);
        command(node, queue, "S", first, first + random_.below(next / 3 + 1));
        break;
      }
      case 7:
      case 8:
      case 9:
      case 10: {
        // Settle a short range, which leaves gaps in a segment.
        const std::uint64_t first = 1 + random_.below(next);
        command(node, queue, "S", first, first + 5 + random_.below(40));
        break;
      }
      default:
        poll(node);
    }
  }

  void command(ModelNode& node, std::uint64_t queue, const char* kind, std::uint64_t first,
               std::uint64_t last) {
    if (kind_ == Kind::kRealistic && *kind == 'S') return settle_stored(node, queue, first, last);
    run_command(node, queue, kind, first, last);
  }

  /// Settles the existing messages in [first, last], with one command per contiguous range.
  void settle_stored(ModelNode& node, std::uint64_t queue, std::uint64_t first,
                     std::uint64_t last) {
    std::vector<std::pair<std::uint64_t, std::uint64_t>> ranges;
    if (const auto stored = model_.find(queue); stored != model_.end()) {
      const ModelQueue& messages = stored->second;
      for (auto at = messages.lower_bound(first); at != messages.end() && at->first <= last; ++at) {
        if (ranges.empty() || ranges.back().second + 1 != at->first) {
          ranges.emplace_back(at->first, at->first);
        } else {
          ranges.back().second = at->first;
        }
      }
    }
    for (const auto& [begin, end] : ranges) {
      if (!node.dead()) run_command(node, queue, "S", begin, end);
    }
  }

  void run_command(ModelNode& node, std::uint64_t queue, const char* kind, std::uint64_t first,
                   std::uint64_t last) {
    const std::string text = fmt::format("{} {} {} {}", kind, queue, first, last);
    if (node.run(queue, text)) {
      apply(model_, text);
    } else if (node.dead()) {
      pending_ = text;
    }
  }

  static void apply(Model& model, const std::string& command) {
    std::istringstream in(command);
    char kind = 0;
    std::uint64_t queue = 0, first = 0, last = 0;
    in >> kind >> queue >> first >> last;
    if (kind == 'D') {
      model.erase(queue);
      return;
    }
    ModelQueue& messages = model[queue];
    if (kind == 'E') {
      for (std::uint64_t s = first; s <= last; ++s) messages[s] = ModelNode::body(queue, s);
    } else {
      messages.erase(messages.lower_bound(first), messages.upper_bound(last));
    }
    if (messages.empty()) model.erase(queue);
  }

  std::string describe(const Model& stored) const {
    std::ostringstream text;
    const auto list = [&](const char* label, const Model& model) {
      for (const auto& [queue, messages] : model) {
        text << label << " queue " << queue << ":";
        for (const auto& [sequence, body] : messages) text << " " << sequence;
        text << "\n";
      }
    };
    list("expected", model_);
    list("actual", stored);
    text << "pending: " << pending_ << "\n";
    return text.str();
  }

  SeededRandom random_;
  const Kind kind_;
  Model model_;
  std::string pending_;
  std::uint64_t generation_ = 0;
  std::uint64_t copies_ = 0;
};

inline constexpr int kOutcomes = kSanitized ? 1 : 45;

/// Returns the number of seeds to run. Sanitizer builds are slow, so they run a tenth.
inline std::uint64_t seeds(std::uint64_t usual) {
  return kSanitized ? (usual + 9) / 10 : usual * effort();
}

/// Simulates the same power loss kOutcomes times. Each time, a random subset of the unsynced writes
/// survives. Recovers from each distinct disk image with `open` and compares the node with the
/// model. `name` labels failures.
///
/// Duplicate images are skipped only within one call, because the expected messages differ between
/// crash points.
template <typename Open>
void check_outcomes(CrashCounter& crashes, FaultyFileSystem& files, const Workload& workload,
                    Random& random, const std::string& name, Open open) {
  crashes.add_site();
  std::set<std::uint64_t> seen;
  const MemoryDisk lost = files.disk();
  for (int i = 0; i < kOutcomes && !testing::Test::HasFailure(); ++i) {
    files.put_back(lost);
    files.crash(random);
    const std::uint64_t fingerprint = files.fingerprint();
    if (!seen.insert(fingerprint).second) continue;
    crashes.add_image(fingerprint);
    Workload after = workload;
    const std::unique_ptr<ModelNode> node = open();
    EXPECT_TRUE(node->opened().is_ok()) << name << ": " << node->opened().to_string();
    if (!node->opened().is_ok()) break;
    EXPECT_EQ(after.difference(*node), "") << name << " outcome " << i;
  }
  files.put_back(lost);
}

}  // namespace segue::storage
