#include "router/node_connection.h"

namespace segue::router {
namespace {

constexpr Duration kSendTimeResolution = std::chrono::milliseconds(10);

}  // namespace

NodeConnection::NodeConnection(NodeLink::Options options, const LinkConnector& connect,
                               Router& router, const Clock& clock, Random& random, Logger& log)
    : router_(router),
      clock_(clock),
      transport_(connect(options.endpoint)),
      link_(std::move(options), *transport_, *this, random, log) {}

bool NodeConnection::poll(TimePoint now) {
  if (link_.is_up() && now - noted_at_ >= kSendTimeResolution) note_send_time();
  return link_.poll(now);
}

void NodeConnection::note_send_time() {
  noted_at_ = clock_.now();
  const std::uint64_t next = link_.sent() + 1;
  if (!unacknowledged_.empty() && unacknowledged_.back().frame == next) unacknowledged_.pop_back();
  unacknowledged_.push_back({next, clock_.wall_ms()});
}

void NodeConnection::send(v1::PeerFrame frame, const std::vector<SharedBytes>& bodies) {
  // The result can be ignored because a failed send is also reported through on_down().
  (void)link_.send(frame, bodies, clock_.now());
}

void NodeConnection::on_up(const v1::PeerHelloOk& hello) {
  unacknowledged_.clear();
  acknowledged_at_ms_ = 0;
  note_send_time();
  router_.on_node_up(link_.node_id(), hello);
}

void NodeConnection::on_down(const Status& /*reason*/) {
  router_.on_node_down(link_.node_id(), link_.why_down());
}

void NodeConnection::on_attempt_failed() {
  router_.on_node_down(link_.node_id(), link_.why_down());
}

void NodeConnection::on_frame(v1::NodeFrame& frame, SharedBytes bodies) {
  while (!unacknowledged_.empty() && unacknowledged_.front().frame <= frame.link().acknowledged()) {
    acknowledged_at_ms_ = unacknowledged_.front().wall_ms;
    unacknowledged_.pop_front();
  }
  const Status status = router_.on_node_frame(link_.node_id(), frame, bodies);
  if (!status) link_.reset(status, clock_.now());
}

}  // namespace segue::router
