#include "node/shards/dead_letter/dead_letter_links.h"

#include <algorithm>
#include <utility>

#include "common/base/checksum.h"
#include "common/catalog/membership.h"
#include "common/catalog/partitions.h"

namespace segue::node {

namespace {

/// Target frame size, large enough to amortize the per-frame overhead.
constexpr std::size_t kFrameBytes = 1 << 20;
/// The cost of choosing a partition, in units of RoutingBudget.
constexpr std::uint64_t kPartitionWork = 50;

/// Returns the partition of `queue` for a dead letter, and its predecessors from earlier resizes.
DeadLetterTarget partition_target(const v1::QueueDefinition& queue, MessageKeys& keys,
                                  bool delayed) {
  const auto shard_of = [](const v1::Partition& partition) {
    return ShardId(static_cast<std::uint16_t>(partition.shard()));
  };
  const Partitioner partitioner(queue);
  const std::uint64_t hash = partitioner.hash(keys);
  // A resend must choose the same partition, so hash the source queue's name if there is no key.
  const KeySource source_queue = *KeySource::parse("header:x-last-death-queue");
  const std::uint64_t spread = xxh3_64(keys.find(source_queue).text);
  const v1::Partition& open = partitioner.choose(hash, spread);
  DeadLetterTarget target{QueueId(open.id()), shard_of(open), delayed, QueueId(queue.id())};
  const auto& former = queue.former_partitions();
  for (int first = 0; first < former.size();) {
    const std::uint32_t count = former[first].count();
    const v1::Partition& chosen = former[first + Partitioner::index(hash, spread, count)];
    first += static_cast<int>(count);
    const v1::Partition& next = first < former.size() ? former[first] : queue.partitions(0);
    target.former.push_back({QueueId(chosen.id()), shard_of(chosen), QueueId(next.id())});
  }
  return target;
}

}  // namespace

/// The link to one node.
class DeadLetterLinks::Peer final : private NodeLink::Events {
 public:
  Peer(DeadLetterLinks& links, NodeLink::Options options, std::unique_ptr<LinkTransport> transport)
      : listener_(links.listener_),
        transport_(std::move(transport)),
        link_(std::move(options), *transport_, *this, links.random_, links.log_) {}

  NodeLink& link() { return link_; }
  bool awaits_confirm(ShardId shard) const {
    return std::any_of(open_.begin(), open_.end(),
                       [&](const auto& batch) { return batch.second == shard.value; });
  }

  void add(v1::ShardPublish publish, std::vector<SharedBytes> bodies,
           CatalogIndex min_catalog_index) {
    const std::size_t bytes = publish.batch().size() + publish.body_bytes();
    if (frames_.empty() || frames_.back().bytes + bytes > kFrameBytes) frames_.emplace_back();
    Frame& frame = frames_.back();
    open_.emplace(publish.batch_id(), publish.shard());
    frame.bytes += bytes;
    frame.frame.set_catalog_index(std::max(frame.frame.catalog_index(), min_catalog_index.value));
    *frame.frame.mutable_publishes()->add_publishes() = std::move(publish);
    for (SharedBytes& body : bodies) frame.bodies.push_back(std::move(body));
  }

  void flush(const CatalogState& catalog, TimePoint now) {
    // A failed send calls on_down(), which clears frames_ and reports every batch as lost.
    for (Frame& frame : std::exchange(frames_, {})) {
      frame.frame.set_catalog_id(catalog.position().catalog_id);
      frame.frame.set_catalog_epoch(catalog.epochs().at(CatalogIndex(frame.frame.catalog_index())));
      if (!link_.send(frame.frame, frame.bodies, now)) return;
    }
  }

 private:
  struct Frame {
    v1::PeerFrame frame;
    std::vector<SharedBytes> bodies;
    std::size_t bytes = 0;
  };

  void on_up(const v1::PeerHelloOk&) override { listener_.on_reachable(); }

  void on_down(const Status&) override {
    frames_.clear();
    for (const auto& [batch_id, shard] : std::exchange(open_, {})) listener_.on_lost(batch_id);
  }

  void on_frame(v1::NodeFrame& frame, SharedBytes) override {
    for (const v1::ShardConfirm& confirm : frame.confirms().confirms()) {
      if (open_.erase(confirm.batch_id()) == 0) continue;
      if (confirm.has_error()) {
        listener_.on_refused(confirm.batch_id(), confirm.error().text());
      } else if (!confirm.refusals().empty()) {
        listener_.on_full(confirm);
      } else {
        listener_.on_stored(confirm.batch_id());
      }
    }
  }

