#include "router/catalog/connection_fences.h"

#include "router/base/errors.h"

namespace segue::router {

namespace {

// Keeps a report far below the limit on frames.
constexpr int kFencesPerReport = 4096;
// A barrier that fails sooner was refused, and did not time out.
constexpr Duration kMinBarrierTimeout = std::chrono::seconds(1);

}  // namespace

void ConnectionFences::add(const v1::Fence& fence, bool is_urgent,
                           std::function<void()> on_outdated) {
  open_[{fence.epoch(), fence.key()}] = std::move(on_outdated);
  *unreported_.add_fences() = fence;
  has_urgent_ |= is_urgent;
  if (unreported_.fences_size() == kFencesPerReport) report_new();
}

void ConnectionFences::remove(const v1::Fence& fence) {
  auto removed = open_.extract({fence.epoch(), fence.key()});
  if (removed.empty()) return;
  ended_.push_back(std::move(removed.key()));
  if (ended_.size() > options_.max_ended) ended_.pop_front();
}

void ConnectionFences::report_new() {
  if (unreported_.fences().empty()) return;
  for (const auto& [id, node] : parts_.nodes.all()) {
    if (node->up) report(*node, unreported_);
  }
  unreported_.Clear();
  has_urgent_ = false;
}

void ConnectionFences::on_node_up(Node& node) {
  clock_.observe(node.state.cluster_time());
  v1::RaiseFences known;
  const auto include = [&](const Key& key) {
    if (known.fences_size() == kFencesPerReport) report(node, std::exchange(known, {}));
    v1::Fence& fence = *known.add_fences();
    fence.set_epoch(key.first);
    fence.set_key(key.second);
  };
  for (const Key& key : ended_) include(key);
  for (const auto& [key, on_outdated] : open_) include(key);
  if (!known.fences().empty()) report(node, known);
}

void ConnectionFences::report(Node& node, const v1::RaiseFences& fences) {
  v1::QueueRequest request;
  *request.mutable_raise_fences() = fences;
  request.mutable_raise_fences()->set_cluster_time(clock_.now());
  // Ignore an error. If the link has failed, on_node_up() reports the fences again.
  parts_.requests.send(node, std::move(request), [this](v1::QueueReply& reply, const SharedBytes&) {
    for (const v1::Fence& fence : reply.outdated_fences()) {
      const auto found = open_.find({fence.epoch(), fence.key()});
      if (found != open_.end()) found->second();
    }
  });
}

void ConnectionFences::await_catalog(const v1::Fence& fence, bool needs_leader, Done done) {
  send_barrier(fence, needs_leader, time_.now + options_.catalog_timeout, std::move(done));
}

void ConnectionFences::send_barrier(const v1::Fence& fence, bool needs_leader, TimePoint deadline,
                                    Done done) {
  if (!needs_leader && parts_.leader.leader() == nullptr) return done({});
  v1::CatalogOperation operation;
  operation.set_barrier(true);
  *operation.mutable_fence() = fence;
  const auto on_reply = [=, this, sent_at = time_.now](v1::CatalogOutcome& outcome) {
    const Code code = code_from_number(outcome.error().code());
    const bool has_timed_out = is_temporary(code) && time_.now >= sent_at + kMinBarrierTimeout;
    if (has_timed_out && time_.now < deadline)
      return send_barrier(fence, needs_leader, deadline, done);
    if (has_timed_out || code == Code::kStaleEpoch) return done(outcome.error());
    // A leader that refuses the barrier accepts no changes.
    if (outcome.has_error()) return done({});
    parts_.catalog.when_reached(CatalogIndex(outcome.index()), deadline, [done](bool reached) {
      done(reached ? v1::Error()
                   : make_error(Code::kTimeout, "", "this router's catalog is out of date"));
    });
  };
  parts_.catalog_requests.send(std::move(operation), on_reply);
}

}  // namespace segue::router
