#include "common/zmq/node_probe.h"

#include <fmt/format.h>

#include <utility>

namespace segue {
namespace {

// During a key rotation, each attempt expects the next of the configured cluster keys.
constexpr int kProbeHandshakeAttempts = 4;

}  // namespace

NodeProbe::NodeProbe(NodeLink::Options options, const LinkConnector& connect, TimePoint now)
    : options_(std::move(options)),
      transport_(connect(options_.endpoint)),
      deadline_(now + 2 * options_.heartbeat) {
  send_hello();
}

NodeProbe::~NodeProbe() {
  transport_->close(false);
}

void NodeProbe::send_hello() {
  ++attempts_;
  opened_ = transport_->open();
  if (!opened_) return;
  v1::PeerFrame frame;
  frame.mutable_link()->set_epoch(1);
  frame.mutable_link()->set_sequence(1);
  *frame.mutable_hello() = options_.hello;
  frame.mutable_hello()->set_kind(v1::PEER_KIND_PROBE);
  transport_->send(frame.SerializeAsString(), {});
}

std::optional<Result<v1::PeerHelloOk>> NodeProbe::poll(TimePoint now) {
  if (!opened_) return failure(Code::kShardUnavailable, "cannot be reached: " + opened_.message());
  const std::string broken = transport_->broken();
  if (WireMessage message; transport_->receive(message)) return read_reply(message);
  if (broken.empty()) {
    if (now < deadline_) return std::nullopt;
    return failure(Code::kShardUnavailable, "does not answer; start it, or check its log");
  }
  if (!transport_->handshake_failed()) return failure(Code::kShardUnavailable, broken);
  if (attempts_ == kProbeHandshakeAttempts) return failure(Code::kPreconditionFailed, broken);
  send_hello();
  return std::nullopt;
}

Result<v1::PeerHelloOk> NodeProbe::read_reply(const WireMessage& message) {
  v1::NodeFrame frame;
  if (!frame.ParseFromArray(message.header.data(), static_cast<int>(message.header.size())) ||
      (!frame.has_close() && !frame.has_hello_ok())) {
    return failure(Code::kPreconditionFailed, "is not a Segue node; check the endpoint");
  }
  node_version_ = frame.version();
  if (frame.has_close()) {
    return failure(Code::kPreconditionFailed, "refuses the connection: " + frame.close().text());
  }
  if (frame.hello_ok().node_id() != options_.node_id) {
    return failure(Code::kPreconditionFailed,
                   fmt::format("has the id '{}'; check the endpoint", frame.hello_ok().node_id()));
  }
  return frame.hello_ok();
}

Status NodeProbe::failure(Code code, const std::string& what) const {
  return Status(code, fmt::format("node {} at {} {}", options_.node_id, options_.endpoint, what));
}

}  // namespace segue
