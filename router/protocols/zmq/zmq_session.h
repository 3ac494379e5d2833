#pragma once

#include <set>
#include <string>
#include <unordered_map>
#include <utility>

#include "common/base/loop_time.h"
#include "common/zmq/link.h"
#include "router/protocols/zmq/client_output.h"
#include "router/session/session.h"

namespace segue::router {

/// The ZeroMQ side of one session. Numbers and serializes its frames, and exchanges heartbeats.
class ZmqSession final : public SessionOutput {
 public:
  /// The objects that all ZeroMQ sessions of a router share. Must outlive them.
  struct Shared {
    ClientOutput& output;
    const LoopTime& time;
    /// The fields of HelloOk that are the same for every session.
    v1::HelloOk hello_ok = {};
    /// True while a slow link to a node may delay replies.
    bool nodes_congested = false;
    /// The sessions by connection id. on_closed() removes the entry.
    std::unordered_map<std::string, Session*> by_peer = {};
    /// The sessions by the time at which they next need attention. See set_timer().
    std::set<std::pair<TimePoint, SessionId>> timers = {};
  };

  ZmqSession(Shared& shared, std::string peer, const Link& link, const v1::Hello& hello)
      : shared_(shared),
        peer_(std::move(peer)),
        sends_pings_(hello.sends_pings()),
        link_(link),
        next_login_heartbeat_(hello.accepts_login_heartbeats() ? shared.time.now + kLoginHeartbeat
                                                               : TimePoint::max()) {}

  /// Requires a session that was created with a ZmqSession.
  static ZmqSession& of(Session& session) { return static_cast<ZmqSession&>(session.output()); }

  Link& link() { return link_; }
  /// Replaces the session's entry in Shared::timers. on_closed() removes it.
  void set_timer(SessionId id, TimePoint time);
  /// Sends a heartbeat if one is due, or closes `session` if its client has been silent. Returns
  /// the time for the next call. Traffic only postpones that time, so it need not move the timer.
  TimePoint on_timer(Session& session);
  /// Keeps both ends from timing out while the login waits for its turn. Call it on every tick.
  void on_login_waiting(Session& session);

  void on_opened(const Session& session) override;
  bool send(v1::RouterFrame& frame, const std::vector<SharedBytes>* body) override;
  bool deliver(v1::RawDeliverFrame& frame, const SharedBytes& bodies) override;
  void on_closed(const Session& session, bool stopping) override;
  void on_login_delayed(Duration limit) override { shared_.output.extend_login(peer_, limit); }
  std::uint64_t unsent_bytes() const override;
  std::optional<ReadPosition> read_position() const override;
  bool is_idle() const override { return queued_bytes() == 0; }
  Duration heartbeat() const override { return link_.heartbeat(); }

 private:
  static constexpr Duration kLoginHeartbeat = std::chrono::milliseconds(500);

  template <typename Frame>
  std::string number_and_serialize(Frame& frame);
  /// Returns the size of the frames that ZeroMQ has not written yet, with their shared bodies.
  std::uint64_t queued_bytes() const { return shared_.output.unsent_bytes(peer_); }

  Shared& shared_;
  const std::string peer_;
  const bool sends_pings_;
  const Session* session_ = nullptr;  // null until the login has succeeded
  Link link_;
  TimePoint next_login_heartbeat_;
  TimePoint timer_{};
};

}  // namespace segue::router
