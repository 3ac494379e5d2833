#include "router/node_connection.h"

namespace segue::router {

NodeConnection::NodeConnection(NodeLink::Options options, const LinkConnector& connect,
                               Router& router, const Clock& clock, Random& random, Logger& log)
    : router_(router),
      clock_(clock),
      transport_(connect(options.endpoint)),
      link_(std::move(options), *transport_, *this, random, log) {}

void NodeConnection::send(v1::PeerFrame frame, const std::vector<SharedBytes>& bodies) {
  // The result can be ignored because a failed send is also reported through on_down().
  (void)link_.send(frame, bodies, clock_.now());
}

void NodeConnection::on_up(const v1::PeerHelloOk& hello) {
  router_.on_node_up(link_.node_id(), hello);
}

void NodeConnection::on_down(const Status& reason) {
  router_.on_node_down(link_.node_id(), reason.message());
}

void NodeConnection::on_frame(v1::NodeFrame& frame, SharedBytes bodies) {
  const Status status = router_.on_node_frame(link_.node_id(), frame, bodies);
  if (!status) link_.reset(status, clock_.now());
}

}  // namespace segue::router
