#include "router/node_connection.h"

#include <algorithm>
#include <cstdlib>

namespace segue::router {
namespace {

constexpr Duration kSendTimeResolution = std::chrono::milliseconds(10);

bool carries_messages(const v1::NodeFrame& frame) {
  return frame.has_deliveries() ||
         std::ranges::any_of(frame.queue_replies().replies(), &v1::QueueReply::has_delivery);
}

}  // namespace

NodeConnection::NodeConnection(NodeLink::Options options, const LinkConnector& connect,
                               Router& router, const Clock& clock, Random& random, Logger& log)
    : router_(router),
      clock_(clock),
      transport_(connect(options.endpoint)),
      link_(std::move(options), *transport_, *this, random, log) {}

bool NodeConnection::poll(TimePoint now) {
  if (link_.is_up() && now - noted_at_ >= kSendTimeResolution) note_send_time();
  check_for_pause();
  pass_on_deferred();  // the link may have ended since the previous call, and is about to reconnect
  const bool more = link_.poll(now);
  pass_on_deferred();
  return more;
}

void NodeConnection::check_for_pause() {
  // Only the wall clock includes the time during which the machine was suspended.
  const std::int64_t now_ms = clock_.wall_ms();
  const std::int64_t pause_ms = std::abs(now_ms - std::exchange(checked_at_ms_, now_ms));
  // The node waits for two intervals, of which half a one may have passed before the pause.
  if (!link_.is_up() || heartbeat_ms_ == 0 || 2 * pause_ms < 3 * heartbeat_ms_) return;
  may_have_failed_over_ |= pause_ms >= 2 * heartbeat_ms_ && router_.can_fail_over();
  awaited_frame_ = link_.sent() + 1;
  v1::PeerFrame frame;
  frame.mutable_heartbeat();
  send(std::move(frame), {});
}

void NodeConnection::pass_on_deferred() {
  if (awaited_frame_ == 0 && std::exchange(may_have_failed_over_, false) &&
      std::ranges::any_of(deferred_, carries_messages, &decltype(deferred_)::value_type::first)) {
    // The node was paused too, as on a shared machine, so its answer does not prove that it leads.
    reset(Status(Code::kShardUnavailable,
                 "this router was paused, and the node's deliveries may be out of date"));
  }
  while (!deferred_.empty() && awaited_frame_ == 0) {
    auto [frame, bodies] = std::move(deferred_.front());
    deferred_.pop_front();
    pass_on(frame, bodies);
    check_for_pause();
  }
  if (std::exchange(must_report_down_, false))
    router_.on_node_down(link_.node_id(), link_.why_down());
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
  heartbeat_ms_ = hello.heartbeat_ms();
  note_send_time();
  router_.on_node_up(link_.node_id(), hello);
}

void NodeConnection::on_down(const Status& /*reason*/) {
  awaited_frame_ = 0;
  if (deferred_.empty()) return router_.on_node_down(link_.node_id(), link_.why_down());
  // The deferred frames may have confirms, and messages that will not be delivered again. The next
  // poll() passes them on, because the router may be the caller of this function.
  router_.on_link_expired(link_.node_id());
  must_report_down_ = true;
}

void NodeConnection::on_attempt_failed() {
  router_.on_node_down(link_.node_id(), link_.why_down());
}

void NodeConnection::on_frame(v1::NodeFrame& frame, SharedBytes bodies) {
  while (!unacknowledged_.empty() && unacknowledged_.front().frame <= frame.link().acknowledged()) {
    acknowledged_at_ms_ = unacknowledged_.front().wall_ms;
    unacknowledged_.pop_front();
  }
  check_for_pause();
  if (!link_.is_up()) return;  // the heartbeat could not be sent
  if (frame.link().acknowledged() >= awaited_frame_) awaited_frame_ = 0;
  if (awaited_frame_ == 0 && deferred_.empty()) return pass_on(frame, bodies);
  deferred_.emplace_back(frame, std::move(bodies));
}

void NodeConnection::pass_on(v1::NodeFrame& frame, const SharedBytes& bodies) {
  const Status status = router_.on_node_frame(link_.node_id(), frame, bodies);
  if (status) return;
  deferred_.clear();
  reset(status);
}

}  // namespace segue::router
