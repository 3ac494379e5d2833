// Reads Segue's definitions format. See definitions_rabbitmq.cc for RabbitMQ's.
#include "common/catalog/limits.h"
#include "common/catalog/user_tags.h"
#include "common/config/yaml_text.h"
#include "common/definitions/definitions.h"
#include "common/definitions/definitions_rabbitmq.h"
#include "common/definitions/mqtt_sessions.h"
#include "common/json/reader/json_members.h"
#include "common/process/regular_file.h"
#include "common/rules/queue_arguments.h"

#include <nlohmann/json.hpp>

#include <fmt/core.h>

#include <algorithm>
#include <array>

namespace segue {

namespace {

/// Converts a document in Segue's format to Definitions.
class NativeReader {
 public:
  NativeReader(const JsonValue& document, const std::string& vhost, Definitions& to)
      : document_(document), vhost_(vhost), to_(to) {}

  Status read() {
    const JsonValue* format = find_member(document_, "segue_definitions");
    if (as_integer(*format) == nullptr || *as_integer(*format) < 1 || *as_integer(*format) > 2) {
      return invalid_definitions(
          "segue_definitions is not 1 or 2: the document requires a newer version of Segue");
    }
    Members top(document_, "the document");
    top.only({"segue_definitions", "vhosts", "exchanges", "queues", "bindings", "policies",
              "operator_policies", "users", "permissions"});
    SEGUE_RETURN_IF_ERROR(top.status());
    SEGUE_RETURN_IF_ERROR(each("vhosts", &NativeReader::vhost));
    SEGUE_RETURN_IF_ERROR(each("exchanges", &NativeReader::exchange));
    SEGUE_RETURN_IF_ERROR(each("queues", &NativeReader::queue));
    SEGUE_RETURN_IF_ERROR(each("policies", &NativeReader::policy<false>));
    if (*as_integer(*format) == 1 && !to_.policies.empty()) {
      return invalid_definitions(
          R"(policies require "segue_definitions": 2. Change the version, and add "inherit": true )"
          "to each policy that should keep merging with lower ones");
    }
    SEGUE_RETURN_IF_ERROR(each("operator_policies", &NativeReader::policy<true>));
    SEGUE_RETURN_IF_ERROR(each("bindings", &NativeReader::binding));
    SEGUE_RETURN_IF_ERROR(each("users", &NativeReader::user));
    return each("permissions", &NativeReader::permission);
  }

 private:
  using ReadItem = Status (NativeReader::*)(Members& members, const std::string& path);

  Status each(const char* list, ReadItem read_item) {
    return each_item(document_, list, [&](const JsonValue& item, const std::string& path) {
      Members members(item, path);
      return (this->*read_item)(members, path);
    });
  }
  static Status twice(const std::string& path, const char* kind, const std::string& name) {
    return invalid_definitions(
        fmt::format("{}: {} '{}' is in the document twice", path, kind, printable(name)));
  }

