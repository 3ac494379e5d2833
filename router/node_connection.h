#pragma once

#include <cstdint>
#include <deque>
#include <memory>
#include <string>
#include <vector>

#include "common/base/clock.h"
#include "common/base/random.h"
#include "common/net/node_link.h"
#include "common/process/logging.h"
#include "router/nodes/node_channel.h"
#include "router/router.h"

namespace segue::router {

/// Connects the router to one node: passes link events to the router and outgoing frames to the
/// link. Runs on the event loop thread.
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

 private:
  /// A frame, and a time before it was sent. The wall clock keeps running while the process is
  /// suspended, unlike the event loop's clock.
  struct SendTime {
    std::uint64_t frame;
    std::int64_t wall_ms;
  };

  void note_send_time();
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
};

}  // namespace segue::router
