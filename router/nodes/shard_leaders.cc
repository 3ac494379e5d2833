#include "router/nodes/shard_leaders.h"

#include <fmt/format.h>

#include <algorithm>

#include "common/catalog/replica_sets.h"
#include "common/proto_helpers/request_properties.h"

namespace segue::router {

namespace {

// A former leader with unanswered requests counts as hung or partitioned after this much silence. A
// busy node that still sends traffic keeps its link, because resetting the link would redeliver the
// messages of all its shards.
constexpr Duration kFormerLeaderWait = std::chrono::milliseconds(500);

/// The rules for a single copy, whose leader is the node in the catalog. They also apply to a new
/// cluster until replication starts.
class SingleCopyLeadership final : public Leadership {
 public:
  ShardLeader leader(const v1::ShardPlacement& record) const override {
    return {record.node(), record.epoch()};
  }
  bool serves_unannounced(const v1::ShardPlacement& record, const std::string&) const override {
    return recorded_problem(record).empty();
  }
  std::string recorded_problem(const v1::ShardPlacement& record) const override {
    if (record.mode() != v1::ShardPlacement::MODE_NEW) return "";
    return "replication starts when every node is running and has reached etcd";
  }
  v1::ShardAttach::Step first_step(const Node*, const Node*) const override {
    return v1::ShardAttach::STEP_LEAVE;
  }
  std::optional<TimePoint> former_leader_deadline(const Node&, TimePoint) const override {
    return std::nullopt;
  }
  Duration request_wait(const Node& node, Duration timeout) const override {
    return node.up ? timeout / 4 : Duration::zero();
  }
  // Before a handover, a leader answers every request that it has executed.
  bool may_resend(const v1::QueueRequest&, Interruption why) const override {
    return why == Interruption::kLeaderChanged;
  }

  std::string catalog_leader(const std::string& recorded, const Node*) const override {
    return recorded;
  }
  bool has_lost_catalog(const Node&) const override { return false; }
  Duration catalog_wait(Duration shortest, Duration) const override { return shortest; }
  bool may_have_applied(Interruption why) const override { return why == Interruption::kLinkLost; }
  std::string catalog_problem(bool stale) const override {
    if (!stale) return "";
    return "the catalog leader lost its data or has an old copy: nothing can be declared, bound or "
           "deleted until you run it once with --recover-catalog "
           "(docs/how-to/recover-the-catalog.md)";
  }
};

const SingleCopyLeadership kSingleCopyLeadership;

}  // namespace

/// The rules for a replicated shard. The leader is the node with the highest epoch that the catalog
/// or any node has reported, so a failover does not depend on the catalog leader.
class ShardLeaders::Replicated final : public Leadership {
 public:
  explicit Replicated(const ShardLeaders& shards) : shards_(shards) {}

  void raise(const std::string& node, std::uint64_t epoch) {
    if (highest_.node.empty() || epoch > highest_.epoch) highest_ = {node, epoch};
  }

  ShardLeader leader(const v1::ShardPlacement& record) const override {
    return highest_.epoch >= record.epoch() ? highest_ : ShardLeader{record.node(), record.epoch()};
  }
  bool serves_unannounced(const v1::ShardPlacement& record,
                          const std::string& problem) const override {
    // The router's catalog may not show yet that replication has started.
    if (record.mode() == v1::ShardPlacement::MODE_SINGLE) return true;
    // When replication starts, the node keeps serving its single copy until etcd has a record.
    return record.mode() == v1::ShardPlacement::MODE_CONVERTED && !record.has_replica_set() &&
           problem.empty();
  }
  v1::ShardAttach::Step first_step(const Node* from, const Node* to) const override {
    // If the same node leads again, it may already be handling publishes in its new epoch. It will
    // answer all of them, so leaving and resending would only create duplicates.
    return from == to ? v1::ShardAttach::STEP_JOIN : v1::ShardAttach::STEP_LEAVE;
  }
  std::optional<TimePoint> former_leader_deadline(const Node& former,
                                                  TimePoint replaced_at) const override {
    return std::max(replaced_at, former.last_traffic_at) + kFormerLeaderWait;
  }
  Duration request_wait(const Node&, Duration timeout) const override { return timeout / 2; }
  bool may_resend(const v1::QueueRequest& request, Interruption) const override {
    return is_resendable(request);  // the failed leader may have executed it
  }

