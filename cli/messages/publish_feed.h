#pragma once

#include <cstdint>
#include <mutex>
#include <string>
#include <string_view>

#include "cli/terminal/console.h"
#include "segue/client.h"

namespace segue::cli {

/// Publishes a stream of messages, counts their outcomes and shows progress. Blocks while too many
/// messages are unconfirmed. Ctrl-C interrupts the wait. Not thread-safe.
class PublishFeed {
 public:
  /// Both arguments must outlive the feed.
  PublishFeed(Console& console, client::Connection& connection);
  ~PublishFeed();
  PublishFeed(const PublishFeed&) = delete;
  PublishFeed& operator=(const PublishFeed&) = delete;

  /// Publishes one message, blocking while too many are unconfirmed. Returns CLOSED if Ctrl-C
  /// interrupts that wait.
  client::Status publish(const client::PreparedHeader& header, std::string_view body);
  client::Status publish(client::Message message);

  /// Waits until every message is confirmed or rejected. Returns false on Ctrl-C or after a minute
  /// without progress.
  bool wait_for_confirms();

  struct Counts {
    std::uint64_t published = 0;
    std::uint64_t confirmed = 0;
    std::uint64_t rejected = 0;
    std::uint64_t unroutable = 0;
    /// Details of the first rejection.
    std::string reason;
    std::string queues;

    std::uint64_t open() const { return published - confirmed - rejected; }
  };
  Counts counts() const;
  /// Updates the progress line, at most ten times a second. `percent_read` is the percentage of the
  /// input read, or negative if unknown.
  void show_progress(int percent_read);

 private:
  template <typename Attempt>
  client::Status retry_while_full(const Attempt& attempt);
  void on_confirm(const client::ConfirmEvent& event);

  Console& console_;
  client::Connection& connection_;
  mutable std::mutex mutex_;  // guards counts_, which the connection's thread updates
  Counts counts_;
  std::chrono::steady_clock::time_point last_shown_;
};

}  // namespace segue::cli
