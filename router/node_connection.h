#pragma once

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

  void send(v1::PeerFrame frame, const std::vector<SharedBytes>& bodies) override;
  void reset(const Status& reason) override { link_.reset(reason, clock_.now()); }
  bool congested() const override { return link_.congested(clock_.now()); }

 private:
  void on_up(const v1::PeerHelloOk& hello) override;
  void on_down(const Status& reason) override;
  void on_frame(v1::NodeFrame& frame, SharedBytes bodies) override;

  Router& router_;
  const Clock& clock_;
  const std::unique_ptr<LinkTransport> transport_;
  NodeLink link_;
};

}  // namespace segue::router
