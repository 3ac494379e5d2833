#pragma once

#include <optional>
#include <string>

#include "client/call_table.h"
#include "client/consumer_set.h"
#include "client/link/request_table.h"
#include "client/publish_sender.h"

namespace segue::client {

/// Winds down the work of a session whose router has sent v1::Reconnect.
///
/// Consumers and gets pause at once. While the application holds deliveries that the next session
/// cannot claim, its jobs can use the connection as usual. After that, new calls, requests and
/// publishes wait for the next session, and the earlier ones get their answers. New work waits for
/// at most a second, because an answer may never come. Used only on the I/O thread.
class Departure {
 public:
  struct Parts {
    PublishWindow& window;
    PublishSender& publishes;
    RequestTable& requests;
    ConsumerSet& consumers;
    const CallTable& calls;
  };

  explicit Departure(const Parts& parts) : parts_(parts) {}

  void begin(const v1::Reconnect& request, TimePoint now);
  /// Decides which new work must wait, or resumes all work after the timeout. Call before sending.
  void poll(TimePoint now);
  /// Returns true if no work is left, so that the session can be closed.
  bool is_complete() const;
  /// Forgets the request, because the session has ended.
  void reset();

  bool defers_work() const { return defers_work_; }
  /// Returns the timeout, or nullopt unless the router has asked the client to move.
  std::optional<TimePoint> deadline() const { return deadline_; }
  const std::string& reason() const { return reason_; }

 private:
  /// Returns true while the application holds a delivery for which the session must stay.
  bool awaits_jobs() const;
  void defer_work(bool defers);

  const Parts parts_;
  std::optional<TimePoint> deadline_;
  std::string reason_;
  bool is_only_router_ = false;
  bool defers_work_ = false;
  TimePoint defers_until_{};
};

}  // namespace segue::client
