// Reading the document that RabbitMQ exports (common/definitions/definitions.h).
#include <algorithm>
#include <array>
#include <limits>
#include <map>
#include <set>
#include <sstream>

#include "common/catalog/password.h"
#include "common/catalog/policies.h"
#include "common/definitions/definitions_members.h"
#include "common/protocol/rabbitmq_names.h"
#include "common/rules/queue_arguments.h"
#include "common/text/number_format.h"

namespace segue {

namespace {

constexpr std::string_view kDeduplicationPlugin = "x-message-deduplication";
/// Arguments of its queues that are left out: how it keeps them is ours to know, and what a plugin
/// does there has another name here.
constexpr std::array kNotNeeded = {
    std::string_view("x-queue-type"),
    std::string_view("x-queue-mode"),
    std::string_view("x-queue-version"),
    std::string_view("x-queue-master-locator"),
    std::string_view("x-queue-leader-locator"),
    std::string_view("x-quorum-initial-group-size"),
    std::string_view("x-quorum-target-group-size"),
    std::string_view("x-dead-letter-strategy"),
    kDeduplicationPlugin,
    std::string_view("x-max-in-memory-length"),
    std::string_view("x-max-in-memory-bytes"),
    std::string_view("x-ha-policy"),
};

/// What its policies set that has the same meaning here.
constexpr std::array kPolicyKeys = {
    std::string_view("message-ttl"),        std::string_view("expires"),
    std::string_view("max-length"),         std::string_view("max-length-bytes"),
    std::string_view("overflow"),           std::string_view("dead-letter-exchange"),
    std::string_view("alternate-exchange"), std::string_view("dead-letter-routing-key"),
    std::string_view("delivery-limit"),     std::string_view("consumer-timeout"),
};

/// Types of exchanges that are here as well.
constexpr std::array kKnownTypes = {std::string_view("direct"), std::string_view("fanout"),
                                    std::string_view("topic"), std::string_view("headers"),
                                    std::string_view("x-consistent-hash")};

/// Arguments of exchanges that have the same meaning here.
constexpr std::array kExchangeArguments = {std::string_view("alternate-exchange"),
                                           std::string_view("hash-header"),
                                           std::string_view("hash-property")};

/// How it hashes passwords unless it was told otherwise.
constexpr std::string_view kHashing = "rabbit_password_hashing_sha256";
/// The user that it makes by itself, and the password.
constexpr std::string_view kGuest = "guest";

/// "x-delivery-limit": -1.
bool is_no_limit(const v1::FieldValue& value) {
  return value.kind_case() == v1::FieldValue::kIntValue && value.int_value() < 0;
}

template <typename List>
bool contains(const List& list, std::string_view name) {
  return std::find(list.begin(), list.end(), name) != list.end();
}

class RabbitReader {
 public:
  RabbitReader(const JsonValue& document, const ReadDefinitionsOptions& options,
               ReadDefinitions& to)
      : document_(document), options_(options), to_(to) {}

  Status read() {
    if (!options_.from_vhost) {
      SEGUE_RETURN_IF_ERROR(each("vhosts", &RabbitReader::vhost));
      SEGUE_RETURN_IF_ERROR(each("parameters", &RabbitReader::parameter));
    }
    SEGUE_RETURN_IF_ERROR(each("exchanges", &RabbitReader::exchange));
    SEGUE_RETURN_IF_ERROR(each("queues", &RabbitReader::queue));
    SEGUE_RETURN_IF_ERROR(each("bindings", &RabbitReader::binding));
    SEGUE_RETURN_IF_ERROR(each("policies", &RabbitReader::policy));
    if (!options_.from_vhost) {
      SEGUE_RETURN_IF_ERROR(each("users", &RabbitReader::user));
      SEGUE_RETURN_IF_ERROR(each("permissions", &RabbitReader::permission));
    }
    policies_that_join();
    other_sections();
    return other_vhosts();
  }

 private:
  using ReadItem = Status (RabbitReader::*)(const JsonValue& item, const std::string& place);

