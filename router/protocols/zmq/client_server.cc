#include "router/protocols/zmq/client_server.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>
#include <vector>

#include "common/crypto/password.h"
#include "router/protocols/zmq/frame_fields.h"

namespace segue::router {

namespace {

constexpr std::uint32_t kProtocolVersion = 1;
constexpr std::size_t kMaxVhostName = 255;
constexpr std::size_t kMaxProducerId = 64;
constexpr std::size_t kMaxClientName = 255;
constexpr Duration kMinHeartbeat = std::chrono::milliseconds(100);
constexpr Duration kMaxHeartbeat = std::chrono::minutes(10);

Status field_too_long(const char* field, std::size_t size, std::size_t limit) {
  return Status(Code::kFrameError,
                fmt::format("the {} has {} bytes; the limit is {}", field, size, limit));
}

}  // namespace

ClientServer::ClientServer(Options options, SessionCore& core, ClientOutput& output,
                           const LoopTime& time, Logger& log)
    : options_(std::move(options)), core_(core), shared_{output, time}, log_(log) {
  shared_.hello_ok.set_max_frame_bytes(options_.limits.max_frame_bytes);
  shared_.hello_ok.set_max_message_bytes(options_.limits.max_message_bytes);
  shared_.hello_ok.set_cluster(options_.cluster);
  shared_.hello_ok.set_router_id(options_.router_id);
  shared_.hello_ok.set_server_version(SEGUE_VERSION);
}

Session* ClientServer::find_peer(const std::string& peer) const {
  const auto found = shared_.by_peer.find(peer);
  return found == shared_.by_peer.end() ? nullptr : found->second;
}

// ---- frames

void ClientServer::on_message(WireMessage& message) {
  Session* session = find_peer(message.peer);
  if (session != nullptr && session->ended()) {
    core_.end_iteration();
    session = nullptr;
  }
  if (message.disconnected) {
    if (session == nullptr) return;
    if (message.evicted) session->set_awaits_claims();
    return session->drop(Status(Code::kConnectionForced, "the connection ended"));
  }
  if (session == nullptr && message.header.empty()) {
    return reject_frame(session, message,
                        "frame 1 is empty, as from a REQ socket; use a DEALER socket, and send no "
                        "delimiter frame");
  }
  if (message.malformed) {
    return reject_frame(session, message, "a message must have one or two frames");
  }
  if (std::max(message.header.size(), message.bodies.size()) > options_.limits.max_frame_bytes) {
    return reject_frame(
        session, message,
        fmt::format("the frame has {} bytes; the limit is {} (HelloOk.max_frame_bytes)",
                    std::max(message.header.size(), message.bodies.size()),
                    options_.limits.max_frame_bytes));
  }
  if (!fields_within(message.header.view(), options_.max_frame_fields)) {
    return reject_frame(session, message,
                        fmt::format("frame 1 is malformed or has more than {} fields; send smaller "
                                    "batches or raise the router's memory_limit",
                                    options_.max_frame_fields));
  }
  if (!frame_.ParseFromArray(message.header.data(), static_cast<int>(message.header.size()))) {
    return reject_frame(session, message, "frame 1 is not a ClientFrame");
  }
  if (!message.bodies.empty() && !frame_.has_publish()) {
    return reject_frame(session, message, "only Publish may have a body frame");
  }
  const std::uint64_t epoch = frame_.link().epoch();
  Link* const link = session == nullptr ? nullptr : &ZmqSession::of(*session).link();
  if (frame_.has_hello() && (link == nullptr || link->epoch() != epoch)) {
    return on_hello(message, frame_.link(), *frame_.mutable_hello());
  }
  if (session == nullptr) {
    if (frame_.has_close()) return;
    return refuse(message, epoch, Code::kStaleEpoch,
                  "unknown session; send Hello to open a new one");
  }
  switch (link->on_frame(epoch, frame_.link().sequence(), shared_.time.now)) {
    case Link::Verdict::kOtherEpoch:
      return refuse(message, epoch, Code::kStaleEpoch,
                    "the frame's epoch does not match the session's Hello");
    case Link::Verdict::kGap:
      return session->close(Code::kStaleEpoch,
                            fmt::format("frames were lost before frame {}; open a new session",
                                        frame_.link().sequence()));
    case Link::Verdict::kAccept:
      on_session_frame(*session, std::move(message.bodies));
  }
}

void ClientServer::on_session_frame(Session& session, SharedBytes bodies) {
  if (frame_.has_close()) {
    if (frame_.close().will_claim() && session.is_leaving()) session.set_awaits_claims();
    if (frame_.close().code() < kFirstErrorCode) session.set_closed_in_order();
    return session.drop(Status(Code::kOk, "closed by the client"));
  }
  if (frame_.has_heartbeat()) return;
  session.wake();
  if (!session.open()) return session.close(Code::kFrameError, "frame sent before HelloOk");
  switch (frame_.body_case()) {
    case v1::RawClientFrame::kRequest:
      core_.request(session, *frame_.mutable_request());
      return;
    case v1::RawClientFrame::kPublish:
      return core_.publish(session, *frame_.mutable_publish(), std::move(bodies));
    case v1::RawClientFrame::kSettle:
      return core_.settle(session, frame_.settle());
    case v1::RawClientFrame::kReceived:
      return core_.received(session, frame_.received());
    case v1::RawClientFrame::kHello:
      return session.close(Code::kFrameError, "duplicate Hello in the session");
    default:
      return session.close(Code::kFrameError,
                           "unknown frame type; this router supports protocol version 1");
  }
}

void ClientServer::reject_frame(Session* session, const WireMessage& message,
                                const std::string& text) {
  if (session != nullptr) return session->close(Code::kFrameError, text);
  refuse(message, 0, Code::kFrameError, text);
}

void ClientServer::refuse(const WireMessage& message, std::uint64_t epoch, Code code,
                          const std::string& text) {
  v1::RouterFrame frame;
  frame.mutable_link()->set_epoch(epoch);
  frame.mutable_close()->set_code(static_cast<std::uint32_t>(code));
  frame.mutable_close()->set_text(text);
  shared_.output.send(message.peer, frame.SerializeAsString(), {}, false,
                      ZmqSocket::Bound::kReading);
  log_.info("client_refused", {{"code", code}, {"reason", text}, {"address", message.address}});
}

// ---- opening sessions

Status ClientServer::check_hello(const v1::LinkHeader& link, const v1::Hello& hello) const {
  SEGUE_RETURN_IF_ERROR(core_.check_accepting());
  if (link.epoch() == 0 || link.sequence() != 1) {
    return Status(Code::kFrameError, "Hello must have a nonzero epoch and sequence number 1");
  }
  if (hello.protocol_version() != kProtocolVersion) {
    return Status(
        Code::kNotImplemented,
        fmt::format("the client uses protocol version {}, but this router supports version {}",
                    hello.protocol_version(), kProtocolVersion));
  }
  if (hello.producer_id().size() > kMaxProducerId) {
    return field_too_long("producer id", hello.producer_id().size(), kMaxProducerId);
  }
  if (hello.client_name().size() > kMaxClientName) {
    return field_too_long("client name", hello.client_name().size(), kMaxClientName);
  }
  if (hello.vhost().size() > kMaxVhostName) {
    return field_too_long("virtual host name", hello.vhost().size(), kMaxVhostName);
  }
  if (hello.user().size() > kMaxPasswordBytes || is_oversized_secret(hello.password())) {
    return Status(
        Code::kFrameError,
        fmt::format("the user name or password is longer than {} bytes", kMaxPasswordBytes));
  }
  return {};
}

void ClientServer::on_hello(const WireMessage& message, const v1::LinkHeader& link,
                            v1::Hello& hello) {
  const std::string& peer = message.peer;
  const Status status = check_hello(link, hello);
  if (!status) return refuse(message, link.epoch(), status.code(), status.message());
  if (Session* const previous = find_peer(peer)) {
    previous->drop(Status(Code::kOk, "the client opened a new session"));
    core_.end_iteration();
  }
  const Duration heartbeat =
      hello.heartbeat_ms() == 0
          ? options_.heartbeat
          : std::clamp<Duration>(std::chrono::milliseconds(hello.heartbeat_ms()), kMinHeartbeat,
                                 kMaxHeartbeat);
  Session::Identity identity;
  identity.protocol = "segue";
  identity.address = message.address;
  identity.ends = shared_.output.ends(peer);
  identity.client_name = std::move(*hello.mutable_client_name());
  identity.vhost =
      hello.vhost().empty() ? std::string(kDefaultVhost) : std::move(*hello.mutable_vhost());
  identity.producer_id = std::move(*hello.mutable_producer_id());
  identity.accepts_no_catalog = hello.accepts_no_catalog();
  identity.accepts_reconnect = hello.accepts_reconnect();
  Link session_link(link.epoch(), heartbeat, shared_.time.now);
  session_link.on_frame(link.epoch(), 1, shared_.time.now);
  Session& session = core_.create(std::move(identity), hello.accepts_window(),
                                  std::make_unique<ZmqSession>(shared_, peer, session_link, hello));
  SEGUE_CHECK(shared_.by_peer.emplace(peer, &session).second);
  ZmqSession::of(session).set_timer(session.id(), shared_.time.now);
  core_.log_in(session, {hello.user(), hello.password(), message.address},
               CatalogIndex(hello.catalog_index()));
}

void ClientServer::on_tick(bool nodes_congested) {
  shared_.nodes_congested = nodes_congested;
  const auto due_end = shared_.timers.upper_bound({shared_.time.now, SessionId(UINT64_MAX)});
  for (const auto& [time, id] : std::vector(shared_.timers.begin(), due_end)) {
    Session& session = *core_.find(id);
    ZmqSession& zmq = ZmqSession::of(session);
    // The timer stays due until the session is open.
    if (session.open()) {
      zmq.set_timer(id, zmq.on_timer(session));
    } else if (core_.awaits_verification(id)) {
      zmq.on_login_waiting(session);
    }
  }
}

}  // namespace segue::router
