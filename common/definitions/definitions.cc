#include "common/definitions/definitions.h"

#include <fmt/format.h>
#include <algorithm>
#include <set>

#include "common/base/utf8.h"
#include "common/catalog/limits.h"
#include "common/catalog/user_tags.h"
#include "common/crypto/password.h"
#include "common/json/reader/field_json.h"
#include "common/json/writer/json_output.h"
#include "common/rules/catalog_checks.h"
#include "common/rules/queue_arguments.h"
#include "common/rules/queue_policies.h"

namespace segue {

namespace {

/// Quotes `name` without truncating it, because a label must identify its object.
std::string full_name(const std::string& name) {
  return fmt::format("'{}'", printable(name));
}

/// Describes the attributes of one object that differ from their desired values.
class Differences {
 public:
  void add(const char* what, bool wanted, bool current) {
    const auto text = [](bool value) { return std::string(value ? "true" : "false"); };
    add(std::string(what), text(wanted), text(current));
  }
  void add(const std::string& what, const std::string& wanted, const std::string& current) {
    if (wanted == current) return;
    if (!text_.empty()) text_ += "; ";
    text_ += fmt::format("{} is {}, wanted {}", what, current, wanted);
  }
  void add(const FieldMap& wanted, const FieldMap& current) {
    std::set<std::string> names;
    for (const auto& [name, value] : wanted) names.insert(name);
    for (const auto& [name, value] : current) names.insert(name);
    const auto text = [](const FieldMap& fields, const std::string& name) {
      const auto found = fields.find(name);
      return found == fields.end() ? "not set" : json_of(found->second);
    };
    for (const std::string& name : names) {
      add(printable(name), text(wanted, name), text(current, name));
    }
  }
  template <typename Limits, typename Definition>
  void add_limits(const Limits& limits, const Definition& wanted, const Definition& current) {
    const auto text = [](std::optional<std::uint64_t> value) {
      return value ? std::to_string(*value) : "not set";
    };
    for (const auto& limit : limits) {
      add(std::string(limit.api_name), text(limit.of(wanted)), text(limit.of(current)));
    }
  }
  std::string take() { return std::move(text_); }

