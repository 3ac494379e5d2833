#include "common/definitions/import_notes.h"

#include <fmt/format.h>

#include <algorithm>
#include <nlohmann/json.hpp>

#include "common/catalog/pattern.h"
#include "common/json/reader/json_members.h"
#include "common/monitoring/cluster_health.h"
#include "common/routing/exchange_router.h"
#include "common/rules/queue_arguments.h"
#include "common/text/shell_words.h"

namespace segue {

namespace {

constexpr const char* kSingleCopy =
    "will have a single copy, because this cluster has no replication; set replication.factor to "
    "survive the loss of a node";

/// Returns a shovel's first URL without its password and its parameters. A URL without a host means
/// the broker itself, and becomes a placeholder.
std::string shovel_url(const JsonValue& shovel, const char* member) {
  const JsonValue* value = find_member(shovel, member);
  if (value != nullptr && value->is_array() && !value->empty()) value = &value->front();
  const std::string url = value != nullptr && value->is_string() ? *as_string(*value) : "";
  const std::size_t scheme_end = url.find("://");
  std::string rest = scheme_end == std::string::npos ? "" : url.substr(scheme_end + 3);
  rest = rest.substr(0, rest.find('?'));
  std::string user;
  if (const std::size_t at = rest.rfind('@'); at != std::string::npos) {
    user = rest.substr(0, std::min(at, rest.find(':'))) + "@";
    rest.erase(0, at + 1);
  }
  if (!rest.empty() && rest[0] != '/') return url.substr(0, scheme_end + 3) + user + rest;
  return "amqp://USER@SEGUE_HOST" + (rest.empty() ? "/%2F" : rest);
}

bool allows_everything(const v1::PermissionDefinition& permission) {
  return Pattern::matches_everything(permission.configure()) &&
         Pattern::matches_everything(permission.write()) &&
         Pattern::matches_everything(permission.read());
}

/// Returns how the object that `operation` creates behaves differently, or "" if it does not.
std::string behavior_of(const v1::CatalogOperation& operation, const Definitions& definitions,
                        bool replicated) {
  if (operation.has_declare_queue()) {
    const v1::QueueDefinition& queue = operation.declare_queue().queue();
    if (is_stream(queue)) {
      return std::string(
                 "is a stream, which clients can read over AMQP but not the stream protocol") +
             (replicated ? "" : std::string("; it ") + kSingleCopy);
    }
    const auto vhost = definitions.vhosts.find(queue.vhost());
    const bool quorum = is_quorum(queue) || (vhost != definitions.vhosts.end() &&
                                             defaults_to_quorum(queue, vhost->second));
    return quorum && !replicated ? std::string("is a quorum queue, and ") + kSingleCopy : "";
  }
  if (operation.set_policy().definition().contains("ha-mode") && !replicated) {
    return std::string("mirrors its queues, but each ") + kSingleCopy;
  }
  const v1::ExchangeDefinition& exchange = operation.declare_exchange().exchange();
  if (routing_type(exchange.type(), exchange.arguments()).ends_with("-hash")) {
    return "will choose other queues for its keys; drain them before you switch if the order per "
           "key matters";
  }
  if (exchange.type() == kDelayedExchangeType) {
    return "keeps its delayed messages in RabbitMQ until they are due; keep `segue migrate "
           "--follow` running until then";
  }
  const auto user = definitions.users.find(operation.set_permission().user());
  const bool is_restricted_administrator =
      (operation.set_user().administrator() &&
       !operation.set_user().set_topic_permissions().empty()) ||
      (user != definitions.users.end() && user->second.administrator() &&
       !allows_everything(operation.set_permission()));
  return is_restricted_administrator ? "will not be restricted, because administrators have every "
                                       "right; use the tag 'policymaker' or 'monitoring' instead"
                                     : "";
}

}  // namespace

void add_behavior_notes(ReadDefinitions& document, const v1::ClusterStatusOk& cluster,
                        const std::string& home) {
  if (!document.from_rabbitmq) return;
  const bool replicated = std::ranges::any_of(cluster.shards(), [](const auto& shard) {
    return has_replicas(shard) && newest_replica_set(shard).factor() != 1;
  });
  for (const DefinedObject& object : objects_of(document.definitions, home)) {
    std::string text = behavior_of(object.operation, document.definitions, replicated);
    if (!text.empty()) document.notes.push_back({false, object.text, std::move(text)});
  }
}

std::string shovel_advice(const JsonValue& value) {
  Members shovel(value, "");
  if (shovel.text("src-protocol", "") == "amqp10" || shovel.text("dest-protocol", "") == "amqp10") {
    return "uses AMQP 1.0, which `segue shovel` does not speak; keep it on RabbitMQ";
  }
  const std::string queue = shovel.text("src-queue", "");
  std::string command =
      fmt::format("segue shovel --from {} {} --to {}", shell_word(shovel_url(value, "src-uri")),
                  shell_option("--queue", queue.empty() ? "QUEUE" : queue),
                  shell_word(shovel_url(value, "dest-uri")));
  for (const auto& [member, option] :
       {std::pair("dest-queue", "--to-queue"), std::pair("dest-exchange", "--to-exchange"),
        std::pair("dest-exchange-key", "--routing-key")}) {
    if (shovel.has(member)) command += " " + shell_option(option, shovel.text(member, ""));
  }
  if (!shovel.has("dest-queue") && !shovel.has("dest-exchange")) command += " --original-exchange";
  if (!queue.empty()) return "runs outside the broker in Segue: " + command;
  return fmt::format(
      "runs outside the broker in Segue: bind a QUEUE to the exchange {} with the key {}, and run: "
      "{}",
      in_quotes(shovel.text("src-exchange", "")), in_quotes(shovel.text("src-exchange-key", "")),
      command);
}

void write_notes(JsonWriter& json, const ReadDefinitions& document) {
  json.key("notes").begin_array();
  for (const DefinitionNote& note : document.notes) {
    json.begin_object().field("object", note.object).field("text", note.text);
    json.field("left_out", note.left_out).field("kind", note.kind()).end_object();
  }
  json.end_array();
}

}  // namespace segue
