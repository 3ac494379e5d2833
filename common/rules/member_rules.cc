#include "common/rules/member_rules.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstddef>

#include "common/catalog/replica_sets.h"
#include "common/config/config_values.h"
#include "common/rules/catalog_checks.h"
#include "common/text/number_format.h"
#include "common/text/shell_words.h"

namespace segue {
namespace {

// Includes removed nodes, whose records stay in the catalog.
constexpr std::size_t kMaxMemberRecords = 4096;
constexpr int kMaxFormerEndpoints = 16;

void replace_endpoint(v1::NodeMember& member, const std::string& endpoint) {
  auto& former = *member.mutable_former_endpoints();
  if (!member.endpoint().empty()) member.add_former_endpoints(member.endpoint());
  former.erase(std::remove(former.begin(), former.end(), endpoint), former.end());
  if (former.size() > kMaxFormerEndpoints) former.erase(former.begin());
  member.set_endpoint(endpoint);
}

Status add_member(MemberMap& members, const v1::NodeMember& node) {
  SEGUE_RETURN_IF_ERROR(check_node_address(node));
  for (const auto& [id, member] : members) {
    if (member.state() == v1::NodeMember::STATE_REMOVED) continue;
    if (id == node.id() && member.endpoint() == node.endpoint()) return {};
    if (id != node.id() && member.endpoint() != node.endpoint()) continue;
    return Status(
        Code::kPreconditionFailed,
        fmt::format("node {} is already a member, at {}; a new node needs its own id and endpoint",
                    id, member.endpoint()));
  }
  v1::NodeMember& added = members[node.id()];
  replace_endpoint(added, node.endpoint());
  added.set_id(node.id());
  added.set_state(v1::NodeMember::STATE_ACTIVE);
  added.set_awaits_shards(true);
  if (members.size() <= kMaxMemberRecords) return {};
  return Status(
      Code::kResourceError,
      fmt::format(
          "the cluster has used {} node ids, which is the maximum; reuse the id of a removed node",
          kMaxMemberRecords));
}

Status remove_member(const CatalogState& state, MemberMap& members, const std::string& node) {
  if (!members.contains(node)) return check_is_member(members, node);
  if (const std::string duty = remaining_duty(state, node); !duty.empty()) {
    return Status(Code::kPreconditionFailed,
                  fmt::format("node {} still {}; run `segue node drain {}` first", node, duty,
                              shell_operand(node, "--wait")));
  }
  members[node].set_state(v1::NodeMember::STATE_REMOVED);
  members[node].set_drained_automatically(false);
  return {};
}

bool is_active_member(const MemberMap::value_type& member) {
  return member.second.state() == v1::NodeMember::STATE_ACTIVE;
}

/// Refuses to take a node out of service unless enough active nodes remain for all replicas.
Status check_room_for_replicas(const CatalogState& state, const MemberMap& members) {
  const bool loses_node = std::ranges::any_of(state.members(), [&](const auto& before) {
    return is_active_member(before) && !is_active_member(*members.find(before.first));
  });
  std::uint32_t factor = 0;
  for (const v1::ShardPlacement& record : state.placements()) {
    factor = std::max(factor, record.replica_set().factor());
  }
  const auto active = static_cast<std::uint64_t>(std::ranges::count_if(members, is_active_member));
  if (!loses_node || active >= factor) return {};
  return Status(Code::kPreconditionFailed,
                fmt::format("{} would remain, but each shard needs {} replicas; first add a node "
                            "with `segue node add`, or lower replication.factor",
                            counted(active, "active node"), factor));
}

}  // namespace

Status check_node_address(const v1::NodeMember& node) {
  Status valid = check_id(node.id());
  if (valid) valid = check_endpoint(node.endpoint(), EndpointUse::kConnect);
  if (valid) return {};
  return Status(Code::kPreconditionFailed,
                fmt::format("node {}: {}", quoted_name(node.id()), valid.message()));
}

Status check_is_member(const MemberMap& members, const std::string& node) {
  const auto found = members.find(node);
  if (found != members.end() && found->second.state() != v1::NodeMember::STATE_REMOVED) return {};
  return Status(Code::kNotFound,
                fmt::format("node {} is not a member of the cluster; see `segue node list`",
                            quoted_name(node)));
}

std::string remaining_duty(const CatalogState& state, const std::string& node) {
  const auto replicas = std::ranges::count_if(state.placements(), [&](const auto& record) {
    return find_replica(record.replica_set(), node) != nullptr;
  });
  if (replicas > 0) return "has " + counted(static_cast<std::uint64_t>(replicas), "replica");
  const auto owned = std::ranges::count_if(state.placements(), [&](const auto& record) {
    return record.node() == node || record.home() == node;
  });
  if (owned > 0) return "owns " + counted(static_cast<std::uint64_t>(owned), "shard");
  for (const v1::ShardPlacement& record : state.placements()) {
    // An automatic move gives way to the node's removal.
    const bool is_target = record.move().target() == node && !has_automatic_move(record);
    if (is_target || record.previous_node() == node) {
      return fmt::format("takes part in the move of shard {}", record.shard());
    }
  }
  return state.leader().id() == node ? "leads the catalog" : "";
}

Status router_is_connected(const std::string& router) {
  return Status(Code::kPreconditionFailed,
                fmt::format("router {} is still connected to the cluster; stop it instead",
                            quoted_name(router)));
}

Status remove_gone_router(const CatalogState& state, const v1::RouterGoneOp& gone,
                          std::vector<v1::CatalogChange>& changes) {
  if (gone.router().empty()) return Status(Code::kPreconditionFailed, "the router's id is empty");
  v1::RouterMembers routers = state.routers();
  if (!gone.has_incarnation() && routers.mutable_endpoints()->erase(gone.router()) > 0) {
    *changes.emplace_back().mutable_routers_set() = routers;
  }
  return {};
}

Result<MemberMap> members_after(const CatalogState& state, const v1::ClusterChange& change) {
  MemberMap members = state.members();
  for (const std::string& node : change.remove()) {
    SEGUE_RETURN_IF_ERROR(remove_member(state, members, node));
  }
  for (const v1::NodeMember& node : change.add()) SEGUE_RETURN_IF_ERROR(add_member(members, node));
  for (const std::string& node : change.cancel_drain()) {
    SEGUE_RETURN_IF_ERROR(check_is_member(members, node));
    if (members[node].state() == v1::NodeMember::STATE_DRAINING)
      members[node].set_awaits_shards(true);
    members[node].set_state(v1::NodeMember::STATE_ACTIVE);
    members[node].set_drained_automatically(false);
  }
  for (const std::string& node : change.drain()) {
    SEGUE_RETURN_IF_ERROR(check_is_member(members, node));
    v1::NodeMember& member = members[node];
    if (member.state() == v1::NodeMember::STATE_ACTIVE || !change.automatic())
      member.set_drained_automatically(change.automatic());
    member.set_state(v1::NodeMember::STATE_DRAINING);
    member.set_awaits_shards(false);
  }
  SEGUE_RETURN_IF_ERROR(check_room_for_replicas(state, members));
  if (std::ranges::any_of(members, is_active_member)) return members;
  return Status(
      Code::kPreconditionFailed,
      "the last active node cannot be drained or removed; add another with `segue node add` first");
}

}  // namespace segue
