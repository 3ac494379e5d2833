#include "router/wire/session_connection.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "common/base/utf8.h"
#include "common/crypto/password.h"
#include "router/audit/audit_log.h"

namespace segue::router {

namespace {

// The longest that a closing connection waits in one state: for the client to read its output or
// answer the close, or for the catalog leader to answer a request or delete exclusive queues.
constexpr Duration kClosingStepTimeout = std::chrono::seconds(5);
constexpr Duration kBlockCheckInterval = std::chrono::milliseconds(250);
constexpr Duration kPeerCheckInterval = std::chrono::seconds(2);
// The time for reading the publishes that have piled up in the sockets' buffers during a wait.
constexpr Duration kBacklogTime = std::chrono::seconds(5);

}  // namespace

void SessionConnection::on_socket_event(tcp::SocketEvent& event) {
  if (event.type == tcp::SocketEvent::Type::kData) last_input_at_ = router_.time.now;
  if (event.type == tcp::SocketEvent::Type::kClosed) {
    shared_.delivering = false;
    watch_block_at_ = router_.time.now;
  }
  shared_.socket.on_event(event);
}

WireConnection::Progress SessionConnection::poll() {
  BufferedSocket& client = shared_.socket;
  const std::uint64_t handled_before = client.input().consumed() + buffer_.offset();
  shared_.turn = RoutingBudget();
  client.report_written();
  if (router_.time.now >= watch_block_at_ && watches_block()) watch_block();
  if (shared_.postponed_failure) fail_if_due();
  for (bool again = true; again && state_ != State::kClosed && !shared_.must_yield();) {
    if (take_events() == Step::kRetryLater) break;
    resume();
    shared_.batches.flush();
    shared_.requests.poll();
    read_input();
    const State state = state_;
    const bool wanted_input = wants_input();
    advance();
    shared_.batches.flush();
    shared_.link.flush_settlements();
    if (is_closing() || shared_.failure) continue_closing();
    again = shared_.link.has_events() || state_ != state || (!wanted_input && wants_input());
  }

  const bool was_backed_up = client.replies_backed_up();
  const bool has_written = client.flush() > 0;
  client.report_written();
  admit_input();
  const bool waited_for_output = was_backed_up || shared_.awaits_output || !shared_.delivering;
  const RoutingBudget turn = std::exchange(shared_.turn, RoutingBudget(INT64_MAX));
  return {
      .yielded = turn.exhausted() || (has_written && waited_for_output),
      .vhost = has_opened_ ? std::string_view(shared_.vhost) : std::string_view(),
      .waits = state_ == State::kReleasing && !shared_.failure,
      .finished = state_ == State::kClosed && client.disconnected(),
      .handled_bytes = client.input().consumed() + buffer_.offset() - handled_before + turn.spent(),
      .next_timer = next_timer()};
}

std::uint64_t SessionConnection::memory_bytes() const {
  return shared_.socket.memory_bytes() + shared_.batches.memory_bytes() +
         shared_.requests.memory_bytes();
}

std::optional<ReadPosition> SessionConnection::read_position() const {
  const Session* const session = shared_.link.session();
  const bool has_bodies = session != nullptr && session->shared_bytes() > 0;
  if (!has_bodies && shared_.link.unwritten_delivery_bytes() == 0 && !has_unwritten_deliveries())
    return std::nullopt;
  return shared_.socket.read_position();
}

// ---- the session

std::string SessionConnection::unique_name() const {
  return fmt::format("{}-{:x}-{:x}", profile_.name, router_.incarnation, number_);
}

Credentials SessionConnection::credentials_or_default(std::string_view user,
                                                      std::string_view password,
                                                      const std::string& default_user) const {
  Credentials credentials{std::string(user), std::string(password), {}};
  if (!user.empty() || !password.empty()) return credentials;
  const std::string& certified = shared_.socket.certificate_name();
  credentials.has_certificate = !certified.empty();
  credentials.user = credentials.has_certificate ? certified : default_user;
  credentials.is_default_user = !credentials.has_certificate && !default_user.empty();
  return credentials;
}

Status SessionConnection::log_in(Login login) {
  Credentials& credentials = login.credentials;
  if (!is_utf8(credentials.user) || credentials.user.size() > kMaxPasswordBytes ||
      is_oversized_secret(credentials.password)) {
    return Status(
        Code::kAccessRefused,
        "the user name or the password is too long or not UTF-8; a token may have 12 KiB");
  }
  checks_only_password_ = login.vhost.empty();
  if (Status accepting = router_.core.check_accepting(); !accepting) {
    if (!checks_only_password_) return accepting;
    end_login();
    return {};
  }

  // If a first login has checked the password, the second one skips that check.
  const Session* const first = shared_.link.session();
  credentials.verified = first != nullptr && !first->user().empty();
  shared_.link.drop({});

  Session::Identity identity;
  identity.protocol = profile_.name;
  identity.dialect = profile_.dialect;
  identity.max_header_bytes =
      std::min(profile_.max_header_bytes, router_.config.limits.max_frame_bytes / 2);
  identity.management = login.vhost.empty();
  if (!identity.management) identity.producer_id = unique_name();
  identity.vhost = shared_.vhost = login.vhost;
  identity.login = shared_.user = credentials.user;
  identity.address = credentials.address = shared_.socket.address();
  identity.ends = shared_.socket.ends();
  credentials.is_foreign_page = shared_.socket.is_foreign_page();
  if (login.mechanism.empty()) login.mechanism = credentials.has_certificate ? "EXTERNAL" : "PLAIN";
  identity.mechanism = std::move(login.mechanism);
  identity.protocol_version = std::move(login.protocol_version);
  set_client_name(login.client_name);
  identity.client_name = std::move(login.client_name);
  identity.client_properties = std::move(login.client_properties);
  identity.client_id = std::move(login.client_id);
  identity.container_id = std::move(login.container_id);

  logging_in_ = login_pauses_input_ = true;
  shared_.link.open(std::move(identity), std::move(credentials),
                    login.heartbeat == Duration::zero() ? Duration::max() : login.heartbeat);
  return {};
}

Step SessionConnection::take_events() {
  std::vector<SessionLink::Event> events = shared_.link.take_events();
  for (std::size_t i = 0; i < events.size(); ++i) {
    // Converting the headers of one delivery can use up a turn.
    if (shared_.must_yield()) {
      shared_.link.put_back(std::span(events).subspan(i));
      return Step::kRetryLater;
    }
    take_event(events[i]);
  }
  return Step::kDone;
}

void SessionConnection::take_event(SessionLink::Event& event) {
  if (event.delivery) {
    Result<DeliveredBatch> batch = DeliveredBatch::parse(*event.delivery, event.bodies);
    if (!batch) return shared_.fail(batch.status());
    return on_delivery(*batch);
  }
  v1::RouterFrame& frame = event.frame;
  if (frame.has_hello_ok()) return on_session_opened();
  if (frame.has_close()) {
    const bool is_undecided = logging_in_ && checks_only_password_ && !is_closing() &&
                              code_from_number(frame.close().code()) != Code::kAccessRefused;
    if (is_undecided) return end_login();
    return on_session_closed(frame.close());
  }
  if (frame.has_reply()) shared_.link.on_reply(*frame.mutable_reply(), event.bodies);
  if (frame.has_settle_ok()) shared_.link.on_settle_ok(frame.settle_ok());
  on_session_frame(frame, event.bodies);
}

void SessionConnection::on_session_opened() {
  const Session* const session = shared_.link.session();
  if (session == nullptr || is_closing()) return;  // the connection is about to close
  if (!session->identity().management) {
    if (Status valid = shared_.socket.verify_certificate(); !valid)
      return shared_.fail(std::move(valid));
    has_opened_ = true;
  }
  end_login();
}

void SessionConnection::end_login() {
  logging_in_ = login_pauses_input_ = false;
  on_logged_in();
}

// ---- input

bool SessionConnection::wants_input() const {
  if (is_closing() || shared_.failure) return has_sent_close_ && awaits_close_reply();
  return !login_pauses_input_ && (!has_full_window() || takes_rest_) &&
         !shared_.requests.backed_up() &&
         (shared_.socket.disconnected() || !shared_.socket.replies_backed_up()) &&
         !is_input_paused();
}

void SessionConnection::read_input() {
  const BufferedSocket& client = shared_.socket;
  const InputBuffer& input = client.input();
  Step step = Step::kDone;
  while (step == Step::kDone && !input.unread().empty() && wants_input() && !shared_.must_yield())
    step = read_frame();
  if (is_closing()) return;
  // After a disconnect, close only when no complete frame is left to handle. That includes frames
  // that the client sent without waiting for the answer to its login.
  const bool has_ended = client.disconnected() && (step != Step::kDone || input.unread().empty()) &&
                         (logging_in_ ? input.unread().empty() : wants_input());
  if (has_ended || shared_.failure) enter(State::kDraining);
}

// ---- blocked publishers

bool SessionConnection::has_full_window() const {
  if (shared_.batches.stalled()) return true;
  // While blocked, do not read one more message: it would stay in memory until the block ends. A
  // worker is read further, because its acknowledgements follow its result.
  const Session* const session = shared_.link.session();
  return session != nullptr && session->ledger()->is_blocked(router_.time.now) &&
         !session->ledger()->has_room(1, 0, 0) && !router_.core.has_unsettled(*session);
}

void SessionConnection::admit_input() {
  Session* const session = has_opened_ ? shared_.link.session() : nullptr;
  if (shared_.admission.must_wait(router_.core, is_closing() ? nullptr : session, shared_.turn) ||
      (takes_rest_ && has_full_window() && !is_closing()))
    return shared_.socket.hold_input();
  shared_.socket.allow_input(session);
}

bool SessionConnection::watches_block() const {
  return shared_.batches.may_block() || shared_.admission.is_waiting() ||
         (!shared_.delivering && !shared_.batches.empty());
}

void SessionConnection::watch_block() {
  const TimePoint now = router_.time.now;
  watch_block_at_ = now + kBlockCheckInterval;
  Session* const session = shared_.link.session();
  if (session == nullptr || !session->ledger()->is_waiting(now)) return;
  // The socket may not be read, so no event reports its end.
  const bool has_ended =
      shared_.failure || shared_.socket.disconnected() || shared_.socket.peer_has_closed();
  if (has_ended) {
    router_.core.on_client_left(*session);
    // Frames that stay in the input would be lost if the connection failed, and not even counted.
    takes_rest_ |= shared_.batches.may_block();
    shared_.delivering = false;
  }
  if (!session->ledger()->is_blocked(now)) return;
  const TimePoint blocked_since = session->ledger()->blocked_since();
  // A worker acknowledges a job after it has published the result, which then has no other copy.
  keeps_publishes_ |= session->consumed_at() >= blocked_since;
  const bool cannot_settle = has_full_window() || shared_.admission.is_waiting() || is_closing() ||
                             may_defer_settlements();
  const bool is_stuck = cannot_settle && router_.core.has_unsettled(*session);
  Blockage& blockage = session->blockage();
  if (blockage.stuck_since < blocked_since) blockage = {};  // it is from an earlier wait
  blockage = {.stuck_since = is_stuck ? std::min(blockage.stuck_since, now) : TimePoint::max(),
              .has_failed = shared_.failure.has_value(),
              .is_abandoned = has_ended && !keeps_publishes_};
  if (now < blocked_since + router_.config.timeouts.shard_unavailable_timeout) return;
  if (has_ended) return router_.core.release_queues(*session);
  if (!keeps_publishes_ && shared_.socket.input_paused() && buffer_.unwritten_bytes() == 0 &&
      now >= shared_.socket.last_output_at() + kPeerCheckInterval) {
    // The end of the input may wait behind unread data. A closed socket answers this with a reset.
    write_heartbeat();
  }
}

void SessionConnection::fail_if_due() {
  if (!fail_at_ || shared_.has_waiting_publishes()) fail_at_ = router_.time.now + kBacklogTime;
  if (router_.time.now >= *fail_at_) shared_.fail(*std::exchange(shared_.postponed_failure, {}));
}

void SessionConnection::end_connection(const Status& reason) {
  keeps_publishes_ = true;
  shared_.fail(reason);
  wake();
}

// ---- timers

void SessionConnection::set_heartbeats(Duration send, Duration timeout) {
  heartbeat_interval_ = send;
  input_timeout_ = timeout;
  last_input_at_ = router_.time.now;
}

TimePoint SessionConnection::heartbeat_due_at() const {
  if (heartbeat_interval_ == Duration::zero() || buffer_.muted() || buffer_.unwritten_bytes() > 0)
    return TimePoint::max();
  return shared_.socket.last_output_at() + heartbeat_interval_;
}

TimePoint SessionConnection::input_deadline() const {
  if (input_timeout_ == Duration::zero() || is_closing()) return TimePoint::max();
  return last_input_at_ + input_timeout_;
}

TimePoint SessionConnection::next_work() const {
  return std::min({heartbeat_due_at(), input_deadline(), shared_.requests.next_timer(),
                   shared_.order.next_timer(), watches_block() ? watch_block_at_ : TimePoint::max(),
                   shared_.postponed_failure ? fail_at_.value_or(TimePoint()) : TimePoint::max(),
                   next_deadline()});
}

TimePoint SessionConnection::next_timer() const {
  if (awaits_verification()) return router_.time.now;
  if (!is_closing()) return next_work();
  if (state_ == State::kClosed) return TimePoint::max();
  for (const Duration wait : {profile_.max_close_delay, kClosingStepTimeout}) {
    if (!has_waited(wait)) return std::min(next_work(), entered_at_ + wait);
  }
  return next_work();
}

TimePoint SessionConnection::on_timer() {
  const LoopTime& time = router_.time;
  if (state_ == State::kClosed) return next_timer();
  // The client's heartbeats cannot arrive while the socket is not read.
  if (shared_.socket.input_paused()) last_input_at_ = time.now;
  if (is_closing() || next_work() <= time.now) wake();
  if (time.now - time.recent_pause > input_deadline()) {
    // One more turn takes the publishes that wait in the input, which a failure would discard.
    if (shared_.batches.may_block() && !std::exchange(takes_rest_, true)) return next_timer();
    last_input_at_ = time.now;
    on_silence();
  } else if (time.now >= heartbeat_due_at()) {
    write_heartbeat();
  }
  return next_timer();
}

void SessionConnection::on_silence() {
  shared_.fail(Status(Code::kTimeout, fmt::format("the client sent nothing for {} ms",
                                                  input_timeout_ / std::chrono::milliseconds(1))));
}

// ---- closing

void SessionConnection::close_gracefully(bool has_error) {
  shared_.closes_in_order = !has_error && !shared_.failure;
  closed_by_client_ = true;
  enter(State::kDraining);
}

void SessionConnection::abort() {
  on_abort();
  shared_.socket.abort();
  if (state_ <= State::kDraining) end_session();
  enter(State::kClosed);
}

void SessionConnection::enter(State state) {
  state_ = state;
  entered_at_ = router_.time.now;
  shared_.delivering = false;
}

bool SessionConnection::is_overdue() const {
  return has_waited(kClosingStepTimeout);
}

bool SessionConnection::is_flushed() const {
  return buffer_.unwritten_bytes() <= kMaxOutputAfterSession || shared_.failure ||
         shared_.socket.disconnected() || is_overdue();
}

Step SessionConnection::drain() {
  const bool is_idle = shared_.link.session() == nullptr ||
                       (shared_.batches.empty() && (shared_.requests.empty() || is_overdue()));
  return is_idle && !shared_.link.has_events() && is_flushed() ? Step::kDone : Step::kRetryLater;
}

void SessionConnection::continue_closing() {
  // The protocol must see the new state in advance() before the session ends.
  if (state_ == State::kRunning) return enter(State::kDraining);
  if (state_ == State::kDraining) {
    const Step step = drain();
    const bool is_answer = !shared_.failure && profile_.answers_close;
    if (!is_answer && (step == Step::kDone || has_waited(profile_.max_close_delay))) send_close();
    if (step == Step::kRetryLater) {
      // Some clients reconnect only when the socket has ended.
      if (has_sent_close_ && (!awaits_close_reply() || is_overdue())) close_socket();
      return shared_.link.flush_settlements();
    }
    end_session();
    enter(State::kReleasing);
  }
  if (state_ != State::kReleasing) return;
  // The client may declare its exclusive queues again as soon as it has the answer to its close.
  const bool waits = has_sent_close_ ? awaits_close_reply() : shared_.link.is_releasing();
  if (waits && !shared_.socket.disconnected() && !is_overdue()) return;
  send_close();
  close_socket();
  enter(State::kClosed);
}

void SessionConnection::set_client_name(std::string_view name) {
  client_name_ = audited_text(name);
}

void SessionConnection::log_refusal(const Status& reason) const {
  router_.log.info("client_refused", {{"protocol", profile_.name},
                                      {"address", shared_.socket.address()},
                                      {"client", client_name_},
                                      {"user", audited_text(shared_.user)},
                                      {"code", reason.code()},
                                      {"reason", reason.message()}});
}

void SessionConnection::end_session() {
  Status reason;  // an abandoned login is not worth logging
  if (shared_.failure) {
    reason = *shared_.failure;
    if (!is_admitted()) log_refusal(reason);
  } else if (closed_by_client_) {
    reason = Status(Code::kOk, "closed by the client");
  } else if (has_opened_) {
    reason = Status(Code::kConnectionForced, "the connection ended");
  }
  if (Session* const session = shared_.link.session();
      session != nullptr && shared_.closes_in_order)
    session->set_closed_in_order();
  shared_.link.drop(reason);
  // No budget covers this memory any more.
  clear();
  shared_.batches.clear();
  shared_.requests.clear();
  if (buffer_.unwritten_bytes() > kMaxOutputAfterSession) shared_.socket.abort();
}

void SessionConnection::send_close() {
  if (std::exchange(has_sent_close_, true)) return;
  if (shared_.failure || closed_by_client_)
    write_close(shared_.failure ? &*shared_.failure : nullptr);
  if (!awaits_close_reply()) close_socket();
}

void SessionConnection::close_socket() {
  if (std::exchange(socket_closed_, true)) return;
  // Some clients report an error if their input ends while they finish their own close.
  const bool is_answered = closed_by_client_ && !shared_.failure && profile_.answers_close;
  shared_.socket.close(/*end_output=*/!is_answered);
}

}  // namespace segue::router