  Status each(const char* list, ReadItem read_item) {
    return each_item(document_, list, [&](const JsonValue& item, const std::string& place) {
      return (this->*read_item)(item, place);
    });
  }
  void note(bool left_out, std::string object, std::string text) {
    to_.notes.push_back({left_out, std::move(object), std::move(text)});
  }
  /// Where the item goes; nothing if it is not wanted: those of other virtual hosts are told of
  /// together.
  std::optional<std::string> destination(Members& members) {
    const std::string vhost = members.text("vhost", options_.from_vhost.value_or(options_.vhost));
    if (!options_.from_vhost) return vhost;
    ++objects_of_[vhost];
    if (vhost != *options_.from_vhost) return std::nullopt;
    return options_.vhost;
  }
  std::string object(const char* kind, const std::string& vhost, const std::string& name) const {
    return std::string(kind) + " '" + printable(name) + "'" + where(vhost);
  }
  std::string where(const std::string& vhost) const {
    return vhost == options_.vhost ? "" : " of virtual host '" + printable(vhost) + "'";
  }
  static bool is_own(const std::string& name) { return name.empty() || name.starts_with("amq."); }

  // Limits are a list when there are none.
  Status vhost(const JsonValue& item, const std::string& place) {
    Members members(item, place);
    const std::string name = members.text("name");
    SEGUE_RETURN_IF_ERROR(members.status());
    to_.definitions.vhosts[name].set_name(name);
    const JsonValue* limits = item.find("limits");
    if (limits == nullptr || limits->object() == nullptr) return {};
    return take_limits(name, *limits, place + ".limits");
  }
  Status parameter(const JsonValue& item, const std::string& place) {
    const JsonValue* component = item.find("component");
    const JsonValue* value = item.find("value");
    const bool limits = component != nullptr && component->text() != nullptr &&
                        *component->text() == "vhost-limits" && value != nullptr;
    if (!limits) {
      ++other_parameters_;
      return {};
    }
    Members members(item, place);
    const std::string vhost = members.text("vhost", options_.vhost);
    SEGUE_RETURN_IF_ERROR(members.status());
    return take_limits(vhost, *value, place + ".value");
  }
  Status take_limits(const std::string& vhost, const JsonValue& limits, const std::string& place) {
    Members members(limits, place);
    SEGUE_RETURN_IF_ERROR(members.status());
    v1::VhostDefinition& definition = to_.definitions.vhosts[vhost];
    definition.set_name(vhost);
    for (const auto& [name, value] : *limits.object()) {
      // Below 0: no limit.
      const bool limit = value.whole() != nullptr && *value.whole() >= 0;
      if (name == "max-queues") {
        if (limit) definition.set_max_queues(static_cast<std::uint64_t>(*value.whole()));
      } else if (name == "max-connections") {
        if (!limit) continue;
        definition.set_max_sessions(static_cast<std::uint64_t>(*value.whole()));
        note(false, "virtual host '" + printable(vhost) + "'",
             "its limit max-connections is one of sessions at each router here (max_sessions)");
      } else {
        note(false, "virtual host '" + printable(vhost) + "'",
             "its limit '" + printable(name) + "' has no meaning here, and is left out");
      }
    }
    return {};
  }

  Status exchange(const JsonValue& item, const std::string& place) {
    Members members(item, place);
    const std::string name = members.text("name");
    std::string type = members.text("type");
    v1::ExchangeDefinition exchange;
    exchange.set_durable(members.truth("durable", true));
    exchange.set_auto_delete(members.truth("auto_delete", false));
    exchange.set_internal(members.truth("internal", false));
    FieldMap arguments = members.fields("arguments");
    const std::optional<std::string> vhost = destination(members);
    if (!members.status() || !vhost || is_own(name)) return members.status();
    const std::string told = object("exchange", *vhost, name);
    const auto delayed = arguments.find("x-delayed-type");
    if (type == kDelayedExchangeType && delayed != arguments.end()) {
      type = delayed->second.string_value();
      if (contains(kKnownTypes, type)) {
        note(false, told,
             "is of type 'x-delayed-message' there, and of its x-delayed-type '" + type +
                 "' here: " + std::string(kDelaysElsewhere));
      }
      arguments.erase("x-delayed-type");
    }
    if (!contains(kKnownTypes, type)) {
      note(true, told, "there is no exchange type '" + printable(type) + "' here");
      left_out_exchanges_.emplace(*vhost, name);
      return {};
    }
    for (const std::string& argument : members.field_names("arguments")) {
      if (!arguments.contains(argument)) continue;  // the type that it became
      if (contains(kExchangeArguments, argument)) {
        (*exchange.mutable_arguments())[argument] = arguments.at(argument);
      } else {
        note(false, told,
             "its argument '" + printable(argument) + "' has no meaning here, and is left out");
      }
    }
    exchange.set_vhost(*vhost);
    exchange.set_name(name);
    exchange.set_type(std::move(type));
    to_.definitions.exchanges[{*vhost, name}] = std::move(exchange);
    return {};
  }

