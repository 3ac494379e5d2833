#pragma once

#include <chrono>
#include <cstdint>
#include <map>
#include <string>
#include <string_view>
#include <utility>

#include "common/base/clock.h"
#include "common/base/ids.h"
#include "common/process/logging.h"
#include "node/queue/hosted_queue.h"

namespace segue::node {

/// Logs the messages that the broker discards on its own. Adds them up per queue and reason, so
/// that a queue that drops continuously does not flood the log. Reactor thread only.
class DropLog {
 public:
  explicit DropLog(Logger& log) : log_(log) {}

  /// `reason` must be a string literal.
  void add(const Lane& lane, std::string_view reason, std::uint64_t messages) {
    Total& total = totals_[{queue_of_lane(lane.queue.id()), reason}];
    if (total.messages == 0) total.queue = lane.queue_name();
    total.messages += messages;
  }
  void on_tick(TimePoint now) {
    if (totals_.empty() || now < next_flush_) return;
    next_flush_ = now + kInterval;
    flush();
  }
  void flush() {
    for (const auto& [key, total] : totals_) {
      log_.audit("messages_dropped", {{"queue", total.queue},
                                      {"queue_id", key.first},
                                      {"messages", total.messages},
                                      {"reason", key.second}});
    }
    totals_.clear();
  }

 private:
  static constexpr Duration kInterval = std::chrono::seconds(10);

  struct Total {
    std::string queue;
    std::uint64_t messages = 0;
  };
  Logger& log_;
  std::map<std::pair<QueueId, std::string_view>, Total> totals_;
  TimePoint next_flush_{};
};

}  // namespace segue::node
