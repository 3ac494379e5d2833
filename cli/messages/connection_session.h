#pragma once

#include <chrono>
#include <condition_variable>
#include <cstdint>
#include <mutex>
#include <string>
#include <utility>
#include <vector>

#include "cli/terminal/console.h"
#include "common/selection/message_session.h"
#include "segue/client.h"

namespace segue::cli {

/// Lets the classes of common/selection use a command's connection. It takes over the connection's
/// confirm handler. Not thread-safe.
class ConnectionSession final : public MessageSession {
 public:
  /// Both arguments must outlive this object.
  ConnectionSession(Console& console, client::Connection& connection);
  ~ConnectionSession() override;
  ConnectionSession(const ConnectionSession&) = delete;
  ConnectionSession& operator=(const ConnectionSession&) = delete;

  /// Returns the settings with which publish() notices Ctrl-C.
  static client::ConnectionOptions connection_options();

  Result<v1::Reply> request(const v1::Request& request, std::string& bodies) override;
  /// Stops waiting for the confirms a few seconds after Ctrl-C, or after a minute without progress.
  std::vector<Status> publish(const std::vector<StoredMessage>& messages) override;
  /// Returns true after Ctrl-C.
  bool must_pause() override;
  /// Converts an error of this session for report().
  client::Error error_of(const Status& status) const;

 private:
  void on_confirm(const client::ConfirmEvent& event);

  Console& console_;
  client::Connection& connection_;
  client::Error last_error_;
  std::chrono::steady_clock::time_point next_interrupt_check_;
  std::mutex mutex_;  // guards `settled_`, which the connection's thread fills
  std::condition_variable has_settled_;
  std::vector<std::pair<client::SeqRange, Status>> settled_;
};

}  // namespace segue::cli
