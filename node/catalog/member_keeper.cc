#include "node/catalog/member_keeper.h"

#include <algorithm>
#include <tuple>

namespace segue::node {
namespace {

v1::CatalogChange routers_change(const EndpointMap& routers) {
  v1::CatalogChange change;
  change.mutable_routers_set()->mutable_endpoints()->insert(routers.begin(), routers.end());
  return change;
}

}  // namespace

std::vector<v1::CatalogChange> MemberKeeper::first_members(const Options& options) {
  std::vector<v1::CatalogChange> changes = {routers_change(options.routers)};
  for (const auto& [id, endpoint] : options.nodes) {
    v1::NodeMember& member = *changes.emplace_back().mutable_node_set();
    member.set_id(id);
    member.set_endpoint(endpoint);
    if (id == options.catalog_leader) member.set_catalog_term(1);
  }
  return changes;
}

std::optional<std::string> MemberKeeper::on_tick(TimePoint now) {
  const CatalogState& state = leader_.proposed_state();
  const std::vector<v1::NodeMember> followers = caught_up_members();
  previous_index_ = feed_.state().index();
  // Change nothing while no other node follows. This node may have been restored from an old copy,
  // and a change would then fork the catalog.
  if (followers.empty() && member_nodes(state, {}).size() > 1) return std::nullopt;
  update_routers(now);
  if (state.leader().state() != v1::NodeMember::STATE_DRAINING) return std::nullopt;
  return choose_successor(followers);
}

std::vector<v1::NodeMember> MemberKeeper::caught_up_members() const {
  std::vector<v1::NodeMember> members;
  for (const auto& [id, peer] : peers_) {
    if (peer.kind != v1::PEER_KIND_NODE || !feed_.has_applied(id, previous_index_)) continue;
    if (const auto* member = leader_.proposed_state().find_member(peer.id))
      members.push_back(*member);
  }
  return members;
}

void MemberKeeper::update_routers(TimePoint now) {
  const auto& endpoints = leader_.proposed_state().routers().endpoints();
  const EndpointMap recorded(endpoints.begin(), endpoints.end());
  EndpointMap routers;
  for (const auto& [id, peer] : peers_) {
    if (peer.kind != v1::PEER_KIND_ROUTER) continue;
    const auto known = recorded.find(peer.id);
    routers[peer.id] =
        peer.endpoint.empty() && known != recorded.end() ? known->second : peer.endpoint;
    absent_since_.erase(peer.id);
  }
  // Without any router, it is probably this node that is cut off, so forget none of them.
  if (routers.empty()) return absent_since_.clear();
  std::erase_if(absent_since_,
                [&](const auto& router) { return !recorded.contains(router.first); });
  for (const auto& [id, endpoint] : recorded) {
    if (routers.contains(id)) continue;
    const TimePoint since = absent_since_.try_emplace(id, now).first->second;
    if (now - since < options_.router_absence) routers[id] = endpoint;
  }
  if (routers != recorded) leader_.record({routers_change(routers)});
}

std::optional<std::string> MemberKeeper::choose_successor(
    const std::vector<v1::NodeMember>& candidates) const {
  const auto rank = [this](const v1::NodeMember& member) {
    return std::tuple(member.state() != v1::NodeMember::STATE_ACTIVE,
                      member.id() != options_.catalog_leader, member.id());
  };
  const auto best =
      std::min_element(candidates.begin(), candidates.end(),
                       [&](const auto& a, const auto& b) { return rank(a) < rank(b); });
  if (best == candidates.end() || best->state() != v1::NodeMember::STATE_ACTIVE)
    return std::nullopt;
  return best->id();
}

}  // namespace segue::node