  Status queue(const JsonValue& item, const std::string& place) {
    Members members(item, place);
    const std::string name = members.text("name");
    v1::QueueDefinition queue;
    queue.set_durable(members.truth("durable", true));
    queue.set_auto_delete(members.truth("auto_delete", false));
    const FieldMap arguments = members.fields("arguments");
    const std::optional<std::string> vhost = destination(members);
    if (!members.status() || !vhost) return members.status();
    const std::string told = object("queue", *vhost, name);
    if (is_own(name)) {
      note(true, told, "names that begin with 'amq.' are the server's to give");
      left_out_queues_.emplace(*vhost, name);
      return {};
    }
    const auto type = arguments.find("x-queue-type");
    if (type != arguments.end() && type->second.string_value() == "stream") {
      note(true, told, "is a stream: there are only queues here");
      left_out_queues_.emplace(*vhost, name);
      return {};
    }
    for (const std::string& argument : members.field_names("arguments")) {
      std::string why(why_not_needed(argument));
      if (why.empty() && find_queue_argument(argument) == nullptr) why = "has no meaning here";
      if (why.empty() && argument == kDeliveryLimit.name && is_no_limit(arguments.at(argument))) {
        why = "means no limit, as its absence does here";
      }
      if (why.empty()) {
        (*queue.mutable_arguments())[argument] = arguments.at(argument);
      } else {
        note(false, told, "its argument '" + printable(argument) + "' is left out: it " + why);
      }
    }
    queue.set_vhost(*vhost);
    queue.set_name(name);
    to_.definitions.queues[{*vhost, name}] = std::move(queue);
    return {};
  }

  Status binding(const JsonValue& item, const std::string& place) {
    Members members(item, place);
    v1::BindingDefinition binding;
    binding.set_exchange(members.text("source"));
    const std::string to = members.text("destination");
    const bool to_queue = members.text("destination_type", "queue") == "queue";
    if (to_queue) {
      binding.set_queue(to);
    } else {
      binding.set_to_exchange(to);
    }
    binding.set_routing_key(members.text("routing_key", ""));
    *binding.mutable_arguments() = members.fields("arguments");
    const std::optional<std::string> vhost = destination(members);
    // Those of the default exchange are there by themselves.
    if (!members.status() || !vhost || binding.exchange().empty()) return members.status();
    binding.set_vhost(*vhost);
    const bool missing = left_out_exchanges_.contains({*vhost, binding.exchange()}) ||
                         (to_queue ? left_out_queues_ : left_out_exchanges_).contains({*vhost, to});
    if (missing) {
      note(true, binding_text(binding) + where(*vhost), "what it binds is left out");
    } else {
      to_.definitions.bindings.push_back(std::move(binding));
    }
    return {};
  }

