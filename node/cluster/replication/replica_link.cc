#include "node/cluster/replication/replica_link.h"

#include <algorithm>
#include <utility>

namespace segue::node {

ReplicaLink::ReplicaLink(NodeLink::Options options, const LinkConnector& connect, Listener listener,
                         const Clock& clock, Random& random, Logger& log)
    : listener_(std::move(listener)),
      clock_(clock),
      transport_(connect(options.endpoint)),
      link_(std::move(options), *transport_, *this, random, log) {}

void ReplicaLink::on_up(const v1::PeerHelloOk& hello) {
  ++connection_;
  state_ = hello.state();
  health_.Clear();
  saved_catalog_index_ = {};
  pace_.reset();
  pinged_at_.reset();
  shortest_ping_.reset();
  round_trip_ = {};
  requests_.Clear();
  bytes_.clear();
  sent_bytes_ = received_bytes_ = 0;
}

void ReplicaLink::on_frame(v1::NodeFrame& frame, SharedBytes /*bodies*/) {
  if (frame.has_state()) state_ = frame.state();
  if (!frame.has_replication()) return;
  if (!replies_.ParseFromString(frame.replication())) {
    return link_.reset(Status(Code::kFrameError, "cannot parse replication replies"), clock_.now());
  }
  received_bytes_ = replies_.received_bytes();
  health_ = replies_.health();
  saved_catalog_index_ = CatalogIndex(replies_.saved_catalog_index());
  if (replies_.has_pace() && pinged_at_) {
    pace_ = replies_.pace();
    reverse_round_trip_ = std::chrono::microseconds(replies_.round_trip_us());
    const Duration took = clock_.now() - *std::exchange(pinged_at_, std::nullopt);
    shortest_ping_ = std::min(took, shortest_ping_.value_or(took));
  }
  listener_(link_.node_id(), replies_);
}

std::optional<PeerPace> ReplicaLink::pace() const {
  if (!is_up() || !pace_) return std::nullopt;
  const auto [shorter, longer] = std::minmax(round_trip_, reverse_round_trip_);
  return PeerPace{link_.node_id(), *pace_, shorter, longer};
}

void ReplicaLink::ping() {
  if (!is_up() || pinged_at_) return;
  pinged_at_ = clock_.now();
  requests().set_ping(true);
}

void ReplicaLink::end_period() {
  if (shortest_ping_) {
    round_trip_ = *std::exchange(shortest_ping_, std::nullopt);
  } else if (pinged_at_) {
    round_trip_ = std::max(round_trip_, clock_.now() - *pinged_at_);
  }
}

v1::ReplicationRequests& ReplicaLink::requests() {
  has_requests_ = true;
  return requests_;
}

void ReplicaLink::add_bytes(const SharedBytes& bytes) {
  if (bytes.empty()) return;
  sent_bytes_ += bytes.size();
  bytes_.push_back(bytes);
}

void ReplicaLink::flush() {
  if (!std::exchange(has_requests_, false)) return;
  v1::PeerFrame frame;
  (void)requests_.SerializeToString(frame.mutable_replication());
  link_.send(frame, bytes_, clock_.now());
  requests_.Clear();
  bytes_.clear();
}

}  // namespace segue::node
