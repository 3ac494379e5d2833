#pragma once

#include <chrono>
#include <map>
#include <mutex>
#include <optional>
#include <string>
#include <vector>

#include "segue/client.h"

namespace segue::cli {

/// Tracks why a command is stalled: unreachable routers, blocked shards or a queue whose node is
/// down. Produces one message when a stall persists and one when it ends. Thread-safe, except for
/// the setters.
class StallTracker {
 public:
  using TimePoint = std::chrono::steady_clock::time_point;
  /// Shorter stalls are not reported.
  static constexpr std::chrono::milliseconds kReportThreshold{500};

  /// Sets the routers that the connection tries. Call before connecting.
  void set_routers(std::vector<std::string> routers) { routers_ = std::move(routers); }
  /// Sets the queue to name in messages. Call before connecting.
  void set_queue(std::string queue) { queue_ = std::move(queue); }

  void on_attempt_failed(const std::string& router, const std::string& why, TimePoint now);
  void on_connected();
  void on_lost();
  void on_blocked(const client::BlockedState& blocked, TimePoint now);
  /// Records whether the queue's node is available.
  void on_queue(const client::QueueDescription& queue, TimePoint now);

  /// Returns the latest connection error of each router, or "" if none has failed.
  std::string connection_errors();
  /// Returns the messages that are due. Each message is returned only once.
  std::vector<std::string> take(TimePoint now);

 private:
  /// The state of one kind of stall.
  struct Wait {
    std::optional<TimePoint> since;
    std::string waiting;    // message while stalled
    std::string recovered;  // message on recovery
    std::string reported;   // the last message returned
  };
  static void begin(Wait& wait, std::string line, TimePoint now);
  static void end(Wait& wait, std::string line);
  static void take(Wait& wait, TimePoint now, std::vector<std::string>& lines);

  std::vector<std::string> routers_;
  std::string queue_;
  std::mutex mutex_;
  std::map<std::string, std::string> failed_;  // error per router since the last connection
  Wait router_;
  Wait blocked_;
  Wait node_down_;
};

}  // namespace segue::cli
