#include "router/protocols/zmq/zmq_session.h"

namespace segue::router {

namespace {

// The most output that may stay queued for a session that has ended. It is small because no
// budget covers it.
constexpr std::uint64_t kMaxAbandonedBytes = 64 << 10;

void send_heartbeat(Session& session) {
  v1::RouterFrame frame;
  frame.mutable_heartbeat();
  session.send(frame);
}

}  // namespace

/// Fills in the frame's link header, and returns the serialized frame.
template <typename Frame>
std::string ZmqSession::number_and_serialize(Frame& frame) {
  frame.mutable_link()->set_epoch(link_.epoch());
  frame.mutable_link()->set_sequence(link_.next_sequence(shared_.time.now));
  frame.mutable_link()->set_acknowledged(link_.received());
  frame.mutable_link()->set_congested(shared_.nodes_congested);
  return frame.SerializeAsString();
}

bool ZmqSession::send(v1::RouterFrame& frame, const std::vector<SharedBytes>* body) {
  const std::vector<SharedBytes> none;
  return shared_.output.send(peer_, number_and_serialize(frame), body != nullptr ? *body : none,
                             body != nullptr, ZmqSocket::Bound::kReading);
}

bool ZmqSession::deliver(v1::RawDeliverFrame& frame, const SharedBytes& bodies) {
  return shared_.output.send(peer_, number_and_serialize(frame), {bodies}, true,
                             ZmqSocket::Bound::kWindow);
}

std::optional<ReadPosition> ZmqSession::read_position() const {
  if (is_idle()) return std::nullopt;
  return ReadPosition{shared_.output.delivered_bytes(peer_)};
}

std::uint64_t ZmqSession::unsent_bytes() const {
  const std::uint64_t queued = queued_bytes();
  // A shared buffer can be slightly larger than the body in it.
  return queued - std::min(queued, session_ == nullptr ? 0 : session_->shared_bytes());
}

void ZmqSession::on_opened(const Session& session) {
  session_ = &session;
  shared_.output.set_logged_in(peer_, true);
  link_.renew(shared_.time.now);
  v1::RouterFrame frame;
  v1::HelloOk& ok = *frame.mutable_hello_ok();
  ok = shared_.hello_ok;
  ok.set_session_id(session.id().value);
  ok.set_heartbeat_ms(static_cast<std::uint32_t>(
      std::chrono::duration_cast<std::chrono::milliseconds>(link_.heartbeat()).count()));
  ok.set_publish_credit(session.ledger()->granted_bytes());
  ok.set_publish_window(session.ledger()->options().window_bytes);
  ok.set_max_unconfirmed(session.ledger()->options().max_unconfirmed);
  shared_.by_peer.at(peer_)->send(frame);
}

void ZmqSession::on_closed(const Session& session, bool stopping) {
  shared_.timers.erase({timer_, session.id()});
  shared_.by_peer.erase(peer_);
  shared_.output.set_logged_in(peer_, false);
  if (!stopping && queued_bytes() > kMaxAbandonedBytes) shared_.output.disconnect(peer_);
}

void ZmqSession::set_timer(SessionId id, TimePoint time) {
  shared_.timers.erase({std::exchange(timer_, time), id});
  shared_.timers.emplace(time, id);
}

TimePoint ZmqSession::on_timer(Session& session) {
  const TimePoint now = shared_.time.now;
  link_.watch_bytes(now, [&] { return shared_.output.received_bytes(peer_); });
  // ZeroMQ hides the pings, and a Unix socket does not count their bytes. The thread that sends
  // them also reads, so its reading is the same sign of life.
  if (sends_pings_ && shared_.output.has_read_all(peer_)) link_.on_all_read();
  if (link_.expired(now)) {
    session.close(Code::kConnectionForced, "the client sent nothing for two heartbeat intervals");
  } else if (link_.heartbeat_due(now)) {
    send_heartbeat(session);
  }
  return link_.next_timer();
}

void ZmqSession::on_login_waiting(Session& session) {
  shared_.output.renew_login(peer_);
  if (shared_.time.now < next_login_heartbeat_) return;
  next_login_heartbeat_ = shared_.time.now + kLoginHeartbeat;
  send_heartbeat(session);
}

}  // namespace segue::router