  /// Keys that say how RabbitMQ keeps messages go; what else is not known is left out too.
  Status policy(const JsonValue& item, const std::string& place) {
    Members members(item, place);
    v1::PolicyDefinition policy;
    policy.set_name(members.text("name"));
    policy.set_pattern(members.text("pattern"));
    policy.set_apply_to(members.text("apply-to", "all"));
    policy.set_priority(members.number("priority"));
    const FieldMap definition = members.fields("definition");
    const std::optional<std::string> vhost = destination(members);
    if (!members.status() || !vhost) return members.status();
    const std::string told = object("policy", *vhost, policy.name());
    policy.set_vhost(*vhost);
    if (policy.apply_to() == "classic_queues" || policy.apply_to() == "quorum_queues") {
      note(false, told, "is for " + policy.apply_to() + " there, and for all queues here");
      policy.set_apply_to("queues");
    } else if (policy.apply_to() == "streams") {
      note(true, told, "is for streams: there are only queues here");
      return {};
    }
    v1::PolicyDefinition as_there = policy;
    as_there.mutable_definition()->insert(definition.begin(), definition.end());
    policies_there_.set(as_there);
    for (const std::string& key : members.field_names("definition")) {
      if (key == "delivery-limit" && is_no_limit(definition.at(key))) {
        note(false, told, "its key 'delivery-limit' means no limit, and is left out");
      } else if (contains(kPolicyKeys, key)) {
        (*policy.mutable_definition())[key] = definition.at(key);
      } else {
        note(false, told, "its key '" + printable(key) + "' has no meaning here, and is left out");
      }
    }
    if (policy.definition().empty()) {
      note(true, told, "nothing is left that it sets");
      return {};
    }
    to_.definitions.policies[{*vhost, policy.name()}] = std::move(policy);
    return {};
  }

  /// Its hashes are ours, if they are of the usual kind.
  Status user(const JsonValue& item, const std::string& place) {
    Members members(item, place);
    v1::UserDefinition user;
    user.set_name(members.text("name"));
    user.set_password_hash(members.text("password_hash", ""));
    const std::string hashing = members.text("hashing_algorithm", std::string(kHashing));
    if (!members.status()) return members.status();
    const std::string told = "user '" + printable(user.name()) + "'";
    std::string why;
    if (hashing != kHashing || !check_password_hash(user.password_hash())) {
      why = "its password cannot be taken over (" +
            (hashing == kHashing ? "there is none" : printable(hashing)) +
            "): make it anew (segue user create)";
    } else if (user.name() == kGuest && is_password(kGuest, user.password_hash())) {
      why = "everybody knows its password: make a user of your own (segue user create)";
    }
    if (!why.empty()) {
      note(true, told, std::move(why));
      return {};
    }
    for (const std::string& tag : tags_of(item)) {
      if (tag == "administrator") {
        user.set_administrator(true);
      } else {
        note(false, told, "its tag '" + printable(tag) + "' has no meaning here, and is left out");
      }
    }
    to_.definitions.users[user.name()] = std::move(user);
    return {};
  }
  /// A list, or a text with commas.
  static std::vector<std::string> tags_of(const JsonValue& user) {
    std::vector<std::string> tags;
    const JsonValue* const value = user.find("tags");
    if (value == nullptr) return tags;
    if (value->array() != nullptr) {
      for (const JsonValue& tag : *value->array()) {
        if (tag.text() != nullptr) tags.push_back(*tag.text());
      }
    } else if (value->text() != nullptr) {
      std::istringstream words(*value->text());
      for (std::string tag; std::getline(words, tag, ',');) {
        if (!tag.empty()) tags.push_back(tag);
      }
    }
    return tags;
  }
  Status permission(const JsonValue& item, const std::string& place) {
    Members members(item, place);
    v1::PermissionDefinition permission;
    permission.set_vhost(members.text("vhost", options_.vhost));
    permission.set_user(members.text("user"));
    permission.set_configure(members.text("configure", ""));
    permission.set_write(members.text("write", ""));
    permission.set_read(members.text("read", ""));
    // Of one that is left out nothing more is told.
    if (!members.status() || !to_.definitions.users.contains(permission.user())) {
      return members.status();
    }
    to_.definitions.permissions[{permission.vhost(), permission.user()}] = std::move(permission);
    return {};
  }

