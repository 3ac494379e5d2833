#include "common/zmq/node_link.h"

#include <fmt/format.h>
#include <algorithm>

#include "common/proto_helpers/arena_message.h"
#include "common/zmq/cluster_protocol.h"

namespace segue {
namespace {

// Initial size of the protobuf arena, which is enough to parse most frames without allocating.
constexpr std::size_t kArenaBlock = 64 << 10;
// Caps the backoff exponent to prevent overflow.
constexpr std::uint32_t kMaxDoublings = 16;
// Time allowed for sending the final Close frame.
constexpr std::chrono::milliseconds kLinger{200};

google::protobuf::ArenaOptions arena_options(std::vector<char>& block) {
  google::protobuf::ArenaOptions options;
  options.initial_block = block.data();
  options.initial_block_size = block.size();
  return options;
}

}  // namespace

NodeLink::NodeLink(Options options, LinkTransport& transport, Events& events, Random& random,
                   Logger& log)
    : options_(std::move(options)),
      transport_(transport),
      events_(events),
      random_(random),
      log_(log),
      arena_block_(kArenaBlock),
      arena_(arena_options(arena_block_)) {}

bool NodeLink::poll(TimePoint now, std::size_t max_frames) {
  if (state_ == State::kClosed) return false;
  if (state_ == State::kWaiting) {
    if (now < retry_at_) return false;
    connect(now);
  }
  // Read the connection's failure state now but act on it after the receive loop, so that frames
  // that arrived before the failure are still processed.
  const std::string broken = transport_.broken();
  std::size_t frames = 0;
  WireMessage message;
  while (frames < max_frames && (state_ == State::kHello || state_ == State::kUp) &&
         transport_.receive(message)) {
    ++frames;
    on_message(message, now);
  }
  if (!broken.empty() && frames < max_frames) lose_connection(broken, transport_.cause(), now);
  on_timers(now);
  return frames == max_frames;
}

TimePoint NodeLink::next_timer() const {
  switch (state_) {
    case State::kWaiting:
      return retry_at_;
    case State::kHello:
      return link_->expires_at();  // no heartbeats are sent during the handshake
    case State::kUp:
      return link_->next_timer();
    case State::kClosed:
      break;
  }
  return TimePoint::max();
}

void NodeLink::connect(TimePoint now) {
  std::uint64_t epoch = 0;
  while (epoch == 0) epoch = random_.next_u64();
  link_.emplace(epoch, options_.heartbeat, now);
  state_ = State::kHello;
  if (Status opened = transport_.open(); !opened.is_ok()) {
    reset(opened, now);
    return;
  }
  v1::PeerFrame frame;
  *frame.mutable_hello() = options_.hello;
  frame.mutable_hello()->set_version(member_version());
  if (transport_.is_local()) frame.mutable_hello()->clear_remembered_body_bytes();
  frame.mutable_hello()->set_sent_at_ns(now.time_since_epoch().count());
  transmit(frame, {}, now);
}

v1::NodeFrame* NodeLink::parse(const WireMessage& message) {
  if (message.frame != nullptr) return static_cast<v1::NodeFrame*>(message.frame.get());
  arena_.Reset();
  auto* frame = create_in_arena<v1::NodeFrame>(arena_);
  const bool parsed =
      !message.malformed &&
      frame->ParseFromArray(message.header.data(), static_cast<int>(message.header.size()));
  return parsed ? frame : nullptr;
}

void NodeLink::on_message(WireMessage& message, TimePoint now) {
  v1::NodeFrame* const frame = parse(message);
  if (frame == nullptr) {
    return fail(Code::kFrameError,
                fmt::format("sent a frame of {} bytes that cannot be read", message.header.size()),
                now);
  }
  if (state_ == State::kHello) node_version_ = frame->version();
  if (frame->has_close() && frame->link().epoch() == link_->epoch()) {
    // Accept a Close frame without checking its sequence number: a node that has restarted no
    // longer knows which number is expected.
    const std::string& text = frame->close().text();
    return fail(code_from_number(frame->close().code()),
                "ended the link: " + (text.empty() ? "no reason given" : text), now);
  }
  switch (link_->on_frame(frame->link().epoch(), frame->link().sequence(), now)) {
    case Link::Verdict::kOtherEpoch:
      return;
    case Link::Verdict::kGap:
      reset(
          Status(Code::kStaleEpoch, fmt::format("frames from node {} were lost", options_.node_id)),
          now);
      return;
    case Link::Verdict::kAccept:
      break;
  }
  link_->on_acknowledged(frame->link().acknowledged(), now);
  if (frame->has_body_references()) {
    const Status restored = received_bodies_.restore(frame->body_references(), message.bodies);
    if (!restored) return reset(restored, now);
  }
  if (frame->has_hello_ok() != (state_ == State::kHello)) {
    fail(Code::kFrameError, "violated the handshake protocol", now);
  } else if (frame->has_hello_ok()) {
    on_hello_ok(frame->hello_ok(), now);
  } else if (!frame->has_heartbeat()) {
    events_.on_frame(*frame, std::move(message.bodies));
  }
}

void NodeLink::on_hello_ok(const v1::PeerHelloOk& hello, TimePoint now) {
  if (hello.node_id() != options_.node_id) {
    reset(Status(Code::kInvalidConfig,
                 fmt::format(
                     "node '{}' answers at {}, where '{}' should be; check the endpoints of both",
                     hello.node_id(), options_.endpoint, options_.node_id)),
          now);
    return;
  }
  if (hello.heartbeat_ms() > 0) {
    link_->set_heartbeat(std::chrono::milliseconds(hello.heartbeat_ms()));
  }
  sent_bodies_ = SentBodies(transport_.is_local() ? 0 : hello.remembered_body_bytes());
  received_bodies_ = ReceivedBodies(options_.hello.remembered_body_bytes());
  state_ = State::kUp;
  up_since_ = now;
  last_error_ = Status::ok();
  log_.info("link_up", {{"node", options_.node_id}, {"endpoint", options_.endpoint}});
  events_.on_up(hello);
}

void NodeLink::on_timers(TimePoint now) {
  if (state_ != State::kHello && state_ != State::kUp) return;
  link_->watch_bytes(now, [&] { return transport_.received_bytes(); });
  if (link_->expired(now)) {
    lose_connection("does not answer", "", now);
  } else if (state_ == State::kUp && link_->heartbeat_due(now)) {
    v1::PeerFrame frame;
    frame.mutable_heartbeat();
    transmit(frame, {}, now);
  }
}

bool NodeLink::send(v1::PeerFrame& frame, const std::vector<SharedBytes>& bodies, TimePoint now) {
  return state_ == State::kUp && transmit(frame, bodies, now);
}

bool NodeLink::transmit(v1::PeerFrame& frame, const std::vector<SharedBytes>& bodies,
                        TimePoint now) {
  frame.mutable_link()->set_epoch(link_->epoch());
  frame.mutable_link()->set_sequence(link_->next_sequence(now));
  const auto send = [&](const auto& sent) { return transport_.send_frame(frame, sent); };
  if (sent_bodies_.send(frame, bodies, now, send)) return true;
  if (const std::string broken = transport_.broken(); !broken.empty()) {
    lose_connection(broken, transport_.cause(), now);
  } else {
    fail(Code::kShardUnavailable, "is not reading: the send queue is full", now);
  }
  return false;
}

void NodeLink::fail(Code code, const std::string& event, TimePoint now) {
  go_down(Status(code, fmt::format("node {} {}", options_.node_id, event)), "it " + event, now);
}

void NodeLink::lose_connection(const std::string& event, const std::string& cause, TimePoint now) {
  const std::string text =
      fmt::format("node {} at {} {}", options_.node_id, options_.endpoint, event);
  go_down(Status(Code::kShardUnavailable, text),
          fmt::format("{} ({})", cause.empty() ? "it " + event : cause, options_.endpoint), now);
}

void NodeLink::go_down(const Status& reason, const std::string& why, TimePoint now) {
  if (state_ != State::kHello && state_ != State::kUp) return;
  const bool was_up = state_ == State::kUp;
  handshake_failed_ = transport_.handshake_failed();
  v1::PeerFrame notice;
  notice.mutable_heartbeat();
  notice.set_reconnects(true);
  transport_.close(options_.announces_reconnects && transport_.broken().empty() &&
                   send_last(notice, now));
  state_ = State::kWaiting;
  forget_bodies();
  // Reset the backoff only if the link stayed up for at least the last backoff, so that a flapping
  // link retries ever more slowly.
  if (was_up && now - up_since_ >= last_backoff_) failures_ = 0;
  last_backoff_ = next_backoff();
  retry_at_ = now + last_backoff_;
  if (was_up || reason != last_error_) {
    log_.warn("link_down", {{"node", options_.node_id}, {"up_before", was_up}, {"reason", reason}});
  }
  last_error_ = reason;
  why_down_ = why;
  if (was_up) {
    events_.on_down(reason);
  } else {
    events_.on_attempt_failed();
  }
}

void NodeLink::forget_bodies() {
  sent_bodies_ = SentBodies();
  received_bodies_ = ReceivedBodies();
}

Duration NodeLink::next_backoff() {
  const std::uint32_t doublings = std::min(failures_++, kMaxDoublings);
  const Duration longest =
      std::min(options_.reconnect_max, options_.reconnect_min * (1 << doublings));
  // Add jitter so that many links do not reconnect at the same moment.
  const auto half = static_cast<std::uint64_t>(longest.count() / 2);
  return Duration(static_cast<Duration::rep>(half + random_.below(half + 1)));
}

bool NodeLink::send_last(v1::PeerFrame& frame, TimePoint now) {
  frame.mutable_link()->set_epoch(link_->epoch());
  frame.mutable_link()->set_sequence(link_->next_sequence(now));
  return transport_.send(frame.SerializeAsString(), {});
}

void NodeLink::close(TimePoint now, bool leaves) {
  if (state_ == State::kHello || state_ == State::kUp) {
    v1::PeerFrame frame;
    frame.mutable_close()->set_code(static_cast<std::uint32_t>(Code::kConnectionForced));
    frame.mutable_close()->set_text("the process is shutting down");
    frame.set_leaves(leaves);
    send_last(frame, now);
    transport_.close(true);
  }
  state_ = State::kClosed;
  forget_bodies();
}

ZmqLinkTransport::ZmqLinkTransport(ZmqContext& context, Poller& poller, std::string endpoint,
                                   ZmqSocket::Options options, const CurveKeys* keys)
    : endpoint_(std::move(endpoint)),
      keys_(keys),
      connection_(context, poller, std::move(options)) {}

Status ZmqLinkTransport::open() {
  if (endpoint_.empty())
    return Status(Code::kInvalidConfig, "its endpoint is unknown; list it in the configuration");
  if (keys_ != nullptr) connection_.set_keys(*keys_);
  return connection_.open(endpoint_);
}

void ZmqLinkTransport::close(bool deliver) {
  connection_.close(deliver ? kLinger : std::chrono::milliseconds(0));
}

bool ZmqLinkTransport::send(std::string header, const std::vector<SharedBytes>& bodies) {
  return connection_.send(std::move(header), bodies, false);
}

bool ZmqLinkTransport::receive(WireMessage& message) {
  return connection_.receive(message);
}

std::string ZmqLinkTransport::broken() {
  const ZmqSocket::Failure failure = connection_.failure();
  if (!connection_.local_error().empty()) return "cannot be reached: " + cause();
  if (failure == ZmqSocket::Failure::kHandshake) {
    return "failed the handshake; if this persists, compare security.cluster_key_file on both "
           "sides";
  }
  return failure == ZmqSocket::Failure::kLost ? "is gone: " + cause() : "";
}

std::string ZmqLinkTransport::cause() {
  const bool lost = connection_.failure() == ZmqSocket::Failure::kLost;
  return lost && connection_.local_error().empty() ? "the connection ended"
                                                   : connection_.local_error();
}

}  // namespace segue
