#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>

#include "client/consumer_set.h"
#include "client/link/link_writer.h"
#include "client/link/request_table.h"
#include "client/publish_sender.h"
#include "segue/options.h"

namespace segue::client {

/// Callbacks from a Session to its connection. Called on the I/O thread.
class SessionEvents {
 public:
  virtual ~SessionEvents() = default;
  virtual void on_ready(const v1::HelloOk& hello) = 0;
  virtual void on_reconnect(const v1::Reconnect& request) = 0;
  virtual void on_blocked(const v1::Blocked& blocked) = 0;
  virtual void on_unblocked(const v1::Unblocked& unblocked) = 0;
};

/// Runs the protocol with a router: handshake, heartbeats and frame dispatch. One object is reused
/// for successive sessions, so the publishes, requests and consumers in `Parts` survive a
/// reconnect. Used only on the I/O thread.
class Session {
 public:
  struct Parts {
    PublishSender& publishes;
    RequestTable& requests;
    ConsumerSet& consumers;
    SessionEvents& events;
  };
  enum class Phase { kNone, kHello, kReady };

  Session(const ConnectionOptions& options, std::string producer_id, Parts parts)
      : options_(options), producer_id_(std::move(producer_id)), parts_(parts) {}

  /// Sends Hello on a new connection. `epoch` identifies the connection in every frame, and must be
  /// random and nonzero.
  void begin(RouterTransport& transport, std::uint64_t epoch, TimePoint now);
  void on_message(const WireMessage& message, TimePoint now);
  /// Fails the session because the transport has disconnected.
  void on_broken(std::string_view text, ErrorReason reason);
  /// Sends all pending output and checks the heartbeat timers.
  void poll(TimePoint now);
  /// Sends only the consumers' pending settlements. Returns false if poll() has work to do.
  bool send_settlements(TimePoint now);
  /// Returns when poll() must run again even if no event occurs.
  TimePoint deadline(TimePoint now) const;
  /// Sends a Close frame if the session is established. See v1::Close for `will_claim`.
  void send_close(bool will_claim);
  /// Ends the session. Operations in flight either fail or wait for the next session.
  void end(const Error& reason);

  Phase phase() const { return phase_; }
  /// Returns true while frames are queued on the link to the router or on its link to a node.
  bool congested(TimePoint now) const {
    return phase_ == Phase::kReady && (nodes_congested_ || writer_->link().congested(now));
  }
  /// Returns the error if the session has failed. The owner must then call end().
  const std::optional<Error>& failure() const { return failure_; }
  /// Returns true if the router explicitly rejected the handshake with a permanent error.
  bool refused() const { return refused_; }
  /// Returns the number of completed handshakes.
  std::uint64_t sessions() const { return sessions_; }

 private:
  void fail(ErrorCode code, std::string text);
  /// Returns false if the frame belongs to an earlier connection or if frames before it were lost.
  /// Lost frames also fail the session.
  bool check_link(const IncomingFrame& frame, TimePoint now);
  void dispatch(IncomingFrame& frame, const WireMessage& message, TimePoint now);
  void on_hello_ok(const v1::HelloOk& hello, TimePoint now);
  void on_close(const v1::Close& close);

  const ConnectionOptions& options_;
  const std::string producer_id_;
  Parts parts_;
  Phase phase_ = Phase::kNone;
  std::optional<LinkWriter> writer_;
  std::optional<Error> failure_;
  bool refused_ = false;
  bool nodes_congested_ = false;  // as reported in the router's last frame
  std::uint64_t sessions_ = 0;
  IncomingFrame incoming_;  // reused to avoid allocations
};

}  // namespace segue::client
