#include "common/rules/vhost_rules.h"

#include <fmt/core.h>
#include <optional>
#include <utility>

#include "common/protocol/field_json.h"
#include "common/rules/catalog_checks.h"
#include "common/rules/policy_rules.h"
#include "common/text/number_format.h"

namespace segue {
namespace {

constexpr std::size_t kMaxVhostMetadataBytes = 4096;

std::string limit(const std::optional<std::uint64_t>& value) {
  return value ? std::to_string(*value) : "none";
}

std::vector<std::pair<const char*, std::optional<std::uint64_t>>> limits_of(
    const v1::VhostDefinition& vhost) {
  const auto given = [](bool has, std::uint64_t value) {
    return has ? std::optional(value) : std::nullopt;
  };
  return {{"max_queues", given(vhost.has_max_queues(), vhost.max_queues())},
          {"max_sessions", given(vhost.has_max_sessions(), vhost.max_sessions())},
          {"max_bytes", given(vhost.has_max_bytes(), vhost.max_bytes())}};
}

/// Describes the first setting that differs, or returns an empty string.
std::string vhost_difference(const v1::VhostDefinition& current,
                             const v1::VhostDefinition& wanted) {
  const auto has = limits_of(current);
  const auto wants = limits_of(wanted);
  for (std::size_t i = 0; i < has.size(); ++i) {
    if (has[i].second == wants[i].second) continue;
    return fmt::format("{}: wanted {}, current value is {}", has[i].first, limit(wants[i].second),
                       limit(has[i].second));
  }
  if (default_queue_type(wanted) == default_queue_type(current)) return "";
  return fmt::format("{}: wanted {}, current value is {}", kDefaultQueueType,
                     default_queue_type(wanted), default_queue_type(current));
}

/// Refuses a new default queue type that would have no effect.
Status check_default_queue_type(const v1::VhostDefinition& wanted,
                                const v1::VhostDefinition* current) {
  const auto stated = [](const v1::VhostDefinition& vhost) {
    const auto found = vhost.metadata().fields().find(kDefaultQueueType);
    return found == vhost.metadata().fields().end() ? std::string() : found->second.string_value();
  };
  const std::string type = stated(wanted);
  // Management tools send "undefined" or an empty string if the user has chosen no type.
  if (type.empty() || type == "undefined" || type == default_queue_type(wanted)) return {};
  if (current != nullptr && type == stated(*current)) return {};
  return Status(Code::kPreconditionFailed,
                fmt::format("the default queue type of virtual host {} is {}; it must be 'classic' "
                            "or 'quorum'",
                            quoted_name(wanted.name()), quoted_name(type)));
}

/// Plans one step of deleting a virtual host and appends it to `changes`. A step deletes at most
/// one user-declared exchange, and at most `max` bindings of the built-in amq.* exchanges. Returns
/// false if it found nothing to delete.
bool binding_step(const CatalogState& state, const std::string& vhost, std::size_t max,
                  std::vector<v1::CatalogChange>& changes) {
  const std::size_t before = changes.size();
  for (const v1::ExchangeDefinition* exchange : state.list_exchanges(vhost, "", max)) {
    const bool own = std::string_view(exchange->name()).starts_with(kReservedNamePrefix);
    if (!own) {
      const auto gone = CatalogRules::deletion(state, *exchange);
      changes.insert(changes.end(), gone.begin(), gone.end());
      // Stop after one exchange: its deletion may also remove auto-delete exchanges later in this
      // list.
      return true;
    }
    for (const std::uint64_t number : state.bindings_from(vhost, exchange->name())) {
      if (changes.size() - before >= max) return true;
      changes.emplace_back().set_binding_deleted(number);
    }
  }
  return changes.size() > before;
}

}  // namespace

void decide_declare_vhost(const CatalogState& state, const v1::DeclareVhostOp& operation,
                          CatalogDecision& decision) {
  v1::VhostDefinition wanted = operation.vhost();
  decision.entity = wanted.name();
  if (!(decision.status = check_name("virtual host", wanted.name())).is_ok()) return;
  const v1::VhostDefinition* current = state.find_vhost(wanted.name());
  if (current == nullptr && state.vhost_count() >= kMaxVhosts) {
    decision.status =
        Status(Code::kResourceError,
               fmt::format("the cluster has {} virtual hosts, which is the maximum", kMaxVhosts));
    return;
  }
  if (current != nullptr && current->has_metadata()) {
    const auto& kept = current->metadata().fields();
    wanted.mutable_metadata()->mutable_fields()->insert(kept.begin(), kept.end());
  }
  if (!(decision.status = check_default_queue_type(wanted, current)).is_ok()) return;
  if (wanted.metadata().ByteSizeLong() > kMaxVhostMetadataBytes) {
    decision.status =
        Status(Code::kPreconditionFailed,
               fmt::format("the description and tags of virtual host {} exceed {} bytes",
                           quoted_name(wanted.name()), kMaxVhostMetadataBytes));
    return;
  }
  if (current != nullptr) {
    const std::string differs = vhost_difference(*current, wanted);
    const bool relabeled = wanted.has_metadata() && json_of(wanted.metadata().fields()) !=
                                                        json_of(current->metadata().fields());
    if (differs.empty() && !relabeled) return;
    if (!differs.empty() && !operation.update()) {
      decision.status =
          Status(Code::kPreconditionFailed,
                 fmt::format("virtual host {} exists and differs in {}; create it with its current "
                             "limits, or change it in place with the update option (--update)",
                             quoted_name(wanted.name()), differs));
      return;
    }
  }
  decision.created = current == nullptr;
  decision.updated = current != nullptr;
  v1::VhostDefinition& set = *decision.changes.emplace_back().mutable_vhost_set();
  set = wanted;
  set.clear_closing();
}

void decide_delete_vhost(const CatalogState& state, const std::string& name,
                         CatalogDecision& decision) {
  decision.entity = name;
  if (name == kDefaultVhost) {
    decision.status = Status(Code::kAccessRefused, "the virtual host '/' always exists");
    return;
  }
  const v1::VhostDefinition* const vhost = state.find_vhost(name);
  if (vhost == nullptr || vhost->closing()) return;
  v1::VhostDefinition& closing = *decision.changes.emplace_back().mutable_vhost_set();
  closing = *vhost;
  closing.set_closing(true);
}

Status check_room_for_queue(const CatalogState& state, const std::string& vhost) {
  const v1::VhostDefinition* definition = state.find_vhost(vhost);
  if (definition == nullptr) return no_such_vhost(vhost);
  if (!definition->has_max_queues() || state.queue_count(vhost) < definition->max_queues()) {
    return {};
  }
  return Status(
      Code::kResourceError,
      fmt::format(
          "virtual host {} has {}, and its max_queues is {}; delete some first, or raise the limit",
          quoted_name(vhost), counted(state.queue_count(vhost), "queue"),
          definition->max_queues()));
}

bool deletion_step(const CatalogState& state, const std::string& vhost, std::size_t max,
                   std::vector<v1::CatalogChange>& changes) {
  const auto queues = state.list_queues(vhost, "", 1);
  if (!queues.empty()) {
    changes = CatalogRules::deletion(state, *queues.front());
    return false;
  }
  if (binding_step(state, vhost, max, changes)) return false;
  for (const bool is_operator : {false, true}) {
    for (const auto* policy : state.policies().list(vhost, "", max - changes.size(), is_operator)) {
      *changes.emplace_back().mutable_policy_deleted() = policy_key(*policy);
    }
  }
  for (const v1::UserDefinition* user : state.users().list("", state.users().count())) {
    if (changes.size() >= max) break;
    if (state.users().find_permission(vhost, user->name()) == nullptr) continue;
    v1::PermissionKey& key = *changes.emplace_back().mutable_permission_deleted();
    key.set_vhost(vhost);
    key.set_user(user->name());
  }
  if (!changes.empty()) return false;
  changes.emplace_back().set_vhost_deleted(vhost);
  return true;
}

}  // namespace segue
