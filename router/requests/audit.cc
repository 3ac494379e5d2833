#include "router/requests/audit.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <optional>
#include <sstream>
#include <vector>

#include "common/catalog/user_tags.h"
#include "common/rules/catalog_checks.h"
#include "common/text/enum_text.h"
#include "common/text/number_format.h"

namespace segue::router {

namespace {

template <typename Policy>
std::string audited_policy(const Policy& policy) {
  return policy.name() + (policy.is_operator() ? ", operator policy" : "");
}

std::string audited_user(const v1::UserChange& user, const CatalogState& catalog) {
  std::string text = user.name();
  const v1::UserDefinition* const current = catalog.users().find(user.name());
  if (!user.password_hash().empty() &&
      (current == nullptr || current->password_hash() != user.password_hash()))
    text += ", new password";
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

/// Returns the field that holds the operation. Requires that `request` has one.
const google::protobuf::FieldDescriptor& operation_field(const v1::Request& request) {
  return *v1::Request::descriptor()->FindFieldByNumber(request.operation_case());
}

/// Returns the name of the operation. A retry has its own, so that it does not look like a removal.
std::string_view audited_action(const v1::Request& request) {
  if (request.take_messages().action() == v1::TakeMessages::ACTION_RETRY) return "retry_messages";
  return operation_field(request).name();
}

/// Returns the name of the queue, exchange or other object that a request refers to, or "".
std::string named_object(const v1::Request& request) {
  const auto& operation = request.GetReflection()->GetMessage(request, &operation_field(request));
  for (const char* name : {"name", "queue", "exchange"}) {
    const auto* field = operation.GetDescriptor()->FindFieldByName(name);
    if (field == nullptr || field->is_repeated() || field->type() != field->TYPE_STRING) continue;
    std::string value = operation.GetReflection()->GetString(operation, field);
    if (!value.empty()) return value;
  }
  return "";
}

/// Describes what an audited request changes or reads. For most requests, that is just a name.
std::string audited_object(const v1::Request& request) {
  switch (request.operation_case()) {
    case v1::Request::kGet:  // avoids the cost of named_object() for each message
      return request.get().queue();
    case v1::Request::kTrace:
      return request.trace().ShortDebugString();
    case v1::Request::kUnbind: {
      const v1::Unbind& binding = request.unbind();
      return fmt::format("the binding of exchange {} to {} with key '{}'", binding.exchange(),
                         binding.to_exchange().empty() ? "queue " + binding.queue()
                                                       : "exchange " + binding.to_exchange(),
                         binding.routing_key());
    }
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
    case v1::Request::kCloseSession:
      return std::to_string(request.close_session().session());
    case v1::Request::kChangePosition: {
      const v1::ChangePosition& change = request.change_position();
      return fmt::format(
          "{}, reader {}, {}", change.queue(), change.reader(),
          change.has_offset() ? fmt::format("offset {}", change.offset()) : "deleted");
    }
    case v1::Request::kQueueDeclare: {
      const v1::QueueDeclare& declare = request.queue_declare();
      if (!declare.has_paused()) return declare.name();
      return declare.name() + (declare.paused() ? " paused" : " resumed");
    }
    case v1::Request::kNodeBackup: {
      const v1::NodeBackup& backup = request.node_backup();
      return fmt::format("{} {} {}", v1::NodeBackup::Action_Name(backup.action()), backup.node(),
                         backup.target());
    }
    case v1::Request::kChangeCluster:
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
      return v1::CollectGarbage::Action_Name(request.collect_garbage().action());
    default:
      return named_object(request);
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

/// Describes a change of the cluster, such as "move and pin shard 0 to n2" or "drain n3".
std::string change_words(v1::ClusterChange change) {
  std::vector<std::string> parts;
  for (const v1::PlannedMove& move : change.move())
    parts.push_back(fmt::format("move and pin shard {} to {}", move.shard(), move.target()));
  for (const std::uint32_t shard : change.release())
    parts.push_back(fmt::format("release shard {}", shard));
  if (change.rebalance())
    parts.emplace_back(change.keeps_placement() ? "rebalance only where needed" : "rebalance");
  if (change.interrupts_balancing()) parts.emplace_back("interrupt the automatic balancing");
  change.clear_move();
  change.clear_release();
  change.clear_rebalance();
  change.clear_keeps_placement();
  change.clear_interrupts_balancing();
  if (change.ByteSizeLong() > 0) parts.push_back(as_words(change));
  return fmt::format("{}", fmt::join(parts, ", "));
}

/// Like audited_object(), but for the sentence in the event log, where it follows the verb.
std::string event_object(const v1::Request& request) {
  if (request.has_queue_declare()) return request.queue_declare().name();
  if (request.has_change_cluster()) return change_words(request.change_cluster());
  if (request.has_collect_garbage())
    return enum_text(v1::CollectGarbage::Action_Name(request.collect_garbage().action()));
  if (const v1::NodeBackup& backup = request.node_backup(); request.has_node_backup()) {
    return fmt::format("{} {}{}{}", enum_text(v1::NodeBackup::Action_Name(backup.action())),
                       backup.node(), backup.target().empty() ? "" : " ", backup.target());
  }
  return audited_object(request);
}

bool has_audit_kind(const v1::Request& request, Audit::Kind kind) {
  const std::optional<RequestProperties> properties = properties_of(request);
  return properties && properties->audit.kind == kind;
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
                                                   const CatalogState& catalog, bool is_audited) {
  const std::optional<RequestProperties> properties = properties_of(request);
  if (!properties) return nullptr;
  const bool is_step =
      request.has_take_messages() || request.has_remove_message() || request.has_cancel_job();
  // The router cancels the delayed wills of MQTT clients whenever they return.
  const bool is_change =
      properties->audit.kind == Audit::Kind::kChange &&
      !(session.dialect().uses_internal_queues && (is_step || request.has_cancel_delayed()));
  const bool sets_state = request.has_set_user() || request.has_set_permission() ||
                          request.has_set_policy() || request.has_vhost_declare() ||
                          request.has_change_cluster();
  const std::string user = request.has_set_user() ? audited_user(request.set_user(), catalog) : "";
  const std::string name = named_object(request);
  // MQTT clients delete their queues whenever a session ends, which would displace other events.
  // So would the jobs that applications cancel.
  const bool is_logged = is_change && !request.has_cancel_job() &&
                         !session.dialect().uses_internal_queues &&
                         !(properties->about == About::kQueue &&
                           is_temporary_queue(catalog, session.identity().vhost, name));
  const std::string summary = is_change ? fmt::format("{} {}", properties->audit.verb,
                                                      user.empty() ? event_object(request) : user)
                                        : "";
  // A permission may name a virtual host other than the session's.
  const std::string& named = request.has_set_permission() ? request.set_permission().vhost()
                                                          : request.delete_permission().vhost();
  return std::make_shared<AuditRecord>(AuditRecord{
      .user = session.principal(),
      .address = session.identity().address,
      .vhost = named.empty() ? session.identity().vhost : std::string(audited_text(named)),
      .action = audited_action(request),
      .object = std::string(audited_text(!user.empty() ? user
                                         : is_change   ? audited_object(request)
                                                       : name)),
      .is_change = is_change,
      .is_event = is_logged,
      .summary = std::string(audited_text(summary)),
      .is_audited = is_audited,
      .by_administrator = Rights(catalog.users(), session.principal()).has_role(kAdministratorTag),
      .name = std::string(audited_text(name)),
      .about = properties->about,
      .filter = std::string(
          audited_text(fmt::to_string(fmt::join(request.take_messages().filter_fields(), " ")))),
      .is_step = is_step && is_change,
      .index_before = sets_state ? std::optional(catalog.index().value) : std::nullopt});
}

std::optional<std::uint64_t> AuditRecord::removed_by(const v1::Reply& reply) const {
  if (!is_change || reply.has_error()) return std::nullopt;
  if (reply.has_queue_purge_ok()) return reply.queue_purge_ok().messages();
  if (reply.has_cancel_delayed_ok()) return reply.cancel_delayed_ok().cancelled();
  if (reply.has_queue_delete_ok() && !reply.queue_delete_ok().messages_unknown())
    return reply.queue_delete_ok().all_messages();
  if (reply.has_cancel_job_ok()) {
    const v1::CancelJobOk& jobs = reply.cancel_job_ok();
    return jobs.delayed() + jobs.ready() + jobs.in_backoff() + jobs.running();
  }
  if (!is_step) return std::nullopt;
  std::uint64_t count = action == "remove_message" ? 1 : 0;
  for (const v1::Range& range : reply.take_messages_ok().taken())
    count += range.last() - range.first() + 1;
  return count;
}

void AuditRecord::write(AuditLog& log, const Session* session, const v1::Error& error,
                        std::optional<std::uint64_t> removed) const {
  if (!is_audited) return;
  const Code result = error.code() == 0 ? Code::kOk : code_from_number(error.code());
  if (is_refusal(result) && session != nullptr)
    return log.on_refused(*session, action, object, Status(result, error.text()));
  if (!is_change) return;
  std::vector<LogField> fields{{"user", user.name}, {"address", address}, {"vhost", vhost},
                               {"action", action},  {"object", object},   {"result", result}};
  if (removed) fields.push_back({"messages", *removed});
  if (!filter.empty()) fields.push_back({"filter", filter});
  if (by_administrator) return log.write_unlimited("audit_change", fields, user.subject());
  log.write("audit_change", user, fields, removed.value_or(0));
}

v1::ClusterEvent AuditRecord::event(std::optional<std::uint64_t> removed) const {
  v1::ClusterEvent event;
  event.set_kind(v1::ClusterEvent::KIND_CHANGE);
  event.set_text(summary);
  if (removed > 0U) *event.mutable_text() += ": " + counted(*removed, "message");
  if (!filter.empty()) *event.mutable_text() += ", selected by " + filter;
  if (about == About::kPermission)
    event.set_text(fmt::format("{}, in virtual host {}", event.text(), vhost));
  event.set_user(user.name);
  event.set_token_subject(user.subject());
  event.set_by_administrator(by_administrator);
  if (about == About::kQueue && name.size() <= kMaxNameBytes) event.set_queue(name);
  if (about == About::kQueue || about == About::kVhost) event.set_vhost(vhost);
  return event;
}

bool is_audited_change(const v1::Request& request) {
  return has_audit_kind(request, Audit::Kind::kChange);
}

void audit_read(AuditLog& log, Session& session, const v1::Request& request) {
  if (!log.enabled() || !has_audit_kind(request, Audit::Kind::kRead)) return;
  // The router browses the internal queues for an MQTT session, which can browse nothing else.
  if (request.has_browse() && session.dialect().uses_internal_queues) return;
  log.on_read(session, operation_field(request).name(), audited_object(request));
}

}  // namespace segue::router