 private:
  std::string text_;
};

std::string difference(const v1::VhostDefinition& wanted, const v1::VhostDefinition& current) {
  Differences differences;
  differences.add_limits(kVhostLimits, wanted, current);
  if (wanted.metadata().fields().contains(kDefaultQueueType)) {
    differences.add(kDefaultQueueType, std::string(default_queue_type(wanted)),
                    std::string(default_queue_type(current)));
  }
  return differences.take();
}

std::string difference(const v1::ExchangeDefinition& wanted,
                       const v1::ExchangeDefinition& current) {
  Differences differences;
  differences.add("type", wanted.type(), current.type());
  differences.add("durable", wanted.durable(), current.durable());
  differences.add("auto_delete", wanted.auto_delete(), current.auto_delete());
  differences.add("internal", wanted.internal(), current.internal());
  differences.add(effective_arguments(wanted), effective_arguments(current));
  return differences.take();
}

std::string difference(const v1::QueueDefinition& wanted, const v1::QueueDefinition& current) {
  Differences differences;
  differences.add("durable", wanted.durable(), current.durable());
  differences.add("exclusive", wanted.exclusive(), current.exclusive());
  differences.add("auto_delete", wanted.auto_delete(), current.auto_delete());
  auto [has, asked] = comparable_arguments(current, wanted);
  // An omitted type is left to the virtual host, whose settings the caller may not be able to read.
  const std::string type(kQueueType.name);
  if (!wanted.arguments().contains(type)) asked[type] = has.at(type);
  differences.add(asked, has);
  return differences.take();
}

std::string difference(const v1::PolicyDefinition& wanted, const v1::PolicyDefinition& current) {
  Differences differences;
  differences.add("pattern", full_name(wanted.pattern()), full_name(current.pattern()));
  differences.add("apply-to", wanted.apply_to(), current.apply_to());
  differences.add("priority", std::to_string(wanted.priority()),
                  std::to_string(current.priority()));
  differences.add("inherit", !wanted.no_inherit(), !current.no_inherit());
  differences.add(wanted.definition(), current.definition());
  return differences.take();
}

std::string tags_text(const v1::UserDefinition& user) {
  std::string text;
  for (const std::string& tag : user_tags(user))
    text += (text.empty() ? "" : ", ") + full_name(tag);
  return "[" + text + "]";
}

std::string difference(const v1::UserDefinition& wanted, const v1::UserDefinition& current) {
  Differences differences;
  differences.add("administrator", wanted.administrator(), current.administrator());
  // Do not report a change of `administrator` a second time, as a change of the tags.
  v1::UserDefinition retagged = current;
  *retagged.mutable_tags() = wanted.tags();
  if (user_tags(retagged) != user_tags(current)) {
    differences.add("tags", tags_text(wanted), tags_text(current));
  }
  differences.add_limits(kUserLimits, wanted, current);
  // An import adds and replaces topic permissions, but removes none.
  const auto patterns = [](const v1::TopicPermission& topic) {
    return fmt::format("write {} and read {}", full_name(topic.write()), full_name(topic.read()));
  };
  for (const v1::TopicPermission& topic : wanted.topic_permissions()) {
    const auto found = std::ranges::find_if(current.topic_permissions(), [&](const auto& other) {
      return other.vhost() == topic.vhost() && other.exchange() == topic.exchange();
    });
    differences.add(fmt::format("the topic permission for {} in {}", full_name(topic.exchange()),
                                full_name(topic.vhost())),
                    patterns(topic),
                    found == current.topic_permissions().end() ? "not set" : patterns(*found));
  }
  std::string text = differences.take();
  // Never print password hashes.
  if (wanted.password_hash() == current.password_hash()) return text;
  return fmt::format("{}{}password_hash differs", text, text.empty() ? "" : "; ");
}

std::string difference(const v1::PermissionDefinition& defined,
                       const v1::PermissionDefinition& stored) {
  // An export for RabbitMQ has the user's name in place of {username}, which grants the same.
  const v1::PermissionDefinition wanted = Users::with_user_name(defined);
  const v1::PermissionDefinition current = Users::with_user_name(stored);
  Differences differences;
  differences.add("configure", full_name(wanted.configure()), full_name(current.configure()));
  differences.add("write", full_name(wanted.write()), full_name(current.write()));
  differences.add("read", full_name(wanted.read()), full_name(current.read()));
  return differences.take();
}

template <typename Definition>
Compared compared(const Definition& wanted, const Definition* current) {
  if (current == nullptr) return {};
  std::string text = difference(wanted, *current);
  if (text.empty()) return {Compared::State::kEqual};
  return {Compared::State::kDifferent, std::move(text)};
}

Compared compared_user(const DefinedObject& object, const CatalogState& current) {
  const v1::UserChange& wanted = object.operation.set_user();
  const std::string& password = object.password;
  const v1::UserDefinition* const existing = current.users().find(wanted.name());
  if (existing == nullptr) return {};
  const std::string& hash = existing->password_hash();
  const bool upgraded =
      is_legacy_hash(wanted.password_hash()) && !hash.empty() && !is_legacy_hash(hash);
  // Hashes are salted, so a plain password is verified instead.
  const bool same =
      upgraded || object.is_conditional || (!password.empty() && verify_password(password, hash));
  v1::UserDefinition user;
  user.set_password_hash(same ? hash : wanted.password_hash());
  user.set_administrator(wanted.administrator());
  *user.mutable_tags() = wanted.tags().tags();
  *user.mutable_topic_permissions() = wanted.set_topic_permissions();
  apply_limits(wanted, user);
  Compared result = compared(user, existing);
  result.password_unknown = upgraded;
  return result;
}

/// Returns true if someone has given the virtual host a description or tags.
bool is_labeled(const v1::VhostDefinition& vhost) {
  FieldMap labels = vhost.metadata().fields();
  const std::string description = labels["description"].string_value();
  // RabbitMQ sets this description by itself.
  return (!description.empty() && description != "Default virtual host") ||
         !labels["tags"].array_value().values().empty();
}

Compared compared_vhost(const v1::VhostDefinition& wanted, const CatalogState& current) {
  const v1::VhostDefinition* const existing = current.find_vhost(wanted.name());
  if (existing == nullptr || existing->closing()) return {};
  Compared result = compared(wanted, existing);
  const bool is_unset = result.state == Compared::State::kDifferent
                            ? difference(*existing, v1::VhostDefinition()).empty()
                            : is_labeled(wanted) && !is_labeled(*existing);
  return wanted.name() == kDefaultVhost && is_unset ? Compared() : result;
}

}  // namespace

const char* DefinitionNote::kind() const {
  if (left_out) return "left out";
  if (alert == Alert::kNone) return "adapted";
  return alert == Alert::kWarning ? "warning" : "at risk";
}

std::string binding_text(const v1::BindingDefinition& binding) {
  std::string text =
      fmt::format("binding of exchange {} to {} with key {}", full_name(binding.exchange()),
                  binding.to_exchange().empty() ? "queue " + full_name(binding.queue())
                                                : "exchange " + full_name(binding.to_exchange()),
                  full_name(binding.routing_key()));
  if (!binding.arguments().empty()) text += " and arguments " + json_of(binding.arguments());
  return text;
}

std::vector<DefinedObject> objects_of(const Definitions& definitions, const std::string& home) {
  std::vector<DefinedObject> objects;
  const auto add = [&](const std::string& vhost, std::string text) -> v1::CatalogOperation& {
    if (vhost != home) text += " of virtual host " + full_name(vhost);
    return objects.emplace_back(DefinedObject{vhost, std::move(text), {}}).operation;
  };
  for (const auto& [name, vhost] : definitions.vhosts) {
    const bool limits = name == kDefaultVhost;
    DefinedObject& object = objects.emplace_back();
    object.vhost = name;
    object.text = (limits ? "limits of virtual host " : "virtual host ") + full_name(name);
    *object.operation.mutable_declare_vhost()->mutable_vhost() = vhost;
    object.operation.mutable_declare_vhost()->set_update(limits);
  }
  for (const auto& [key, exchange] : definitions.exchanges) {
    *add(key.first, "exchange " + full_name(key.second))
         .mutable_declare_exchange()
         ->mutable_exchange() = exchange;
  }
  const auto add_queue = [&](const v1::QueueDefinition& queue) {
    *add(queue.vhost(), "queue " + full_name(queue.name()))
         .mutable_declare_queue()
         ->mutable_queue() = queue;
    objects.back().is_conditional =
        definitions.implied_limits.contains({queue.vhost(), queue.name()});
  };
  // Queues precede the policies, which may name them as dead-letter targets. But a queue starts
  // with the partitions of a policy only if that policy exists already. Under max_queues it is
  // split later instead, so that it cannot take the room of the remaining queues.
  // Streams follow the policies too, which may set a longer retention than their arguments. So do
  // queues with x-partitions, which an operator policy may cap.
  Policies partitioning;
  for (const auto& [key, policy] : definitions.policies) {
    const auto vhost = definitions.vhosts.find(policy.vhost());
    const bool is_limited = vhost != definitions.vhosts.end() && vhost->second.has_max_queues();
    if (sets_partitions(policy) && !is_limited) partitioning.set(policy);
  }
  std::vector<const v1::QueueDefinition*> after_policies;
  for (const auto& [key, queue] : definitions.queues) {
    Policies::Matches matches;
    partitioning.match(policy_target(queue), key.first, key.second, matches);
    const bool needs_policies =
        !matches.policies.empty() || is_stream(queue) || number_of(queue, kPartitions) > 1;
    if (needs_policies) {
      after_policies.push_back(&queue);
    } else {
      add_queue(queue);
    }
  }
  // Create the highest policies first, so that a lower one never applies to an exempted queue. An
  // operator policy comes last, because it may rely on a policy's dead-letter exchange.
  for (const auto* policies : {&definitions.policies, &definitions.operator_policies}) {
    std::vector<const v1::PolicyDefinition*> order;
    for (const auto& [key, policy] : *policies) order.push_back(&policy);
    std::ranges::stable_sort(order, [](const auto* a, const auto* b) {
      return a->vhost() != b->vhost() ? a->vhost() < b->vhost() : a->priority() > b->priority();
    });
    for (const v1::PolicyDefinition* policy : order) {
      *add(policy->vhost(),
           fmt::format("{} {}", policy_kind(policy->is_operator()), full_name(policy->name())))
           .mutable_set_policy() = *policy;
    }
  }
  for (const v1::QueueDefinition* queue : after_policies) add_queue(*queue);
  std::set<std::string> seen;
  for (const v1::BindingDefinition& binding : definitions.bindings) {
    if (!seen.insert(binding_identity(binding)).second) continue;
    *add(binding.vhost(), binding_text(binding)).mutable_bind() = binding;
    objects.back().is_conditional =
        definitions.may_lack_queues && binding.to_exchange().empty() &&
        !definitions.queues.contains({binding.vhost(), binding.queue()});
  }
  // List administrators first, because the first user created in a cluster must be an
  // administrator.
  for (const bool administrators : {true, false}) {
    for (const auto& [name, user] : definitions.users) {
      if (can_administer(user) != administrators) continue;
      DefinedObject& object = objects.emplace_back();
      object.text = "user " + full_name(name);
      if (definitions.passwords.contains(name)) object.password = definitions.passwords.at(name);
      object.is_conditional = definitions.omitted_passwords.contains(name);
      v1::UserChange& set = *object.operation.mutable_set_user();
      set.set_name(name);
      set.set_password_hash(user.password_hash());
      set.set_remove_password(user.password_hash().empty());
      set.set_administrator(user.administrator());
      *set.mutable_set_topic_permissions() = user.topic_permissions();
      *set.mutable_tags()->mutable_tags() = user.tags();
      for (std::size_t i = 0; i < kUserLimits.size(); ++i) {
        const std::optional<std::uint64_t> limit = kUserLimits[i].of(user);
        kUserLimitChanges[i].set(set, limit ? static_cast<std::int64_t>(*limit) : kRemoveLimit);
      }
    }
  }
  for (const auto& [key, permission] : definitions.permissions) {
    *add(key.first, "permission of user " + full_name(key.second)).mutable_set_permission() =
        permission;
    const auto user = definitions.users.find(key.second);
    if (user == definitions.users.end()) continue;
    for (const v1::TopicPermission& topic : user->second.topic_permissions()) {
      if (topic.vhost() == key.first) objects.back().restrictions.push_back(topic);
    }
  }
  return objects;
}

Status check_restrictions(const DefinedObject& object, const v1::UserDefinition& user) {
  v1::UserDefinition restricted = user;
  restricted.mutable_topic_permissions()->Assign(object.restrictions.begin(),
                                                 object.restrictions.end());
  const std::string missing = difference(restricted, user);
  if (missing.empty()) return {};
  return Status(Code::kPreconditionFailed, "it would grant too much, because " + missing);
}

bool lacks_optional_queue(const DefinedObject& object, const CatalogState& current) {
  if (!object.is_conditional || !object.operation.has_bind()) return false;
  const v1::QueueDefinition* const queue =
      current.find_queue(object.vhost, object.operation.bind().queue());
  return queue == nullptr || queue->exclusive();
}

Compared compare(const DefinedObject& object, const CatalogState& current) {
  const v1::CatalogOperation& wanted = object.operation;
  switch (wanted.kind_case()) {
    case v1::CatalogOperation::kDeclareVhost:
      return compared_vhost(wanted.declare_vhost().vhost(), current);
    case v1::CatalogOperation::kDeclareExchange: {
      const v1::ExchangeDefinition& exchange = wanted.declare_exchange().exchange();
      return compared(exchange, current.find_exchange(exchange.vhost(), exchange.name()));
    }
    case v1::CatalogOperation::kDeclareQueue: {
      const v1::QueueDefinition& queue = wanted.declare_queue().queue();
      return compared(queue, current.find_queue(queue.vhost(), queue.name()));
    }
    case v1::CatalogOperation::kSetPolicy: {
      const v1::PolicyDefinition& policy = wanted.set_policy();
      return compared(policy,
                      current.policies().find(policy.vhost(), policy.name(), policy.is_operator()));
    }
    case v1::CatalogOperation::kSetUser:
      return compared_user(object, current);
    case v1::CatalogOperation::kSetPermission: {
      const v1::PermissionDefinition& permission = wanted.set_permission();
      return compared(permission,
                      current.users().find_permission(permission.vhost(), permission.user()));
    }
    case v1::CatalogOperation::kBind:
      if (current.find_binding(wanted.bind()) == nullptr) return {};
      return {Compared::State::kEqual};
    default:
      return {};
  }
}

CatalogState catalog_of(const Definitions& definitions) {
  v1::CatalogEntry entry;
  entry.set_index(1);
  for (const auto& [name, vhost] : definitions.vhosts) {
    *entry.add_changes()->mutable_vhost_set() = vhost;
  }
  for (const auto& [key, exchange] : definitions.exchanges) {
    *entry.add_changes()->mutable_exchange_created() = exchange;
  }
  std::uint64_t number = 0;
  for (const auto& [key, queue] : definitions.queues) {
    v1::QueueDefinition& created = *entry.add_changes()->mutable_queue_created();
    created = queue;
    created.set_id(++number);
    created.set_default_delivery_limit(is_quorum(queue));
  }
  for (const auto* policies : {&definitions.policies, &definitions.operator_policies}) {
    for (const auto& [key, policy] : *policies) *entry.add_changes()->mutable_policy_set() = policy;
  }
  for (const v1::BindingDefinition& binding : definitions.bindings) {
    v1::BindingDefinition& created = *entry.add_changes()->mutable_binding_created();
    created = binding;
    created.set_number(++number);
  }
  for (const auto& [name, user] : definitions.users)
    *entry.add_changes()->mutable_user_set() = user;
  for (const auto& [key, permission] : definitions.permissions) {
    *entry.add_changes()->mutable_permission_set() = permission;
  }
  CatalogState state;
  state.apply(entry);
  return state;
}

DefinitionDifferences compare_definitions(const Definitions& wanted, const Definitions& current,
                                          const std::string& home) {
  DefinitionDifferences out;
  const CatalogState existing = catalog_of(current);
  std::set<std::string> asked;
  for (const DefinedObject& object : objects_of(wanted, home)) {
    asked.insert(object.text);
    const Compared result = compare(object, existing);
    if (lacks_optional_queue(object, existing)) continue;
    if (result.state == Compared::State::kMissing) out.missing.push_back(object.text);
    if (result.state == Compared::State::kDifferent) {
      out.different.push_back(fmt::format("{}: {}", object.text, result.difference));
    }
  }
  for (const DefinedObject& object : objects_of(current, home)) {
    // Report existing objects that are missing from `wanted`. Skip users and permissions if
    // `wanted` has no users. Skip virtual hosts if it has no virtual hosts. Always skip the default
    // virtual host.
    const bool of_users = object.operation.has_set_user() || object.operation.has_set_permission();
    const bool covered = of_users ? !wanted.users.empty()
                                  : !object.operation.has_declare_vhost() ||
                                        (!wanted.vhosts.empty() && object.vhost != kDefaultVhost);
    if (covered && !asked.contains(object.text)) out.surplus.push_back(object.text);
  }
  return out;
}

}  // namespace segue
