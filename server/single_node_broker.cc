#include "server/single_node_broker.h"

#include <algorithm>
#include <utility>

#include "common/metrics/report.h"

namespace segue::server {
namespace {

/// The metrics of both parts. Each series keeps the member label that it has in a cluster.
class BrokerSnapshot final : public metrics::Snapshot {
 public:
  /// `router` may be null.
  BrokerSnapshot(std::unique_ptr<Snapshot> router, std::unique_ptr<Snapshot> node,
                 std::string node_id)
      : router_(std::move(router)), node_(std::move(node)), node_id_(std::move(node_id)) {}

  // The router's snapshot is complete from the start.
  Step collect() override { return node_->collect(); }
  void write(metrics::Report& report) const override {
    if (router_ != nullptr) router_->write(report);
    metrics::Report of_node(node_id_);
    node_->write(of_node);
    report.append(of_node);
  }

 private:
  const std::unique_ptr<Snapshot> router_;
  const std::unique_ptr<Snapshot> node_;
  const std::string node_id_;
};

}  // namespace

void SingleNodeBroker::run_iteration() {
  if (router_ == nullptr) return node_.run_iteration();
  // If only the WAL thread has woken the loop and no router timer is due, start with the node, so
  // that its confirms leave sooner.
  if (!node_.was_woken_alone() || router_->idle_time() <= Duration::zero())
    router_->run_iteration();
  node_.run_iteration();
  if (node_.has_local_replies()) router_->serve_node_frames();
  // A node stops by itself when it is removed from its cluster, which ends the process.
  if (node_.is_finished()) router_->stop(/*signal=*/0);
  if (router_->is_finished()) stop_node();
}

Duration SingleNodeBroker::idle_time() const {
  return router_ == nullptr ? node_.idle_time() : std::min(router_->idle_time(), node_.idle_time());
}

void SingleNodeBroker::stop(int signal) {
  if (router_ == nullptr) return node_.stop(signal);
  signals_.push_back(signal);
  router_->stop(signal);
}

void SingleNodeBroker::stop_node() {
  router_.reset();
  // A stopping node reads no frames, so let it take the router's last acks first. The iterations
  // are limited, because dead letters can keep the link busy.
  constexpr int kMaxIterations = 16;
  for (int i = 0; i < kMaxIterations && node_.has_local_requests(); ++i) node_.run_iteration();
  for (const int signal : signals_) node_.stop(signal);
}

Status SingleNodeBroker::reload(const ClusterConfig& config) {
  // The router comes first, because only it can fail while it exists.
  if (router_ != nullptr) SEGUE_RETURN_IF_ERROR(router_->reload(config));
  return node_.reload(config);
}

// Each part counts the messages that it holds, and takes the rest of a measurement for metadata.
// The allocator cannot attribute that rest, so it is divided in the ratio of the limits. Both parts
// then come under pressure together, and the process stays within the sum of their limits.
std::uint64_t SingleNodeBroker::node_share(std::uint64_t bytes) const {
  const std::uint64_t in_node = std::min(bytes, node_.load_bytes());
  const std::uint64_t rest = bytes - std::min(bytes, in_node + router_->session_bytes());
  const auto node_limit = static_cast<double>(config_.nodes.front().memory_limit);
  const auto router_limit = static_cast<double>(config_.routers.front().memory_limit);
  return in_node + static_cast<std::uint64_t>(static_cast<double>(rest) * node_limit /
                                              (node_limit + router_limit));
}

void SingleNodeBroker::on_memory_measured(MemoryUse use) {
  if (router_ == nullptr) return;
  const MemoryUse of_node{node_share(use.live), node_share(use.resident)};
  node_.on_memory_measured(of_node);
  router_->on_memory_measured({use.live - of_node.live, use.resident - of_node.resident});
}

std::uint64_t SingleNodeBroker::load_bytes() const {
  return node_.load_bytes() + (router_ == nullptr ? 0 : router_->load_bytes());
}

std::string SingleNodeBroker::why_not_ready() {
  std::string reason = router_ == nullptr ? "shutting down" : router_->why_not_ready();
  return reason.empty() ? node_.why_not_ready() : reason;
}

std::unique_ptr<metrics::Snapshot> SingleNodeBroker::snapshot() {
  return std::make_unique<BrokerSnapshot>(router_ == nullptr ? nullptr : router_->snapshot(),
                                          node_.snapshot(), config_.nodes.front().id);
}

}  // namespace segue::server
