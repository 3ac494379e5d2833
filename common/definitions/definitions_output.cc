// Writes definitions as JSON or YAML.
#include <fmt/core.h>
#include <nlohmann/json.hpp>
#include <tuple>

#include "common/catalog/limits.h"
#include "common/catalog/user_tags.h"
#include "common/config/yaml_text.h"
#include "common/definitions/definitions.h"
#include "common/json/reader/field_json.h"
#include "common/json/writer/json_output.h"
#include "common/rules/catalog_checks.h"

namespace segue {

namespace {

/// Formats a JSON list with one object per line.
class Lines {
 public:
  explicit Lines(bool with_vhosts) : with_vhosts_(with_vhosts) {}

  /// Starts the output line for an object.
  JsonWriter& begin() { return json_.begin_object(); }
  void vhost(const std::string& vhost) {
    if (with_vhosts_) json_.field("vhost", vhost);
  }
  void arguments(const char* name, const FieldMap& fields) {
    json_.key(name);
    write_fields(json_, fields);
  }
  template <typename Limits, typename Definition>
  void limits(const Limits& all, const Definition& definition) {
    for (const auto& limit : all) {
      if (const auto value = limit.of(definition)) json_.field(limit.name, *value);
    }
  }
  void end() { lines_.push_back(json_.end_object().take()); }
  std::string section(const char* name) {
    std::string out = fmt::format(",\n\"{}\": [", name);
    for (std::size_t i = 0; i < lines_.size(); ++i) out += (i == 0 ? "\n  " : ",\n  ") + lines_[i];
    out += lines_.empty() ? "]" : "\n]";
    lines_.clear();
    return out;
  }

 private:
  bool with_vhosts_;
  JsonWriter json_;
  std::vector<std::string> lines_;
};

void write_vhosts(const Definitions& definitions, Lines& lines) {
  for (const auto& [name, vhost] : definitions.vhosts) {
    JsonWriter& json = lines.begin().field("name", name);
    lines.limits(kVhostLimits, vhost);
    if (default_queue_type(vhost) == kQuorumType) json.field(kDefaultQueueType, kQuorumType);
    lines.end();
  }
}

void write_exchanges(const Definitions& definitions, Lines& lines) {
  for (const auto& [key, exchange] : definitions.exchanges) {
    JsonWriter& json = lines.begin().field("name", exchange.name());
    lines.vhost(exchange.vhost());
    json.field("type", exchange.type()).field("durable", exchange.durable());
    json.field("auto_delete", exchange.auto_delete()).field("internal", exchange.internal());
    lines.arguments("arguments", effective_arguments(exchange));
    lines.end();
  }
}

void write_queues(const Definitions& definitions, Lines& lines) {
  for (const auto& [key, queue] : definitions.queues) {
    JsonWriter& json = lines.begin().field("name", queue.name());
    lines.vhost(queue.vhost());
    json.field("durable", queue.durable()).field("auto_delete", queue.auto_delete());
    lines.arguments("arguments", effective_arguments(queue));
    lines.end();
  }
}

void write_bindings(const Definitions& definitions, Lines& lines) {
  using Order =
      std::tuple<std::string, std::string, std::string, std::string, std::string, std::string>;
  std::map<Order, const v1::BindingDefinition*> sorted;
  for (const v1::BindingDefinition& binding : definitions.bindings) {
    sorted.emplace(Order(binding.vhost(), binding.exchange(), binding.to_exchange(),
                         binding.queue(), binding.routing_key(), json_of(binding.arguments())),
                   &binding);
  }
  for (const auto& [order, binding] : sorted) {
    JsonWriter& json = lines.begin().field("exchange", binding->exchange());
    lines.vhost(binding->vhost());
    if (binding->to_exchange().empty()) {
      json.field("queue", binding->queue());
    } else {
      json.field("to_exchange", binding->to_exchange());
    }
    json.field("routing_key", binding->routing_key());
    lines.arguments("arguments", binding->arguments());
    lines.end();
  }
}

void write_policies(const std::map<Definitions::Key, v1::PolicyDefinition>& policies,
                    Lines& lines) {
  for (const auto& [key, policy] : policies) {
    JsonWriter& json = lines.begin().field("name", policy.name());
    lines.vhost(policy.vhost());
    json.field("pattern", policy.pattern()).field("apply_to", policy.apply_to());
    json.field("priority", policy.priority()).field("inherit", !policy.no_inherit());
    lines.arguments("definition", policy.definition());
    lines.end();
  }
}

void write_users(const Definitions& definitions, Lines& lines) {
  for (const auto& [name, user] : definitions.users) {
    JsonWriter& json = lines.begin().field("name", name);
    json.field("password_hash", user.password_hash()).field("administrator", user.administrator());
    // Omit `tags` if it only repeats `administrator`.
    if (const auto tags = user_tags(user); tags.size() > (user.administrator() ? 1U : 0U)) {
      json.array_field("tags", tags);
    }
    lines.limits(kUserLimits, user);
    if (!user.topic_permissions().empty()) {
      json.key("topic_permissions").begin_array();
      for (const auto& topic : user.topic_permissions())
        write_topic_permission(json.begin_object(), topic).end_object();
      json.end_array();
    }
    lines.end();
  }
}

void write_permissions(const Definitions& definitions, Lines& lines) {
  for (const auto& [key, permission] : definitions.permissions) {
    JsonWriter& json = lines.begin().field("user", permission.user());
    lines.vhost(permission.vhost());
    json.field("configure", permission.configure()).field("write", permission.write());
    json.field("read", permission.read());
    lines.end();
  }
}

}  // namespace

JsonWriter& write_topic_permission(JsonWriter& json, const v1::TopicPermission& topic) {
  json.field("vhost", topic.vhost()).field("exchange", topic.exchange());
  return json.field("write", topic.write()).field("read", topic.read());
}

std::string definitions_yaml(const Definitions& definitions) {
  const auto document = parse_json(definitions_json(definitions));
  // If the nesting exceeds the parser's limit, fall back to JSON, which is also valid YAML.
  return document ? yaml_text(*document) : definitions_json(definitions);
}

std::string definitions_json(const Definitions& definitions) {
  const bool with_vhosts = !definitions.vhosts.empty();
  Lines lines(with_vhosts);
  std::string out = "{\n\"segue_definitions\": 2";
  if (with_vhosts) {
    write_vhosts(definitions, lines);
    out += lines.section("vhosts");
  }
  write_exchanges(definitions, lines);
  out += lines.section("exchanges");
  write_queues(definitions, lines);
  out += lines.section("queues");
  write_bindings(definitions, lines);
  out += lines.section("bindings");
  write_policies(definitions.policies, lines);
  out += lines.section("policies");
  if (!definitions.operator_policies.empty()) {
    write_policies(definitions.operator_policies, lines);
    out += lines.section("operator_policies");
  }
  if (!definitions.users.empty()) {
    write_users(definitions, lines);
    out += lines.section("users");
    write_permissions(definitions, lines);
    out += lines.section("permissions");
  }
  return out + "\n}\n";
}

}  // namespace segue