  std::string catalog_leader(const std::string&, const Node* connected) const override {
    return connected != nullptr ? connected->id : shards_.of(kCatalogShard).node;
  }
  bool has_lost_catalog(const Node& node) const override {
    const Node* latest = shards_.nodes_.find(shards_.of(kCatalogShard).node);
    if (latest == &node) return false;
    // A node that still claims the shard has missed the failover. Otherwise, it may be handing the
    // shard over, so let it finish its requests until its successor leads the catalog.
    return shards_.claims(node, kCatalogShard) ||
           (latest != nullptr && latest->up && latest->state.leads_catalog());
  }
  Duration catalog_wait(Duration shortest, Duration timeout) const override {
    return std::max(shortest, timeout * 3 / 4);
  }
  // A leader that loses its lease also refuses operations that it has already logged. The next
  // leader may still commit them.
  bool may_have_applied(Interruption) const override { return true; }
  std::string catalog_problem(bool stale) const override {
    if (stale) {
      return fmt::format(
          "the catalog leader lacks changes that this router has seen; if shard {} was given a "
          "leader by force, or the cluster was restored, restart the routers",
          kCatalogShard.value);
    }
    const std::string reason = shards_.problem(kCatalogShard);
    if (reason.empty()) return "";
    return fmt::format(
        "nothing can be declared, bound or deleted while shard {}, which stores the catalog, is "
        "not served: {}",
        kCatalogShard.value, reason);
  }

 private:
  const ShardLeaders& shards_;
  ShardLeader highest_;
};

ShardLeaders::ShardLeaders(const CatalogState& catalog, NodeTable& nodes)
    : catalog_(catalog), nodes_(nodes) {}

ShardLeaders::~ShardLeaders() = default;

void ShardLeaders::raise(ShardId shard, const std::string& node, std::uint64_t epoch) {
  std::unique_ptr<Replicated>& entry = replicated_[shard];
  if (entry == nullptr) entry = std::make_unique<Replicated>(*this);
  entry->raise(node, epoch);
}

void ShardLeaders::on_node_state(const Node& node) {
  auto& notices = notices_[node.id];
  notices.clear();
  for (const v1::ShardNotice& announced : node.state.shards()) {
    if (announced.shard() >= kMaxShards) continue;
    const ShardId shard(static_cast<std::uint16_t>(announced.shard()));
    notices[shard] = announced;
    if (announced.leads()) raise(shard, node.id, announced.epoch());
    if (announced.elected())
      elected_epochs_[shard] = std::max(elected_epoch(shard), announced.epoch());
  }
}

void ShardLeaders::on_catalog_changed() {
  for (const v1::ShardPlacement& placement : catalog_.placements()) {
    if (!is_replicated(placement)) continue;
    raise(placed_shard(placement), placement.node(), placement.epoch());
  }
}

const Leadership& ShardLeaders::leadership(ShardId shard) const {
  const auto found = replicated_.find(shard);
  if (found == replicated_.end()) return kSingleCopyLeadership;
  return *found->second;
}

bool ShardLeaders::can_fail_over(ShardId shard) const {
  return replicated_.contains(shard);
}

const v1::ShardNotice* ShardLeaders::notice(const Node* node, ShardId shard) const {
  if (node == nullptr || !node->up) return nullptr;
  const auto notices = notices_.find(node->id);
  if (notices == notices_.end()) return nullptr;
  const auto found = notices->second.find(shard);
  return found == notices->second.end() ? nullptr : &found->second;
}

const v1::ShardNotice* ShardLeaders::leader_notice(ShardId shard) const {
  const v1::ShardNotice* found = notice(nodes_.find(of(shard).node), shard);
  return found != nullptr && found->leads() ? found : nullptr;
}

bool ShardLeaders::is_available(ShardId shard) const {
  if (const v1::ShardNotice* claim = leader_notice(shard)) return claim->problem().empty();
  const Node* node = nodes_.find(of(shard).node);
  if (node == nullptr || !node->up) return false;
  return leadership(shard).serves_unannounced(catalog_.placement(shard), problem(shard));
}

std::string ShardLeaders::problem(ShardId shard) const {
  // Prefer the leader's report. A partitioned follower reports a missing leader even while the
  // shard is served.
  if (const v1::ShardNotice* claim = leader_notice(shard)) return claim->problem();
  const v1::ShardNotice* newest = nullptr;
  for (const auto& [id, node] : nodes_.all()) {
    const v1::ShardNotice* found = notice(node.get(), shard);
    if (found == nullptr || found->problem().empty()) continue;
    if (newest == nullptr || found->epoch() > newest->epoch()) newest = found;
  }
  if (newest != nullptr) return newest->problem();
  return leadership(shard).recorded_problem(catalog_.placement(shard));
}

bool ShardLeaders::claims(const Node& node, ShardId shard) const {
  const v1::ShardNotice* found = notice(&node, shard);
  return found != nullptr && found->leads();
}

bool ShardLeaders::catalog_is_lost() const {
  const auto has_catalog = [](const auto& entry) {
    return entry.second->up && entry.second->hello.catalog_index() > 0;
  };
  return catalog_.shard_count() == 0 && !problem(kCatalogShard).empty() &&
         std::ranges::none_of(nodes_.all(), has_catalog);
}

}  // namespace segue::router
