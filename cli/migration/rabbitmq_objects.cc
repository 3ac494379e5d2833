#include "cli/migration/rabbitmq_objects.h"

#include <algorithm>
#include <set>

#include "common/base/utf8.h"
#include "common/catalog/limits.h"
#include "common/catalog/users.h"
#include "common/crypto/password.h"
#include "common/json/objects/object_json.h"
#include "common/rules/queue_arguments.h"

namespace segue::cli {

namespace {

constexpr const char* kLimitsNote = "its limits are not copied; set them again in RabbitMQ";

/// Parses an object. RabbitMQ refuses the empty one that replaces an object nested too deeply.
JsonValue item_of(const std::string& json) {
  const Result<JsonValue> item = parse_json(json);
  return item ? *item : JsonValue::object();
}

/// Returns true if RabbitMQ has the queue argument, and the policy key without its "x-".
bool rabbitmq_has(const std::string& argument) {
  return is_standard_argument(argument) || argument == kConsumerTimeout.name ||
         argument == kDeliveryLimit.name || argument == kDeadLetterStrategy.name ||
         argument.starts_with("x-stream-");
}

template <typename Limits, typename Definition>
bool has_limits(const Limits& limits, const Definition& definition) {
  return std::ranges::any_of(limits,
                             [&](const auto& one) { return one.of(definition).has_value(); });
}

void convert(const v1::QueueDefinition& queue, RabbitMqObject& to) {
  v1::QueueDefinition portable = queue;
  for (const auto& [name, value] : queue.arguments()) {
    const bool is_for_quorum = name == kDeliveryLimit.name || name == kDeadLetterStrategy.name;
    const bool suits_type = is_quorum(queue) ? name != kMaxPriority.name : !is_for_quorum;
    if (suits_type && (rabbitmq_has(name) || find_queue_argument(name) == nullptr)) continue;
    portable.mutable_arguments()->erase(name);
    to.notes.push_back("RabbitMQ lacks its argument " + in_quotes(name) +
                       " for this type of queue");
  }
  to.section = "queues";
  to.item = item_of(queue_definition_json(portable));
}

void convert(const v1::PolicyDefinition& policy, RabbitMqObject& to) {
  v1::PolicyDefinition portable = policy;
  portable.set_no_inherit(true);
  for (const auto& [key, value] : policy.definition()) {
    if (key == "alternate-exchange" || (rabbitmq_has("x-" + key) && key != "max-priority"))
      continue;
    portable.mutable_definition()->erase(key);
    to.notes.push_back("its key " + in_quotes(key) + " is not copied, because it is not portable");
  }
  if (!policy.no_inherit()) to.notes.emplace_back("RabbitMQ adds no keys from lower policies");
  to.is_left_out = portable.definition().empty();
  if (to.is_left_out) to.notes = {"is not copied, because RabbitMQ has none of its keys"};
  to.section = policy.is_operator() ? "parameters" : "policies";
  to.item = item_of(policy.is_operator() ? operator_policy_parameter_json(portable)
                                         : policy_json(portable));
}

void convert(v1::UserDefinition user, RabbitMqObject& to) {
  if (!user.password_hash().empty() && !is_legacy_hash(user.password_hash())) {
    user.clear_password_hash();
    to.notes.emplace_back(
        "has no password in RabbitMQ, which cannot check Segue's hash; set it again with "
        "`rabbitmqctl change_password`");
  }
  if (has_limits(kUserLimits, user)) to.notes.emplace_back(kLimitsNote);
  to.section = "users";
  to.item = item_of(user_json(user));
  to.item.erase("limits");
}

}  // namespace

std::vector<RabbitMqObject> rabbitmq_objects(const Definitions& definitions,
                                             const std::string& administrator) {
  std::vector<RabbitMqObject> objects;
  for (const DefinedObject& defined : objects_of(definitions, "/")) {
    const v1::CatalogOperation& operation = defined.operation;
    RabbitMqObject object{defined.text, "", {}};
    std::vector<RabbitMqObject> dependents;
    if (operation.has_declare_vhost()) {
      const v1::VhostDefinition& vhost = operation.declare_vhost().vhost();
      object.section = "vhosts";
      object.item = {{"name", vhost.name()},
                     {"metadata", {{kDefaultQueueType, default_queue_type(vhost)}}}};
      if (has_limits(kVhostLimits, vhost)) object.notes.emplace_back(kLimitsNote);
      dependents.push_back({"permission of user " + in_quotes(administrator),
                            "permissions",
                            {{"vhost", vhost.name()},
                             {"user", administrator},
                             {"configure", ".*"},
                             {"write", ".*"},
                             {"read", ".*"}}});
    } else if (operation.has_declare_exchange()) {
      object.section = "exchanges";
      object.item =
          item_of(exchange_definition_json(defined.vhost, operation.declare_exchange().exchange()));
    } else if (operation.has_declare_queue()) {
      convert(operation.declare_queue().queue(), object);
    } else if (operation.has_bind()) {
      object.section = "bindings";
      object.item = item_of(binding_definition_json(defined.vhost, operation.bind()));
    } else if (operation.has_set_policy()) {
      convert(operation.set_policy(), object);
    } else if (operation.has_set_user()) {
      const v1::UserDefinition& user = definitions.users.at(operation.set_user().name());
      convert(user, object);
      for (const v1::TopicPermission& topic : user.topic_permissions()) {
        dependents.push_back({"topic permission of " + defined.text, "topic_permissions",
                              item_of(topic_permission_json(user.name(), topic))});
      }
    } else {
      object.section = "permissions";
      object.item = item_of(permission_json(Users::with_user_name(operation.set_permission())));
    }
    if (!operation.has_declare_vhost() && !operation.has_set_user())
      object.item["vhost"] = defined.vhost;
    objects.push_back(std::move(object));
    objects.insert(objects.end(), dependents.begin(), dependents.end());
  }
  return objects;
}

}  // namespace segue::cli
