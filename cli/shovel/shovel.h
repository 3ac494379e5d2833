#pragma once

#include <cstdint>
#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <thread>
#include <vector>

#include "cli/shovel/source_queue.h"

namespace segue::cli {

/// Moves the messages of some queues from one AMQP 0-9-1 broker to another, on its own thread and
/// over one connection to each. Reconnects after a failure. No message is lost, and a failure
/// duplicates at most one window per queue.
///
/// The public functions are thread-safe.
class Shovel {
 public:
  /// Stays below the usual limit of 2,047 channels per connection.
  static constexpr std::size_t kMaxRoutes = 1000;

  struct Options {
    BrokerUrl source;
    BrokerUrl destination;
    std::string name;  // of the connections
    std::vector<ShovelRoute> routes = {};
    std::shared_ptr<PublishRate> rate = {};  // null for no limit
    /// If true, ends when the backlog at the start has been moved, and does not retry a refusal.
    bool once = false;
    /// If true, retries a refused login even if none has succeeded before.
    bool retries_login = false;
    /// Receives a line when a connection or a queue fails or recovers. Runs on the shovel's thread.
    std::function<void(const std::string&)> log = {};
  };
  struct Report {
    std::vector<ShovelProgress> queues;
    bool source_connected = false;
    bool destination_connected = false;
    std::uint64_t connection_failures = 0;
    Status failure;  // why the shovel has given up
    bool finished = false;
    std::uint64_t moved = 0;    // also for routes that were removed
    std::uint64_t waiting = 0;  // the ready messages of the queues that are being taken
  };

  /// Starts the thread. Requires at most kMaxRoutes routes.
  explicit Shovel(Options options);

  /// Replaces the routes. Messages that were taken for a removed route are still moved.
  void set_routes(std::vector<ShovelRoute> routes);
  /// Stops taking messages, and finishes those that it has. The destructor does that too, and
  /// waits.
  void stop() { thread_.request_stop(); }
  /// Returns the state of at most about a second ago.
  Report report() const;

 private:
  struct Peer {
    const char* role;
    const BrokerUrl& url;
    std::unique_ptr<AmqpLink> link = {};
    bool has_connected = false;
    std::string problem = {};  // the last one that was logged
  };

  void run(const std::stop_token& stop);
  /// Handles the input of both connections, and waits briefly for more.
  void poll();
  void on_tick();
  void apply_routes();
  SourceQueue* queue_of(AmqpLink::Channel channel);
  void set_destination(AmqpLink* link);
  bool connect(Peer& peer);
  bool is_lost(Peer& peer);
  void log_problem(Peer& peer, const Status& problem);
  void on_source_fault(TimePoint now);
  bool has_room() const;
  void publish_report(bool finished);

  const Options options_;
  SystemClock clock_;
  Peer source_{"source", options_.source};
  Peer destination_{"destination", options_.destination};
  ShovelOutput output_;
  std::deque<SourceQueue> queues_;  // in the order of their channels
  TimePoint progress_at_;           // when a message last had an outcome
  std::uint64_t connection_failures_ = 0;
  std::uint64_t moved_by_replaced_ = 0;  // by the routes whose SourceQueue was reused
  int source_faults_ = 0;
  TimePoint source_fault_at_{};
  Status failure_;
  bool is_interrupted_ = false;

  std::map<std::string, std::string> logged_problems_;  // by queue

  mutable std::mutex mutex_;  // guards the two members below, which other threads use
  std::optional<std::vector<ShovelRoute>> new_routes_;
  Report report_;
  std::jthread thread_;
};

}  // namespace segue::cli