  DeadLetterListener& listener_;
  const std::unique_ptr<LinkTransport> transport_;
  NodeLink link_;
  std::vector<Frame> frames_;
  std::map<std::uint64_t, std::uint32_t> open_;  // the shards of unconfirmed batches, by id
};

DeadLetterLinks::DeadLetterLinks(Options options, const CatalogState& catalog,
                                 DeadLetterListener& listener, LinkConnector connect,
                                 Random& random, Logger& log)
    : options_(std::move(options)),
      catalog_(catalog),
      listener_(listener),
      connect_(std::move(connect)),
      random_(random),
      log_(log),
      exchanges_(catalog, options_.hash_ring_bytes) {}

DeadLetterLinks::~DeadLetterLinks() = default;

Step DeadLetterLinks::route(std::string_view vhost, const v1::MessageHeader& header,
                            RouteWalk& walk, RoutingBudget& budget,
                            std::vector<DeadLetterTarget>& targets, CatalogIndex& version) {
  targets.clear();
  version = catalog_.index();
  const v1::ExchangeDefinition* exchange = catalog_.find_exchange(vhost, header.exchange());
  if (exchange == nullptr) return Step::kDone;
  if (exchanges_.match(*exchange, RoutedMessage::of(header), walk, budget) == Step::kRetryLater)
    return Step::kRetryLater;
  std::string serialized;
  std::optional<MessageKeys> keys;
  for (const auto& [id, delayed, is_best_effort, is_also_delayed] : walk.destinations()) {
    const v1::QueueDefinition* queue = catalog_.find_queue(id);
    if (queue == nullptr) continue;
    if (is_partitioned(*queue) && !keys) {
      serialized = header.SerializeAsString();
      keys.emplace(serialized);
    }
    const ShardId shard(static_cast<std::uint16_t>(queue->shard()));
    targets.push_back(is_partitioned(*queue) ? partition_target(*queue, *keys, delayed)
                                             : DeadLetterTarget{id, shard, delayed});
    targets.back().is_also_delayed = is_also_delayed;
  }
  if (keys)
    budget.spend(RoutingBudget::header_work(serialized.size()) + kPartitionWork * targets.size());
  if (catalog_.partition_count() > 0) std::ranges::sort(targets, {}, &DeadLetterTarget::queue);
  return Step::kDone;
}

const std::string& DeadLetterLinks::leader_of(ShardId shard) const {
  const v1::ReplicaSet* record = options_.find_record(shard);
  return record != nullptr ? record->leader() : catalog_.node_of(shard);
}

DeadLetterLinks::Peer* DeadLetterLinks::peer_of(ShardId shard) {
  const std::string& node = leader_of(shard);
  const auto known = peers_.find(node);
  if (known != peers_.end()) return known->second.get();
  const std::string endpoint = node_endpoint(catalog_, options_.nodes, node);
  if (closed_ || endpoint.empty()) return nullptr;
  NodeLink::Options link = options_.link;
  link.node_id = node;
  link.endpoint = endpoint;
  auto peer = std::make_unique<Peer>(*this, std::move(link), connect_(endpoint));
  return (peers_[node] = std::move(peer)).get();
}

bool DeadLetterLinks::reachable(ShardId shard) {
  Peer* peer = peer_of(shard);
  if (peer == nullptr || !peer->link().is_up()) return false;
  std::string& last_node = last_nodes_[shard];
  if (last_node == leader_of(shard)) return true;
  // The shard has a new leader. Wait until the old one has answered every batch, or new dead
  // letters could overtake those that it is about to refuse.
  const auto previous = peers_.find(last_node);
  if (previous != peers_.end() && previous->second->awaits_confirm(shard)) return false;
  last_node = leader_of(shard);
  return true;
}

void DeadLetterLinks::publish(v1::ShardPublish publish, std::vector<SharedBytes> bodies,
                              CatalogIndex min_catalog_index) {
  const ShardId shard(static_cast<std::uint16_t>(publish.shard()));
  peer_of(shard)->add(std::move(publish), std::move(bodies), min_catalog_index);
}

void DeadLetterLinks::drop_outdated_peers(TimePoint now) {
  std::erase_if(peers_, [&](const auto& peer) {
    NodeLink& link = peer.second->link();
    if (link.endpoint() == node_endpoint(catalog_, options_.nodes, peer.first)) return false;
    link.reset(Status(Code::kShardUnavailable, "the node has left this endpoint"), now);
    return true;
  });
}

bool DeadLetterLinks::poll(TimePoint now) {
  if (std::exchange(peers_checked_at_, catalog_.index()) != catalog_.index())
    drop_outdated_peers(now);
  bool more = false;
  for (const auto& [id, peer] : peers_) more |= peer->link().poll(now);
  return more;
}

TimePoint DeadLetterLinks::next_timer() const {
  TimePoint next = TimePoint::max();
  for (const auto& [id, peer] : peers_) next = std::min(next, peer->link().next_timer());
  return next;
}

void DeadLetterLinks::flush(TimePoint now) {
  for (const auto& [id, peer] : peers_) peer->flush(catalog_, now);
}

void DeadLetterLinks::close(TimePoint now) {
  closed_ = true;
  for (const auto& [id, peer] : peers_) peer->link().close(now);
}

}  // namespace segue::node
