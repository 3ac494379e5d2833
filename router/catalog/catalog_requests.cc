#include "router/catalog/catalog_requests.h"

#include <algorithm>
#include <vector>

#include "common/base/sharding.h"
#include "common/rules/refusing_nodes.h"
#include "router/base/errors.h"

namespace segue::router {

namespace {

// A request is given up after this many failed links, in case it causes the failures itself.
constexpr int kMaxLinksLost = 3;

/// Keeps the exclusive queues of one router on one shard, so that a broadcast to them crosses one
/// link. The routers take the nodes in turn, and pass over those that are down or refuse publishes.
ShardId shard_for_exclusive_queue(const CatalogState& catalog, NodeTable& nodes,
                                  const RefusingNodes& refusing, const std::string& router) {
  std::vector<ShardId> shards = catalog.exclusive_queue_shards();
  if (shards.empty()) return ShardId(0);
  const auto& routers = catalog.routers().endpoints();
  const auto is_earlier = [&](const auto& other) { return other.first < router; };
  const std::size_t first =
      routers.count(router) > 0
          ? static_cast<std::size_t>(std::count_if(routers.begin(), routers.end(), is_earlier))
          : shard_of("", router, kMaxShards).value;
  std::ranges::rotate(shards, shards.begin() + static_cast<std::ptrdiff_t>(first % shards.size()));
  avoid_if_possible(shards, [&](ShardId shard) {
    const Node* const node = nodes.find(catalog.node_of(shard));
    return node == nullptr || !node->up;
  });
  avoid_if_possible(
      shards, [&](ShardId shard) { return refuses_publishes(catalog.placement(shard), refusing); });
  return shards.front();
}

}  // namespace

RefusingNodes refusing_nodes(const NodeTable& nodes) {
  RefusingNodes refusing;
  for (const auto& [name, node] : nodes.all()) {
    if (node->up && refuses_publishes(node->state)) refusing[name] = node->state.blocked_reason();
  }
  return refusing;
}

void CatalogRequests::send(v1::CatalogOperation operation, Callback callback, bool no_op_only) {
  // Refuse arguments that are nested too deeply here. The leader could not parse the frame, and
  // would drop the link.
  if (const Status nesting = check_nesting(operation); !nesting) {
    v1::CatalogOutcome refused;
    *refused.mutable_error() = make_error(nesting, "");
    return callback(refused);
  }
  if (no_op_only || tracker_.leader() == nullptr) {
    if (auto outcome = no_op_outcome(operation)) return callback(*outcome);
  }
  if (no_op_only) {
    v1::CatalogOutcome refused;
    *refused.mutable_error() = make_error(
        Code::kCatalogUnavailable, "",
        "this router cannot verify permissions for catalog changes yet: the catalog leader (see "
        "segue status) is down, or its data directory was lost or is an old copy");
    return callback(refused);
  }
  // The leader measures only itself, so pass on the alarms and shortages of the other processes.
  const RefusingNodes& refusing = *operation.mutable_refusing_nodes() = refusing_nodes(nodes_);
  for (const auto& [name, node] : nodes_.all()) {
    if (!node->up || node->state.memory_shortage().empty()) continue;
    operation.set_memory_shortage("node " + name + ": " + node->state.memory_shortage());
  }
  if (operation.declare_queue().queue().exclusive()) {
    operation.mutable_declare_queue()->mutable_queue()->set_shard(
        shard_for_exclusive_queue(catalog_, nodes_, refusing, operation.asker().router_id()).value);
  }
  Node* const leader = tracker_.leader();
  const bool is_next = pending_.empty() || pending_.rbegin()->second.sent_to == leader;
  const std::uint64_t id = next_id_++;
  Pending& pending = pending_
                         .emplace(id, Pending{v1::CatalogRequest(), std::move(callback), nullptr,
                                              leader_deadline(), 0})
                         .first->second;
  pending.request.set_request_id(id);
  if (short_of_memory_)
    operation.set_memory_shortage(
        "the router is short of memory; delete unused queues or bindings, or raise its "
        "memory_limit");
  *pending.request.mutable_operation() = std::move(operation);
  if (leader != nullptr && is_next) send_to(*leader, pending);
}

std::optional<v1::CatalogOutcome> CatalogRequests::no_op_outcome(
    const v1::CatalogOperation& operation) {
  if (!operation.has_declare_queue() && !operation.has_declare_exchange() &&
      !operation.has_bind()) {
    return std::nullopt;
  }
  CatalogDecision decision = rules_.decide(catalog_, operation);
  if (!decision.status || !decision.changes.empty()) return std::nullopt;
  v1::CatalogOutcome outcome;
  outcome.set_index(catalog_.index().value);
  if (decision.queue.id() != 0) *outcome.mutable_queue() = std::move(decision.queue);
  return outcome;
}

TimePoint CatalogRequests::leader_deadline() const {
  return time_.now + tracker_.leadership().catalog_wait(leader_wait_, timeout_);
}

void CatalogRequests::send_to(Node& leader, Pending& pending) {
  pending.sent_to = &leader;
  pending.deadline = time_.now + timeout_;
  leader.outbox.catalog_request(pending.request);
}

void CatalogRequests::on_reply(const Node& node, v1::CatalogReply& reply) {
  const auto found = pending_.find(reply.request_id());
  if (found == pending_.end() || found->second.sent_to != &node) return;
  if (reply.not_leader()) {
    tracker_.forget(node);
    return take_back(found->second, Interruption::kLeaderChanged);
  }
  const Callback callback = std::move(found->second.callback);
  pending_.erase(found);
  callback(*reply.mutable_outcome());
}

void CatalogRequests::take_back(Pending& pending, Interruption why) {
  // A later timeout must not claim that nothing has changed.
  if (tracker_.leadership().may_have_applied(why)) pending.may_be_applied = true;
  pending.sent_to = nullptr;
  pending.replaced_at.reset();
  pending.deadline = leader_deadline();
}

void CatalogRequests::send_waiting() {
  Node* const leader = tracker_.leader();
  if (leader == nullptr) return;
  for (auto& [id, pending] : pending_) {
    if (pending.links_lost == kMaxLinksLost) continue;
    if (pending.sent_to == nullptr) send_to(*leader, pending);
    // A former leader may still return this operation, and later ones must not overtake it.
    if (pending.sent_to != leader) return;
  }
}

void CatalogRequests::on_node_down(Node& node) {
  for (auto& [id, pending] : pending_) {
    if (pending.sent_to != &node) continue;
    take_back(pending, Interruption::kLinkLost);
    if (++pending.links_lost == kMaxLinksLost) pending.deadline = time_.now;
  }
}

void CatalogRequests::abandon_former_leader(const Node& leader) {
  const auto oldest = std::find_if(pending_.begin(), pending_.end(),
                                   [](const auto& one) { return one.second.sent_to != nullptr; });
  if (oldest == pending_.end() || oldest->second.sent_to == &leader) return;
  Pending& pending = oldest->second;
  if (!pending.replaced_at) pending.replaced_at = time_.now;
  const auto deadline =
      tracker_.leadership().former_leader_deadline(*pending.sent_to, *pending.replaced_at);
  if (!deadline || time_.now < *deadline) return;
  pending.sent_to->channel->reset(Status(
      Code::kCatalogUnavailable, "it does not answer, and has lost the catalog to another node"));
}

void CatalogRequests::on_tick() {
  if (const Node* leader = tracker_.leader()) abandon_former_leader(*leader);
  send_waiting();
  std::vector<std::pair<Callback, v1::CatalogOutcome>> expired;
  for (auto at = pending_.begin(); at != pending_.end();) {
    Pending& pending = at->second;
    if (pending.deadline > time_.now ||
        (pending.sent_to != nullptr && pending.sent_to->channel->congested())) {
      ++at;
      continue;
    }
    std::string text = pending.sent_to != nullptr ? "the catalog leader did not reply in time"
                                                  : tracker_.problem();
    if (pending.sent_to != nullptr || pending.may_be_applied) {
      text += "; the operation may have been applied";
    }
    v1::CatalogOutcome outcome;
    *outcome.mutable_error() = make_error(Code::kCatalogUnavailable, "", std::move(text));
    expired.emplace_back(std::move(pending.callback), std::move(outcome));
    at = pending_.erase(at);
  }
  for (auto& [callback, outcome] : expired) callback(outcome);
}

}  // namespace segue::router
