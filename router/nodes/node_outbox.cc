#include "router/nodes/node_outbox.h"

#include <algorithm>

#include "common/proto_helpers/request_properties.h"

namespace segue::router {

namespace {

using Kind = v1::PeerFrame::BodyCase;

// The target frame size: large enough to amortize per-frame costs, and far below the frame limit.
constexpr std::size_t kFrameBytes = 1 << 20;
// A delayed ack is sent along with a publish once it has waited for kMinSettleDelay. Without a
// publish, it is sent after kMaxSettleDelay.
constexpr Duration kMinSettleDelay = std::chrono::milliseconds(3);
constexpr Duration kMaxSettleDelay = std::chrono::milliseconds(10);

// Returns true if a new command of kind `a` may be sent ahead of a queued frame of kind `b`.
// Reordering lets more commands of the same kind share one frame.
bool may_reorder(Kind a, Kind b) {
  if (a == Kind::kCatalogRequests || b == Kind::kCatalogRequests) return true;
  if (a == Kind::kCatalogFollow || b == Kind::kCatalogFollow) return true;
  if (a == Kind::kCatalogApplied || b == Kind::kCatalogApplied) return true;
  if (a == Kind::kQueueRequests || b == Kind::kQueueRequests) return false;
  return a == Kind::kPublishes || b == Kind::kPublishes;
}

}  // namespace

NodeOutbox::Frame& NodeOutbox::frame_for(Kind kind, std::size_t bytes,
                                         CatalogIndex required_index) {
  if (kind != Kind::kPublishes && kind != Kind::kSettles) release_settles();
  deferred_until_.reset();
  Frame* found = nullptr;
  for (auto frame = frames_.rbegin(); frame != frames_.rend(); ++frame) {
    const Kind queued_kind = frame->frame.body_case();
    if (queued_kind == kind) {
      if (!frame->sealed && frame->bytes + bytes <= kFrameBytes) found = &*frame;
      break;
    }
    if (!may_reorder(kind, queued_kind)) break;
  }
  if (found == nullptr) found = &frames_.emplace_back();
  found->bytes += bytes;
  found->frame.set_catalog_index(std::max(found->frame.catalog_index(), required_index.value));
  return *found;
}

void NodeOutbox::publish(const v1::ShardPublish& publish, const SharedBytes& bodies,
                         CatalogIndex required_index, std::uint64_t pairs) {
  // Large bodies get a frame of their own, because a shared frame would need a copy of them.
  const bool own_frame = bodies.size() >= kMinSharedBytes;
  const std::size_t bytes = own_frame ? kFrameBytes
                                      : bodies.size() + publish.batch().size() +
                                            std::size_t{8} * publish.targets_size() + 2 * pairs;
  Frame& frame = frame_for(Kind::kPublishes, bytes, required_index);
  *frame.frame.mutable_publishes()->add_publishes() = publish;
  if (!bodies.empty()) frame.bodies.push_back(bodies);
  frame.sealed = own_frame;
}

void NodeOutbox::defer_until(TimePoint time) {
  if (frames_.size() == 1 && frames_[0].frame.publishes().publishes_size() == 1)
    deferred_until_ = time;
}

void NodeOutbox::consumer_command(v1::ConsumerCommand command, CatalogIndex required_index) {
  const std::size_t bytes = command.subscribe().has_reclaim() ? command.ByteSizeLong() : 0;
  Frame& frame = frame_for(Kind::kConsumers, sizeof command + bytes, required_index);
  *frame.frame.mutable_consumers()->add_commands() = std::move(command);
}

void NodeOutbox::consumers_resumed(const std::vector<ShardId>& pending) {
  v1::ConsumerCommands& commands = *frame_for(Kind::kConsumers, 0, {}).frame.mutable_consumers();
  commands.set_resumed(true);
  commands.clear_pending_shards();
  for (const ShardId shard : pending) commands.add_pending_shards(shard.value);
}

void NodeOutbox::grant(v1::CreditGrant grant) {
  Frame& frame = frame_for(Kind::kConsumers, sizeof grant, {});
  *frame.frame.mutable_consumers()->add_grants() = std::move(grant);
}

void NodeOutbox::recall(const std::string& vhost, std::uint64_t bytes) {
  Frame& frame = frame_for(Kind::kConsumers, sizeof(v1::CreditRecall), {});
  v1::CreditRecall& recall = *frame.frame.mutable_consumers()->add_recalls();
  recall.set_vhost(vhost);
  recall.set_bytes(bytes);
}

void NodeOutbox::settle(v1::PeerSettle settle, std::uint64_t max_waiting) {
  for (const v1::SettledTags& settled : settle.settled()) {
    waiting_deliveries_ += settled.tags().last() - settled.tags().first() + 1;
  }
  waiting_.push_back(std::move(settle));
  if (max_waiting == 0 || waiting_deliveries_ > max_waiting) release_settles();
}

void NodeOutbox::release_settles() {
  for (v1::PeerSettle& settle : waiting_) {
    const std::size_t bytes = sizeof settle + 32 * static_cast<std::size_t>(settle.settled_size());
    Frame& frame = frame_for(Kind::kSettles, bytes, {});
    *frame.frame.mutable_settles()->add_settles() = std::move(settle);
  }
  waiting_.clear();
  waiting_deliveries_ = 0;
  waiting_since_.reset();
}

bool NodeOutbox::release_due(TimePoint now) {
  if (deferred_until_ && now < *deferred_until_ && frames_.size() == 1) return false;
  deferred_until_.reset();
  if (waiting_.empty()) return !empty();
  if (!waiting_since_) waiting_since_ = now;
  if (now >= *waiting_since_ + (empty() ? kMaxSettleDelay : kMinSettleDelay)) release_settles();
  return !empty();
}

TimePoint NodeOutbox::next_timer() const {
  if (deferred_until_) return *deferred_until_;
  return waiting_since_ ? *waiting_since_ + kMaxSettleDelay : TimePoint::max();
}

void NodeOutbox::queue_request(v1::QueueRequest request, CatalogIndex required_index) {
  const bool own_frame = is_for_recovery(request);
  const std::size_t bytes = sizeof request + request.ByteSizeLong();
  Frame& frame = frame_for(Kind::kQueueRequests, own_frame ? kFrameBytes : bytes, required_index);
  frame.sealed = own_frame;
  *frame.frame.mutable_queue_requests()->add_requests() = std::move(request);
}

void NodeOutbox::catalog_request(v1::CatalogRequest request) {
  Frame& frame = frame_for(Kind::kCatalogRequests, request.ByteSizeLong(), {});
  *frame.frame.mutable_catalog_requests()->add_requests() = std::move(request);
}

void NodeOutbox::relay(v1::Relay message) {
  *frames_.emplace_back().frame.mutable_relay() = std::move(message);
}

void NodeOutbox::catalog_follow(const CatalogPosition& after) {
  Frame& frame = frames_.emplace_back();
  frame.frame.mutable_catalog_follow()->set_after_index(after.index.value);
  frame.frame.mutable_catalog_follow()->set_catalog_id(after.catalog_id);
  frame.frame.mutable_catalog_follow()->set_epoch(after.epoch);
  frame.sealed = true;
}

void NodeOutbox::catalog_applied(CatalogIndex index, std::optional<CatalogIndex> reported) {
  Frame& frame = frame_for(Kind::kCatalogApplied, 0, {});
  frame.frame.mutable_catalog_applied()->set_index(index.value);
  if (reported) frame.frame.mutable_catalog_applied()->set_reported_index(reported->value);
}

void NodeOutbox::flush(NodeChannel& channel, const CatalogState& catalog) {
  // Move the frames out first, because a failed send calls clear() reentrantly.
  std::vector<Frame> frames = std::move(frames_);
  frames_.clear();
  for (Frame& frame : frames) {
    if (frame.frame.catalog_index() > 0) {
      frame.frame.set_catalog_id(catalog.position().catalog_id);
      frame.frame.set_catalog_epoch(catalog.epochs().at(CatalogIndex(frame.frame.catalog_index())));
    }
    channel.send(std::move(frame.frame), frame.bodies);
  }
}

}  // namespace segue::router