  Status vhost(Members& members, const std::string& path) {
    members.only({"name", "max_queues", "max_sessions", "max_bytes", "max_exchanges",
                  "max_bindings", kDefaultQueueType});
    v1::VhostDefinition vhost;
    vhost.set_name(members.text("name"));
    for (const auto& limit : kVhostLimits) limit.set(vhost, members.limit(limit.name));
    if (members.has(kDefaultQueueType))
      set_default_queue_type(vhost, members.text(kDefaultQueueType));
    SEGUE_RETURN_IF_ERROR(members.status());
    if (to_.vhosts.emplace(vhost.name(), vhost).second) return {};
    return twice(path, "virtual host", vhost.name());
  }
  Status exchange(Members& members, const std::string& path) {
    members.only({"name", "vhost", "type", "durable", "auto_delete", "internal", "arguments"});
    v1::ExchangeDefinition exchange;
    exchange.set_vhost(members.text("vhost", vhost_));
    exchange.set_type(members.text("type"));
    exchange.set_durable(members.boolean("durable", true));
    exchange.set_auto_delete(members.boolean("auto_delete", false));
    exchange.set_internal(members.boolean("internal", false));
    *exchange.mutable_arguments() = members.fields("arguments");
    exchange.set_name(members.text("name"));
    SEGUE_RETURN_IF_ERROR(members.status());
    const Definitions::Key key(exchange.vhost(), exchange.name());
    if (to_.exchanges.emplace(key, exchange).second) return {};
    return twice(path, "exchange", exchange.name());
  }
  Status queue(Members& members, const std::string& path) {
    members.only({"name", "vhost", "durable", "auto_delete", "arguments"});
    v1::QueueDefinition queue;
    queue.set_vhost(members.text("vhost", vhost_));
    queue.set_durable(members.boolean("durable", true));
    queue.set_auto_delete(members.boolean("auto_delete", false));
    *queue.mutable_arguments() = members.fields("arguments");
    queue.set_name(members.text("name"));
    SEGUE_RETURN_IF_ERROR(members.status());
    if (queue.name().empty()) {
      return invalid_definitions(
          path + ".name is empty: every import would create another server-named queue");
    }
    if (to_.queues.emplace(Definitions::Key(queue.vhost(), queue.name()), queue).second) return {};
    return twice(path, "queue", queue.name());
  }
  template <bool kOperator>
  Status policy(Members& members, const std::string& path) {
    members.only({"name", "vhost", "pattern", "apply_to", "priority", "inherit", "definition"});
    v1::PolicyDefinition policy;
    policy.set_vhost(members.text("vhost", vhost_));
    policy.set_name(members.text("name"));
    policy.set_pattern(members.text("pattern"));
    policy.set_apply_to(members.text("apply_to", "all"));
    policy.set_priority(members.number("priority"));
    policy.set_no_inherit(!members.boolean("inherit", false));
    policy.set_is_operator(kOperator);
    *policy.mutable_definition() = members.fields("definition");
    SEGUE_RETURN_IF_ERROR(members.status());
    const Definitions::Key key(policy.vhost(), policy.name());
    if ((kOperator ? to_.operator_policies : to_.policies).emplace(key, policy).second) return {};
    return twice(path, policy_kind(kOperator), policy.name());
  }
  Status binding(Members& members, const std::string& path) {
    members.only({"exchange", "vhost", "queue", "to_exchange", "routing_key", "arguments"});
    v1::BindingDefinition binding;
    binding.set_vhost(members.text("vhost", vhost_));
    binding.set_exchange(members.text("exchange"));
    binding.set_queue(members.text("queue", ""));
    binding.set_to_exchange(members.text("to_exchange", ""));
    binding.set_routing_key(members.text("routing_key", ""));
    *binding.mutable_arguments() = members.fields("arguments");
    SEGUE_RETURN_IF_ERROR(members.status());
    if (binding.queue().empty() == binding.to_exchange().empty()) {
      return invalid_definitions(path + " must have either a queue or a to_exchange");
    }
    to_.bindings.push_back(std::move(binding));
    return {};
  }
  Status user(Members& members, const std::string& path) {
    members.only({"name", "password_hash", "administrator", "tags", "max_connections",
                  "max_channels", "topic_permissions"});
    v1::UserDefinition user;
    user.set_name(members.text("name"));
    user.set_password_hash(members.text("password_hash"));
    user.set_administrator(members.boolean("administrator", false));
    for (const std::string& tag : members.texts("tags")) user.add_tags(tag);
    for (const auto& limit : kUserLimits) limit.set(user, members.limit(limit.name));
    SEGUE_RETURN_IF_ERROR(members.status());
    const auto add_topic = [&](const JsonValue& item, const std::string& item_path) {
      Members topic(item, path + "." + item_path);
      topic.only({"vhost", "exchange", "write", "read"});
      *user.add_topic_permissions() = topic.topic_permission(vhost_);
      return topic.status();
    };
    SEGUE_RETURN_IF_ERROR(each_item(members.object(), "topic_permissions", add_topic));
    if (!user.administrator() && std::ranges::count(user.tags(), kAdministratorTag) > 0) {
      return invalid_definitions(
          path +
          ".tags has 'administrator', which grants no rights; remove the tag, or set "
          "administrator to true");
    }
    if (to_.users.emplace(user.name(), user).second) return {};
    return twice(path, "user", user.name());
  }
  Status permission(Members& members, const std::string& path) {
    members.only({"user", "vhost", "configure", "write", "read"});
    v1::PermissionDefinition permission;
    permission.set_vhost(members.text("vhost", vhost_));
    permission.set_user(members.text("user"));
    permission.set_configure(members.text("configure", ""));
    permission.set_write(members.text("write", ""));
    permission.set_read(members.text("read", ""));
    SEGUE_RETURN_IF_ERROR(members.status());
    const Definitions::Key key(permission.vhost(), permission.user());
    if (to_.permissions.emplace(key, permission).second) return {};
    return twice(path, "the permission of user", permission.user());
  }

  const JsonValue& document_;
  const std::string& vhost_;
  Definitions& to_;
};

Result<ReadDefinitions> read_document(const JsonValue& document,
                                      const ReadDefinitionsOptions& options) {
  if (!document.is_object()) {
    return invalid_definitions(
        fmt::format("the document is {}; definitions are an object", describe_type(document)));
  }
  ReadDefinitions read;
  if (find_member(document, "segue_definitions") != nullptr) {
    SEGUE_RETURN_IF_ERROR(NativeReader(document, options.vhost, read.definitions).read());
    return read;
  }
  // Handwritten RabbitMQ files often have no version.
  constexpr std::array kRabbitMembers = {
      "rabbit_version", "rabbitmq_version", "vhosts", "exchanges",   "queues",
      "bindings",       "policies",         "users",  "permissions", "parameters"};
  if (std::ranges::none_of(kRabbitMembers, [&](const char* name) {
        return find_member(document, name) != nullptr;
      })) {
    return invalid_definitions(
        "not a definitions document: it has neither a member \"segue_definitions\" (written by "
        "`segue definitions export`) nor one of RabbitMQ's lists, such as \"queues\"");
  }
  SEGUE_RETURN_IF_ERROR(read_rabbitmq_definitions(document, options, read));
  merge_mqtt_sessions(read.definitions);
  return read;
}

}  // namespace

Result<ReadDefinitions> read_definitions(std::string_view text,
                                         const ReadDefinitionsOptions& options) {
  const auto wrong = [&](const Status& status) {
    return invalid_definitions((options.name.empty() ? "" : options.name + ": ") +
                               status.message());
  };
  if (text.starts_with("\xEF\xBB\xBF")) text.remove_prefix(3);  // a UTF-8 byte order mark
  const std::size_t begin = text.find_first_not_of(" \t\r\n");
  const bool yaml = begin != std::string_view::npos && text[begin] != '{' && text[begin] != '[';
  const Result<JsonValue> document = yaml ? parse_yaml(text, options.name) : parse_json(text);
  // YAML errors already include the file name.
  if (!document) return yaml ? document.status() : wrong(document.status());
  Result<ReadDefinitions> read = read_document(*document, options);
  if (!read) return wrong(read.status());
  return read;
}

Result<ReadDefinitions> load_definitions(const std::string& path) {
  const Result<std::string> text = read_regular_file(path, kMaxDefinitionsBytes);
  if (text) return read_definitions(*text, {.name = path});
  return Status(text.status().code(),
                fmt::format("cannot read the definitions '{}': {}", path, text.status().message()));
}

}  // namespace segue
