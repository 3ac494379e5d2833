#pragma once

#include <cstdint>
#include <deque>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "common/base/clock.h"
#include "common/base/random.h"
#include "common/process/logging.h"
#include "common/zmq/node_link.h"
#include "router/nodes/node_channel.h"
#include "router/router.h"

namespace segue::router {

/// Connects the router to one node: passes link events to the router and outgoing frames to the
/// link. Runs on the event loop thread.
///
/// After a pause of the router, the node may have dropped the link and requeued the deliveries that
/// wait in the socket. Incoming frames are then deferred until the node acknowledges a later
/// frame, or the link ends (docs/decisions/0073).
class NodeConnection final : public NodeChannel, private NodeLink::Events {
 public:
  /// All references must outlive the connection.
  NodeConnection(NodeLink::Options options, const LinkConnector& connect, Router& router,
                 const Clock& clock, Random& random, Logger& log);

  NodeLink& link() { return link_; }
  /// See NodeLink::poll().
  bool poll(TimePoint now);

  void send(v1::PeerFrame frame, const std::vector<SharedBytes>& bodies) override;
  void reset(const Status& reason) override { link_.reset(reason, clock_.now()); }
  bool congested() const override { return link_.congested(clock_.now()); }
  std::int64_t acknowledged_at_ms() const override { return acknowledged_at_ms_; }
  std::string node_version() const override { return link_.node_version(); }

 private:
  /// A frame, and a time before it was sent. The wall clock keeps running while the process is
  /// suspended, unlike the event loop's clock.
  struct SendTime {
    std::uint64_t frame;
    std::int64_t wall_ms;
  };

  void note_send_time();
  /// Starts to defer frames if the previous call was too long ago.
  void check_for_pause();
  /// Passes the deferred frames on, once it is known whether the link has survived the pause.
  void pass_on_deferred();
  void pass_on(v1::NodeFrame& frame, const SharedBytes& bodies);
  void on_up(const v1::PeerHelloOk& hello) override;
  void on_down(const Status& reason) override;
  void on_attempt_failed() override;
  void on_frame(v1::NodeFrame& frame, SharedBytes bodies) override;

  Router& router_;
  const Clock& clock_;
  const std::unique_ptr<LinkTransport> transport_;
  NodeLink link_;
  TimePoint noted_at_{};
  std::deque<SendTime> unacknowledged_;
  std::int64_t acknowledged_at_ms_ = 0;
  std::int64_t heartbeat_ms_ = 0;
  std::int64_t checked_at_ms_ = 0;
  /// The first frame that was sent after a pause, or 0 once the node has acknowledged it.
  std::uint64_t awaited_frame_ = 0;
  bool may_have_failed_over_ = false;  // during that pause
  std::deque<std::pair<v1::NodeFrame, SharedBytes>> deferred_;
  bool must_report_down_ = false;  // after `deferred_` has been passed on
};

}  // namespace segue::router
