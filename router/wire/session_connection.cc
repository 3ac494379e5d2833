#include "router/wire/session_connection.h"

#include <fmt/core.h>

#include <algorithm>

namespace segue::router {

namespace {

// Limits each step of closing that waits for the client or for the catalog leader.
constexpr Duration kClosingStepTimeout = std::chrono::seconds(5);
// How long an error waits for the confirms of earlier publishes, before it is sent without them.
constexpr Duration kMaxErrorDelay = std::chrono::seconds(1);

}  // namespace

void SessionConnection::on_socket_event(tcp::SocketEvent& event) {
  if (event.type == tcp::SocketEvent::Type::kData) last_input_at_ = router_.time.now;
  if (event.type == tcp::SocketEvent::Type::kClosed) shared_.delivering = false;
  shared_.socket.on_event(event);
}

WireConnection::Progress SessionConnection::poll() {
  BufferedSocket& client = shared_.socket;
  const std::uint64_t handled_before = client.input().consumed() + buffer_.offset();
  shared_.begin_turn();
  client.report_written();
  for (bool progress = true; progress && state_ <= State::kDraining && !shared_.must_yield();) {
    for (SessionLink::Event& event : shared_.link.take_events()) take_event(event);
    shared_.batches.flush();
    shared_.requests.poll();
    progress = read_input();
    if (shared_.failure && state_ == State::kRunning) enter(State::kDraining);
    const bool wanted_input = wants_input();
    advance();
    shared_.batches.flush();
    shared_.link.flush_settlements();
    progress |= shared_.link.has_events() || wants_input() != wanted_input;
  }
  continue_closing();
  const bool was_backed_up = client.replies_backed_up();
  const bool has_written = client.flush() > 0;
  client.report_written();
  client.allow_input(has_opened_ ? shared_.link.session() : nullptr);
  return {
      .yielded = shared_.end_turn() ||
                 (has_written && (was_backed_up || shared_.awaits_output || !shared_.delivering)),
      .logged_in = has_opened_,
      .waits = state_ == State::kReleasing,
      .finished = state_ == State::kClosed && client.disconnected(),
      .handled_bytes = client.input().consumed() + buffer_.offset() - handled_before,
      .next_timer = next_timer()};
}

std::uint64_t SessionConnection::memory_bytes() const {
  return shared_.socket.input().memory_bytes() + buffer_.unwritten_bytes() +
         shared_.batches.memory_bytes() + shared_.requests.memory_bytes();
}

// ---- the session

void SessionConnection::log_in(Session::Identity identity, Credentials credentials) {
  if (Status accepting = router_.core.check_accepting(); !accepting)
    return shared_.fail(std::move(accepting));
  shared_.link.drop({});
  identity.address = credentials.address = shared_.socket.address();
  identity.ends = shared_.socket.ends();
  logging_in_ = true;
  shared_.link.open(std::move(identity), std::move(credentials),
                    input_timeout_ == Duration::zero() ? Duration::max() : input_timeout_ / 2);
}

void SessionConnection::take_event(SessionLink::Event& event) {
  v1::RouterFrame& frame = event.frame;
  if (frame.has_reply()) return shared_.link.on_reply(*frame.mutable_reply(), event.bodies);
  if (frame.has_settle_ok()) return shared_.link.on_settle_ok(frame.settle_ok().confirm_id());
  if (frame.has_close()) return on_session_closed(frame.close());
  if (!frame.has_hello_ok()) return on_session_event(event);
  const Session* const session = shared_.link.session();
  if (session == nullptr || state_ != State::kRunning) return;  // the connection is about to close
  if (!session->identity().management) {
    if (Status valid = shared_.socket.verify_certificate(); !valid)
      return shared_.fail(std::move(valid));
    has_opened_ = true;
  }
  logging_in_ = false;
  last_input_at_ = router_.time.now;
  on_logged_in();
}

// ---- input

bool SessionConnection::wants_input() const {
  return state_ == State::kRunning && !shared_.failure && !logging_in_ && !holds_input() &&
         !shared_.batches.stalled() && !shared_.requests.backed_up() &&
         (shared_.socket.disconnected() || !shared_.socket.replies_backed_up());
}

bool SessionConnection::read_input() {
  const BufferedSocket& client = shared_.socket;
  bool progress = false;
  while (wants_input() && !shared_.must_yield()) {
    if (!read_frame()) {
      if (client.disconnected() && wants_input()) enter(State::kDraining);
      break;
    }
    progress = true;
  }
  // A client may send its frames and disconnect without waiting for the end of its login.
  if (awaits_verification() && client.disconnected() && client.input().unread().empty())
    enter(State::kDraining);
  return progress;
}

// ---- timers

void SessionConnection::set_heartbeats(Duration send, Duration timeout) {
  heartbeat_interval_ = send;
  input_timeout_ = timeout;
}

TimePoint SessionConnection::heartbeat_due_at() const {
  if (heartbeat_interval_ == Duration::zero() || !has_opened_) return TimePoint::max();
  return shared_.socket.last_output_at() + heartbeat_interval_;
}

TimePoint SessionConnection::input_deadline() const {
  if (input_timeout_ == Duration::zero() || !has_opened_) return TimePoint::max();
  return last_input_at_ + input_timeout_;
}

TimePoint SessionConnection::next_timer() const {
  if (state_ == State::kClosed) return TimePoint::max();
  if (state_ != State::kRunning || logging_in_) return router_.time.now;
  return std::min(
      {heartbeat_due_at(), input_deadline(), shared_.requests.next_timer(), next_deadline()});
}

TimePoint SessionConnection::on_timer() {
  const LoopTime& time = router_.time;
  if (state_ == State::kClosed || awaits_verification()) return next_timer();
  // The client's heartbeats cannot arrive while the socket is not read.
  if (shared_.socket.input_paused() || state_ != State::kRunning) last_input_at_ = time.now;
  if (time.now - time.recent_pause > input_deadline()) {
    shared_.fail(
        Status(Code::kTimeout, fmt::format("the client sent nothing for {} ms",
                                           input_timeout_ / std::chrono::milliseconds(1))));
  } else if (time.now >= heartbeat_due_at() && buffer_.unwritten_bytes() == 0) {
    write_heartbeat();
  }
  if (next_timer() <= time.now) wake();
  return next_timer();
}

// ---- closing

void SessionConnection::close_gracefully() {
  closed_by_client_ = true;
  enter(State::kDraining);
}

void SessionConnection::abort() {
  shared_.socket.abort();
  if (state_ <= State::kDraining) end_session();
  enter(State::kClosed);
}

void SessionConnection::enter(State state) {
  state_ = state;
  entered_at_ = router_.time.now;
  shared_.delivering = false;
  if (state == State::kDraining) stop_consuming();
}

void SessionConnection::continue_closing() {
  if (shared_.failure && state_ == State::kRunning) enter(State::kDraining);
  const auto has_waited = [&](Duration limit) { return router_.time.now - entered_at_ >= limit; };
  const BufferedSocket& client = shared_.socket;
  if (state_ == State::kDraining) {
    const bool is_drained = !shared_.link.has_events() &&
                            (shared_.link.session() == nullptr ||
                             (shared_.batches.empty() &&
                              (shared_.requests.empty() || has_waited(kClosingStepTimeout))));
    const bool is_flushed = buffer_.unwritten_bytes() <= kMaxOutputAfterSession ||
                            client.disconnected() || has_waited(kClosingStepTimeout);
    if (shared_.failure && (is_drained || has_waited(kMaxErrorDelay))) close_socket();
    if (!is_drained || !(is_flushed || shared_.failure)) return;
    end_session();
    enter(State::kReleasing);
  }
  // The client may declare its exclusive queues again as soon as it sees the end.
  if (state_ == State::kReleasing &&
      (socket_closed_ || client.disconnected() || !shared_.link.is_releasing() ||
       has_waited(kClosingStepTimeout))) {
    close_socket();
    enter(State::kClosed);
  }
}

void SessionConnection::end_session() {
  const std::optional<Status>& failure = shared_.failure;
  if (failure && shared_.link.id() == SessionId())
    router_.log.info("client_refused", {{"code", failure->code()}, {"reason", failure->message()}});
  shared_.link.drop(failure             ? *failure
                    : closed_by_client_ ? Status(Code::kOk, "closed by the client")
                                        : Status(Code::kConnectionForced, "the connection ended"));
  // No budget covers this memory any more.
  clear();
  shared_.batches.clear();
  shared_.requests.clear();
  if (buffer_.unwritten_bytes() > kMaxOutputAfterSession) shared_.socket.abort();
}

void SessionConnection::close_socket() {
  if (std::exchange(socket_closed_, true)) return;
  if (shared_.failure || closed_by_client_)
    write_close(shared_.failure ? &*shared_.failure : nullptr);
  // Some clients report an error if their input ends while they finish their own close.
  shared_.socket.close(/*end_output=*/shared_.failure || !closed_by_client_);
}

}  // namespace segue::router
