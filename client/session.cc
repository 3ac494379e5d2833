#include "client/session.h"

#include <algorithm>
#include <exception>

#include "client/wire/convert.h"
#include "client/wire/frame_reader.h"
#include "common/process/text_file.h"

namespace segue::client {

namespace {

constexpr std::uint32_t kProtocolVersion = 1;

segue::Result<std::string> read_password(const std::string& path) {
  SEGUE_ASSIGN_OR_RETURN(text, read_secret_file(path));
  if (text.empty()) return segue::Status(Code::kInvalidConfig, "it must start with a password");
  return std::move(text);
}

}  // namespace

void Session::begin(RouterTransport& transport, std::uint64_t epoch, TimePoint now) {
  writer_.emplace(transport, epoch, options_.heartbeat, now);
  failure_.reset();
  refused_ = false;
  phase_ = Phase::kHello;
  v1::ClientFrame frame;
  v1::Hello* hello = frame.mutable_hello();
  hello->set_protocol_version(kProtocolVersion);
  hello->set_client_name(options_.client_name);
  hello->set_producer_id(producer_id_);
  hello->set_vhost(options_.vhost);
  hello->set_accepts_window(true);
  hello->set_accepts_login_heartbeats(true);
  hello->set_accepts_reconnect(true);
  hello->set_accepts_no_catalog(options_.accepts_no_catalog);
  hello->set_user(options_.user);
  try {
    hello->set_password(options_.token ? options_.token() : options_.password);
  } catch (const std::exception& error) {
    return fail(ErrorCode::kDisconnected,
                std::string("the token function failed: ") + error.what());
  }
  if (!options_.password_file.empty()) {
    const segue::Result<std::string> password = read_password(options_.password_file);
    refused_ = !password;
    if (refused_)
      return fail(ErrorCode::kInvalidArgument,
                  "password_file " + options_.password_file + ": " + password.status().message());
    hello->set_password(*password);
  }
  hello->set_catalog_index(parts_.requests.catalog_index());
  hello->set_heartbeat_ms(static_cast<std::uint32_t>(options_.heartbeat.count()));
  writer_->send(frame);
}

void Session::fail(ErrorCode code, std::string text) {
  if (!failure_) failure_ = Error{code, {}, std::move(text)};
}

void Session::on_message(const WireMessage& message, TimePoint now) {
  if (phase_ == Phase::kNone || failure_) return;
  writer_->set_now(now);
  parts_.consumers.on_heard(now);
  if (message.malformed || !read_frame(message.header, incoming_)) {
    fail(ErrorCode::kFrameError,
         "received a malformed frame; check that the endpoint belongs to a router, not to a node "
         "or another program");
    return;
  }
  // Accept a Close frame without checking its frame number, because a router that no longer knows
  // this session cannot know which number comes next.
  if (!incoming_.is_deliver && incoming_.frame.has_close()) {
    on_close(incoming_.frame.close());
    return;
  }
  if (check_link(incoming_, now)) dispatch(incoming_, message, now);
}

bool Session::check_link(const IncomingFrame& frame, TimePoint now) {
  switch (writer_->link().on_frame(frame.link.epoch(), frame.link.sequence(), now)) {
    case Link::Verdict::kAccept:
      writer_->link().on_acknowledged(frame.link.acknowledged(), now);
      nodes_congested_ = frame.link.congested();
      return true;
    case Link::Verdict::kOtherEpoch:
      return false;
    case Link::Verdict::kGap:
      fail(ErrorCode::kDisconnected, "frames from the router were lost");
      return false;
  }
  return false;
}

void Session::dispatch(IncomingFrame& frame, const WireMessage& message, TimePoint now) {
  if (phase_ == Phase::kHello) {
    if (!frame.is_deliver && frame.frame.has_hello_ok()) {
      on_hello_ok(frame.frame.hello_ok(), now);
    } else if (frame.is_deliver || !frame.frame.has_heartbeat()) {
      fail(ErrorCode::kFrameError, "the router sent an unexpected frame before HelloOk");
    }
    return;
  }
  if (frame.is_deliver) {
    const segue::Status taken =
        parts_.consumers.on_deliver(std::move(frame.deliver), message.bodies);
    if (!taken.is_ok()) fail(ErrorCode::kFrameError, taken.message());
    return;
  }
  v1::RouterFrame& body = frame.frame;
  switch (body.body_case()) {
    case v1::RouterFrame::kReply:
      parts_.requests.on_reply(std::move(*body.mutable_reply()), message.bodies);
      break;
    case v1::RouterFrame::kConfirm:
      parts_.publishes.on_confirm(body.confirm());
      break;
    case v1::RouterFrame::kReturnMessage:
      parts_.publishes.on_return(body.return_message(), message.bodies);
      break;
    case v1::RouterFrame::kSettleOk:
      parts_.consumers.on_settle_ok(body.settle_ok());
      break;
    case v1::RouterFrame::kConsumerCancelled:
      parts_.consumers.on_cancelled(body.consumer_cancelled());
      break;
    case v1::RouterFrame::kRevoked:
      parts_.consumers.on_revoked(body.revoked());
      break;
    case v1::RouterFrame::kCredit:
      parts_.publishes.grant(body.credit().granted_bytes());
      parts_.publishes.limit_in_flight(body.credit().window_bytes());
      break;
    case v1::RouterFrame::kBlocked:
      parts_.events.on_blocked(body.blocked());
      break;
    case v1::RouterFrame::kUnblocked:
      parts_.events.on_unblocked(body.unblocked());
      break;
    case v1::RouterFrame::kReconnect:
      parts_.events.on_reconnect(body.reconnect());
      break;
    case v1::RouterFrame::kHelloOk:
      fail(ErrorCode::kFrameError, "the router sent a second HelloOk");
      break;
    default:
      break;  // a heartbeat, or a frame type from a newer router
  }
}

void Session::on_hello_ok(const v1::HelloOk& hello, TimePoint now) {
  if (hello.heartbeat_ms() > 0) {
    writer_->link().set_heartbeat(std::chrono::milliseconds(hello.heartbeat_ms()));
  }
  phase_ = Phase::kReady;
  ++sessions_;
  parts_.requests.begin_session(hello);
  parts_.publishes.begin_session(hello);
  parts_.consumers.begin_session(sessions_, writer_->link().heartbeat(), now);
  parts_.events.on_ready(hello);
}

void Session::on_close(const v1::Close& close) {
  v1::Error error;
  error.set_code(close.code());
  error.set_text(close.text());
  failure_ = from_wire(error);
  // A Close during the handshake is a permanent refusal, except for STALE_EPOCH and
  // CATALOG_UNAVAILABLE. Those are temporary, for example while the cluster is starting.
  refused_ = phase_ == Phase::kHello && failure_->code != ErrorCode::kStaleEpoch &&
             failure_->code != ErrorCode::kCatalogUnavailable;
}

void Session::on_broken(std::string_view text, ErrorReason reason) {
  if (!failure_) failure_ = Error{ErrorCode::kDisconnected, {}, std::string(text), reason};
}

void Session::poll(TimePoint now) {
  if (phase_ == Phase::kNone || failure_) {
    parts_.consumers.poll(now, nullptr);
    return;
  }
  writer_->set_now(now);
  if (phase_ == Phase::kReady) {
    // Send settlements before requests, so that a request sees the effect of earlier acks.
    parts_.consumers.poll(now, &*writer_);
    parts_.requests.send_waiting(*writer_);
    parts_.publishes.poll(now, *writer_);
    writer_->link().watch_bytes(now, [&] { return writer_->transport().received_bytes(); });
    if (writer_->link().expired(now)) {
      fail(ErrorCode::kDisconnected, "the router was silent for two heartbeat intervals");
    }
    if (writer_->link().heartbeat_due(now)) {
      v1::ClientFrame frame;
      frame.mutable_heartbeat();
      writer_->send(frame);
    }
  } else {
    parts_.consumers.poll(now, nullptr);
  }
  if (!writer_->ok()) {
    // A send also fails if the connection has just ended. Prefer that reason.
    RouterTransport& transport = writer_->transport();
    if (const std::string_view broken = transport.broken(); !broken.empty()) {
      on_broken(broken, transport.broken_reason());
    }
    fail(ErrorCode::kDisconnected, "the send queue is full because the router has stopped reading");
  }
}

bool Session::send_settlements(TimePoint now) {
  if (phase_ != Phase::kReady || failure_) return false;
  const std::optional<TimePoint> deadline = parts_.consumers.deadline();
  writer_->set_now(now);
  parts_.consumers.send_settlements(now, &*writer_);
  return writer_->ok() && !parts_.requests.has_waiting() && parts_.consumers.deadline() == deadline;
}

TimePoint Session::deadline(TimePoint now) const {
  TimePoint at = now + std::chrono::seconds(60);
  const auto sooner = [&at](std::optional<TimePoint> other) {
    if (other) at = std::min(at, *other);
  };
  sooner(parts_.consumers.deadline());
  if (phase_ == Phase::kReady) {
    sooner(parts_.publishes.deadline());
    sooner(now + writer_->link().heartbeat() / 4);
  }
  return at;
}

void Session::send_close(bool will_claim) {
  if (phase_ != Phase::kReady || failure_) return;
  v1::ClientFrame frame;
  frame.mutable_close()->set_will_claim(will_claim);
  writer_->send(frame);
}

void Session::end(const Error& reason) {
  if (phase_ == Phase::kNone) return;
  phase_ = Phase::kNone;
  writer_.reset();
  failure_.reset();
  parts_.publishes.end_session();
  parts_.requests.on_session_lost(reason);
  parts_.consumers.end_session(reason);
}

}  // namespace segue::client
