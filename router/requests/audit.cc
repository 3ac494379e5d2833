#include "router/requests/audit.h"

#include <fmt/format.h>

#include <algorithm>
#include <map>
#include <optional>
#include <sstream>
#include <vector>

#include "common/catalog/user_tags.h"
#include "common/names/reply_queue.h"
#include "common/rules/catalog_checks.h"
#include "common/text/enum_text.h"

namespace segue::router {

namespace {

template <typename Policy>
std::string audited_policy(const Policy& policy) {
  return policy.name() + (policy.is_operator() ? ", operator policy" : "");
}

std::string audited_user(const v1::UserChange& user) {
  std::string text = user.name();
  if (!user.password_hash().empty()) text += ", new password";
  if (user.remove_password()) text += ", no password";
  for (const v1::TopicPermission& topic : user.set_topic_permissions()) {
    text += fmt::format(", topics of '{}' in '{}', write: '{}', read: '{}'", topic.exchange(),
                        topic.vhost(), topic.write(), topic.read());
  }
  for (const v1::TopicPermission& topic : user.delete_topic_permissions()) {
    text += fmt::format(", all topics of '{}' in '{}'", topic.exchange(), topic.vhost());
  }
  if (user.has_administrator()) text += fmt::format(", administrator: {}", user.administrator());
  if (user.has_tags()) text += fmt::format(", tags: {}", fmt::join(user.tags().tags(), " "));
  if (user.has_max_connections())
    text += fmt::format(", max_connections: {}", user.max_connections());
  if (user.has_max_channels()) text += fmt::format(", max_channels: {}", user.max_channels());
  return text;
}

/// Describes the object that `request` changes, or returns nullopt if it is no audited change.
std::optional<std::string> audited_object(const v1::Request& request) {
  switch (request.operation_case()) {
    case v1::Request::kSetUser:
      return audited_user(request.set_user());
    case v1::Request::kDeleteUser:
      return request.delete_user().name();
    case v1::Request::kSetPermission: {
      const v1::PermissionDefinition& granted = request.set_permission();
      return fmt::format("{}, configure: '{}', write: '{}', read: '{}'", granted.user(),
                         granted.configure(), granted.write(), granted.read());
    }
    case v1::Request::kDeletePermission:
      return request.delete_permission().user();
    case v1::Request::kSetPolicy:
      return audited_policy(request.set_policy());
    case v1::Request::kDeletePolicy:
      return audited_policy(request.delete_policy());
    case v1::Request::kVhostDeclare:
      return request.vhost_declare().vhost().name();
    case v1::Request::kVhostDelete:
      return request.vhost_delete().name();
    case v1::Request::kExchangeDelete:
      return request.exchange_delete().name();
    case v1::Request::kQueueDelete:
      return request.queue_delete().name();
    case v1::Request::kCloseSession:
      return std::to_string(request.close_session().session());
    case v1::Request::kQueuePurge:
      return request.queue_purge().name();
    case v1::Request::kChangePosition: {
      const v1::ChangePosition& change = request.change_position();
      return fmt::format(
          "{}, reader {}, {}", change.queue(), change.reader(),
          change.has_offset() ? fmt::format("offset {}", change.offset()) : "deleted");
    }
    case v1::Request::kQueueDeclare:
      if (request.queue_declare().has_paused()) {
        return request.queue_declare().name() +
               (request.queue_declare().paused() ? " paused" : " resumed");
      }
      if (!request.queue_declare().update()) return std::nullopt;
      return request.queue_declare().name();
    case v1::Request::kNodeBackup: {
      const v1::NodeBackup& backup = request.node_backup();
      if (backup.action() == v1::NodeBackup::ACTION_STATUS) return std::nullopt;
      return fmt::format("{} {} {}", v1::NodeBackup::Action_Name(backup.action()), backup.node(),
                         backup.target());
    }
    case v1::Request::kChangeCluster:
      if (request.change_cluster().dry_run()) return std::nullopt;
      return request.change_cluster().ShortDebugString();
    case v1::Request::kOverridePlacement: {
      const v1::OverridePlacement& change = request.override_placement();
      std::string text = change.node();
      if (change.has_force_leader())
        text += fmt::format(", force leader of shard {}", change.force_leader());
      if (change.restore_size() > 0)
        text += fmt::format(", restore {} records", change.restore_size());
      if (change.discard_size() > 0)
        text += fmt::format(", discard {} copies", change.discard_size());
      return text;
    }
    case v1::Request::kCollectGarbage:
      if (request.collect_garbage().action() == v1::CollectGarbage::ACTION_STATUS)
        return std::nullopt;
      return v1::CollectGarbage::Action_Name(request.collect_garbage().action());
    default:
      return std::nullopt;
  }
}

/// Lists the fields that are set in `message` as words, such as "cancel drain n2".
std::string as_words(const google::protobuf::Message& message) {
  std::istringstream input(message.ShortDebugString());
  std::vector<std::string> words;
  for (std::string word; input >> word; words.push_back(word)) {
    if (word.ends_with(':')) {
      word.pop_back();
      std::ranges::replace(word, '_', ' ');
    }
    std::erase(word, '"');
  }
  return fmt::format("{}", fmt::join(words, " "));
}

/// Describes an audited change for the event log. `object` is the result of audited_object().
std::string change_summary(const v1::Request& request, const std::string& action,
                           const std::string& object) {
  static const std::map<std::string_view, const char*> kVerbs = {
      {"set_user", "set user"},
      {"delete_user", "deleted user"},
      {"set_permission", "set the permissions of"},
      {"delete_permission", "deleted the permissions of"},
      {"set_policy", "set policy"},
      {"delete_policy", "deleted policy"},
      {"vhost_declare", "declared virtual host"},
      {"vhost_delete", "deleted virtual host"},
      {"exchange_delete", "deleted exchange"},
      {"queue_delete", "deleted queue"},
      {"queue_purge", "purged queue"},
      {"change_position", "changed a position in stream"},
      {"queue_declare", "changed queue"},
      {"close_session", "closed connection"},
      {"override_placement", "overrode the placement on"}};
  if (const v1::QueueDeclare& declare = request.queue_declare(); declare.has_paused())
    return (declare.paused() ? "paused queue " : "resumed queue ") + declare.name();
  if (request.has_change_cluster())
    return "changed the cluster: " + as_words(request.change_cluster());
  if (request.has_collect_garbage()) {
    return "controlled garbage collection: " +
           enum_text(v1::CollectGarbage::Action_Name(request.collect_garbage().action()));
  }
  if (const v1::NodeBackup& backup = request.node_backup(); request.has_node_backup()) {
    return fmt::format("controlled a backup: {} {}{}{}",
                       enum_text(v1::NodeBackup::Action_Name(backup.action())), backup.node(),
                       backup.target().empty() ? "" : " ", backup.target());
  }
  return fmt::format("{} {}", kVerbs.contains(action) ? kVerbs.at(action) : action, object);
}

/// Returns the name of the queue, exchange or other object that an operation refers to, or "".
std::string named_object(const google::protobuf::Message& operation) {
  for (const char* name : {"name", "queue", "exchange"}) {
    const auto* field = operation.GetDescriptor()->FindFieldByName(name);
    if (field == nullptr || field->is_repeated() || field->type() != field->TYPE_STRING) continue;
    std::string value = operation.GetReflection()->GetString(operation, field);
    if (!value.empty()) return value;
  }
  return "";
}

/// Returns true for a temporary queue with a generated name, even if it is already deleted.
/// Applications delete such queues all the time, and their names can be secret.
bool is_temporary_queue(const CatalogState& catalog, const std::string& vhost,
                        const std::string& name) {
  if (!name.starts_with(kGeneratedNamePrefix)) return false;  // which clients cannot choose
  const v1::QueueDefinition* const queue = catalog.find_queue(vhost, name);
  return queue == nullptr || queue->exclusive() || queue->auto_delete() || !queue->durable();
}

}  // namespace

std::shared_ptr<const AuditRecord> AuditRecord::of(const Session& session,
                                                   const v1::Request& request,
                                                   const CatalogState& catalog) {
  const auto* operation = v1::Request::descriptor()->FindFieldByNumber(request.operation_case());
  if (operation == nullptr) return nullptr;
  const std::optional<std::string> changed = audited_object(request);
  const std::string name = named_object(request.GetReflection()->GetMessage(request, operation));
  // MQTT clients delete their queues whenever a session ends, which would displace other events.
  const bool is_logged = changed && session.principal().client_id.empty() &&
                         !(operation->name().starts_with("queue_") &&
                           is_temporary_queue(catalog, session.identity().vhost, name));
  // A permission may name a virtual host other than the session's.
  const std::string& named = request.has_set_permission() ? request.set_permission().vhost()
                                                          : request.delete_permission().vhost();
  return std::make_shared<AuditRecord>(AuditRecord{
      session.principal(), session.identity().address,
      named.empty() ? session.identity().vhost : std::string(audited_text(named)),
      operation->name(), std::string(audited_text(changed.value_or(name))), changed.has_value(),
      is_logged,
      is_logged ? std::string(audited_text(change_summary(request, operation->name(), *changed)))
                : "",
      Rights(catalog.users(), session.principal()).has_role(kAdministratorTag),
      std::string(audited_text(name))});
}

void AuditRecord::write(AuditLog& log, const Session* session, const v1::Error& error) const {
  const Code result = error.code() == 0 ? Code::kOk : code_from_number(error.code());
  if (is_refusal(result) && session != nullptr)
    return log.on_refused(*session, action, object, Status(result, error.text()));
  if (!is_change) return;
  const Logger::Fields fields = {{"user", user.name}, {"address", address}, {"vhost", vhost},
                                 {"action", action},  {"object", object},   {"result", result}};
  if (by_administrator) return log.write_unlimited("audit_change", fields, user.subject());
  log.write("audit_change", user, fields);
}

v1::ClusterEvent AuditRecord::event() const {
  v1::ClusterEvent event;
  event.set_kind(v1::ClusterEvent::KIND_CHANGE);
  event.set_text(summary);
  if (action.ends_with("_permission"))
    event.set_text(fmt::format("{}, in virtual host {}", event.text(), vhost));
  event.set_user(user.name);
  event.set_token_subject(user.subject());
  event.set_by_administrator(by_administrator);
  const bool is_about_queue = action.starts_with("queue_") || action == "change_position";
  if (is_about_queue && name.size() <= kMaxNameBytes) event.set_queue(name);
  if (is_about_queue || action.starts_with("exchange_") || action.ends_with("_policy"))
    event.set_vhost(vhost);
  return event;
}

bool is_audited_change(const v1::Request& request) {
  return audited_object(request).has_value();
}

void audit_read(AuditLog& log, Session& session, const v1::Request& request) {
  switch (request.operation_case()) {
    case v1::Request::kConsume:
      if (is_reply_queue(request.consume().queue())) return;
      return log.on_read(session, "consume", request.consume().queue());
    case v1::Request::kGet:
      return log.on_read(session, "get", request.get().queue());
    case v1::Request::kBrowse:
      // The router browses the internal queues for an MQTT session, which can browse nothing else.
      if (!session.principal().client_id.empty()) return;
      return log.on_read(session, "browse", request.browse().queue());
    case v1::Request::kRemoveMessage:
      return log.on_read(session, "remove_message", request.remove_message().queue());
    case v1::Request::kTrace:
      return log.on_read(session, "trace", request.trace().ShortDebugString());
    case v1::Request::kListUsers:
      return log.on_read(session, "list_users", request.list_users().name());
    case v1::Request::kListBindings: {
      // A client assembles an export from listings. This one is part of every export.
      const v1::ListBindings& list = request.list_bindings();
      if (list.exchange().empty() && list.queue().empty() && list.to_exchange().empty())
        log.on_read(session, "list_bindings", "");
      return;
    }
    default:
      return;
  }
}

}  // namespace segue::router