  /// Of the policies that match a name, RabbitMQ goes by one as a whole, and Segue by each key:
  /// tells which of them say something here that they do not say there.
  void policies_that_join() {
    struct Joins {
      std::string first;  // that it is in force for
      std::set<std::string> keys;
    };
    std::map<Definitions::Key, Joins> joining;
    const auto look_at = [&](Policies::Target target, const Definitions::Key& key,
                             const char* kind) {
      const Policies::Values values = policies_there_.values_of(target, key.first, key.second);
      const auto priority_of = [&](const Policies::Value& said) {
        return policies_there_.find(key.first, said.policy)->priority();
      };
      std::int32_t alone = std::numeric_limits<std::int32_t>::min();
      for (const auto& [name, said] : values) alone = std::max(alone, priority_of(said));
      for (const auto& [name, said] : values) {
        if (priority_of(said) == alone || !contains(kPolicyKeys, name)) continue;
        Joins& joins = joining[{key.first, std::string(said.policy)}];
        joins.keys.emplace(name);
        if (joins.first.empty()) joins.first = object(kind, key.first, key.second);
      }
    };
    for (const auto& [key, queue] : to_.definitions.queues) {
      look_at(Policies::Target::kQueue, key, "queue");
    }
    for (const auto& [key, exchange] : to_.definitions.exchanges) {
      look_at(Policies::Target::kExchange, key, "exchange");
    }
    for (const auto& [policy, joins] : joining) {
      std::string keys;
      for (const std::string& key : joins.keys) {
        keys += (keys.empty() ? "'" : ", '") + key + "'";
      }
      note(false, object("policy", policy.first, policy.second),
           "says " + keys + " of " + joins.first +
               " here, but not there, where a policy of higher priority alone counts: change its "
               "pattern if that is not wanted");
    }
  }

  void other_sections() {
    constexpr std::array kRead = {std::string_view("exchanges"), std::string_view("queues"),
                                  std::string_view("bindings"), std::string_view("vhosts"),
                                  std::string_view("policies")};
    for (const auto& [name, value] : *document_.object()) {
      if (contains(kRead, name) || value.array() == nullptr) continue;
      std::size_t number = value.array()->size();
      if (name == "permissions") continue;  // they go with their users
      if (name == "users") {
        if (options_.from_vhost && number > 0) {
          note(true, "users", "are of all virtual hosts: --all-vhosts takes them along");
        }
        continue;
      }
      if (name == "parameters" && !options_.from_vhost) number = other_parameters_;
      if (number == 0) continue;
      const std::string how_many = " (" + std::to_string(number) + " in the document)";
      note(true, printable(name),
           name == "topic_permissions"
               ? "whoever may write to an exchange may use any routing key here" + how_many
               : "Segue has no such thing" + how_many);
    }
  }

  Status other_vhosts() {
    if (!options_.from_vhost) return {};
    const std::string& wanted = *options_.from_vhost;
    std::string names;
    for (const auto& [vhost, objects] : objects_of_) {
      names += (names.empty() ? "'" : ", '") + printable(vhost) + "'";
      if (vhost == wanted) continue;
      note(true, "virtual host '" + printable(vhost) + "'",
           "has " + counted(objects, "object") +
               "; --from-vhost takes these in place of those of '" + printable(wanted) +
               "', --all-vhosts all");
    }
    if (objects_of_.empty() || objects_of_.contains(wanted)) return {};
    return wrong_definitions("there is nothing of the virtual host '" + printable(wanted) +
                             "' in the document, but of " + names);
  }

  const JsonValue& document_;
  const ReadDefinitionsOptions& options_;
  ReadDefinitions& to_;
  std::set<Definitions::Key> left_out_exchanges_;
  std::set<Definitions::Key> left_out_queues_;
  std::map<std::string, std::uint64_t> objects_of_;  // by virtual host
  std::size_t other_parameters_ = 0;
  Policies policies_there_;
};

}  // namespace

std::string_view why_not_needed(std::string_view queue_argument) {
  if (!contains(kNotNeeded, queue_argument)) return {};
  if (queue_argument == "x-dead-letter-strategy") {
    return "means nothing here, where dead letters are never lost";
  }
  if (queue_argument == kDeduplicationPlugin) {
    return "is a plugin's of RabbitMQ: the argument x-deduplication-window does that here";
  }
  return "is about how RabbitMQ keeps messages";
}

Status read_rabbitmq_definitions(const JsonValue& document, const ReadDefinitionsOptions& options,
                                 ReadDefinitions& to) {
  to.from_rabbitmq = true;
  return RabbitReader(document, options, to).read();
}

}  // namespace segue
