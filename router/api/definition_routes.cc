#include <fmt/format.h>

#include <nlohmann/json.hpp>
#include <span>
#include <utility>

#include "common/catalog/limits.h"
#include "common/catalog/users.h"
#include "common/definitions/definitions_export.h"
#include "common/definitions/import_changes.h"
#include "common/definitions/import_notes.h"
#include "common/definitions/import_plan.h"
#include "common/json/objects/object_json.h"
#include "router/api/routes.h"

namespace segue::router::api {

namespace {

// The number of objects that an import creates at a time.
constexpr std::size_t kImportWindow = 128;

// ---- export

/// Returns a virtual host's max-queues and max-connections as an entry of `parameters`. RabbitMQ
/// imports them only from there, and ignores the `limits` of a virtual host.
std::string limits_parameter_json(const v1::VhostDefinition& vhost) {
  JsonWriter json;
  json.begin_object().field("vhost", vhost.name()).field("name", "limits");
  json.field("component", "vhost-limits").key("value").begin_object();
  if (vhost.has_max_queues()) json.field("max-queues", vhost.max_queues());
  if (vhost.has_max_sessions()) json.field("max-connections", vhost.max_sessions());
  return json.end_object().end_object().take();
}

Reply export_definitions(Call& call) {
  ApiSession& session = call.session;
  const auto add = [&](JsonWriter& to, const std::string& row) {
    to.raw(row);
    return call.memory.add(3 * row.size(), "use `segue definitions export`");
  };
  JsonWriter json;
  const auto section = [&](const char* name, JsonWriter& rows) {
    json.key(name).begin_array().raw(rows.take()).end_array();
  };
  json.begin_object().field("rabbit_version", kRabbitMqVersion);
  json.field("rabbitmq_version", kRabbitMqVersion).field("product_name", "Segue");
  json.field("product_version", SEGUE_VERSION);
  JsonWriter parameters, policies, queues, exchanges, bindings;
  if (!call.has("vhost")) {
    JsonWriter users, vhosts, permissions, topics;
    const auto add_user = [&](const v1::UserDescription& user) {
      for (const auto& granted : user.permissions())
        SEGUE_RETURN_IF_ERROR(add(permissions, permission_json(Users::with_user_name(granted))));
      for (const auto& topic : user.definition().topic_permissions())
        SEGUE_RETURN_IF_ERROR(add(topics, topic_permission_json(user.definition().name(), topic)));
      return add(users, user_definition_json(user.definition()));
    };
    SEGUE_RETURN_IF_ERROR(each_user(session, {}, add_user));
    const auto add_vhost = [&](const v1::VhostDescription& described) {
      const v1::VhostDefinition& vhost = described.definition();
      if (vhost.has_max_queues() || vhost.has_max_sessions())
        SEGUE_RETURN_IF_ERROR(add(parameters, limits_parameter_json(vhost)));
      return add(vhosts, labeled_vhost_json(vhost));
    };
    SEGUE_RETURN_IF_ERROR(each_vhost(session, {}, add_vhost));
    section("users", users);
    section("vhosts", vhosts);
    section("permissions", permissions);
    section("topic_permissions", topics);
  }
  const ExportVisitor visitor{
      [&](const auto& one) {
        return add(exchanges, exchange_definition_json(session.vhost(), one));
      },
      [&](const auto& one) { return add(queues, queue_definition_json(one)); },
      [&](const auto& one) { return add(bindings, binding_definition_json(session.vhost(), one)); },
      [&](const auto& one) {
        return one.is_operator() ? add(parameters, operator_policy_parameter_json(one))
                                 : add(policies, policy_json(one));
      }};
  SEGUE_RETURN_IF_ERROR(in_each_vhost(call, [&] { return export_vhost(session, visitor); }));
  section("parameters", parameters);
  section("policies", policies);
  section("queues", queues);
  section("exchanges", exchanges);
  section("bindings", bindings);
  session.audit_read("export_definitions");
  return ok(json.end_object());
}

// ---- import

/// Makes the operation of a user or virtual host keep the settings that the document omits. An
/// import through the API adds and replaces settings, but removes none.
Status keep_settings(ApiSession& session, DefinedObject& object) {
  for (const auto& limit : kUserLimitChanges) {
    if (limit.of(object.operation.set_user()) != kRemoveLimit) continue;
    limit.set(*object.operation.mutable_set_user(), std::nullopt);
  }
  if (!object.operation.has_declare_vhost()) return {};
  object.operation.mutable_declare_vhost()->set_update(true);
  v1::VhostDefinition& wanted = *object.operation.mutable_declare_vhost()->mutable_vhost();
  return each_vhost(session, object.vhost, [&](const v1::VhostDescription& current) {
    wanted.MergeFrom(std::exchange(wanted, current.definition()));
    return Status();
  });
}

/// Makes `object` belong to `vhost`, whichever virtual host the document has named.
void move_to_vhost(DefinedObject& object, const std::string& vhost) {
  object.vhost = vhost;
  v1::CatalogOperation& operation = object.operation;
  if (operation.has_declare_exchange())
    operation.mutable_declare_exchange()->mutable_exchange()->set_vhost(vhost);
  if (operation.has_declare_queue())
    operation.mutable_declare_queue()->mutable_queue()->set_vhost(vhost);
  if (operation.has_bind()) operation.mutable_bind()->set_vhost(vhost);
  if (operation.has_set_policy()) operation.mutable_set_policy()->set_vhost(vhost);
}

/// Creates `objects`, which have the same kind and virtual host. Returns the first refusal.
Status create_objects(ApiSession& session, std::span<const DefinedObject> objects) {
  const DefinedObject& first = objects.front();
  Status failure = session.enter(first.operation.has_declare_vhost() ? "" : first.vhost);
  const DefinedObject* refused = &first;
  if (failure) {
    std::vector<v1::Request> requests;
    for (const DefinedObject& object : objects) requests.push_back(request_for(object.operation));
    SEGUE_ASSIGN_OR_RETURN(replies, session.request_all(std::move(requests)));
    const auto failed = std::ranges::find_if(replies, &v1::Reply::has_error);
    if (failed == replies.end()) return {};
    failure = status_of(failed->error());
    refused += failed - replies.begin();
  }
  return Status(
      failure.code() == Code::kNotFound ? Code::kPreconditionFailed : failure.code(),
      fmt::format("{}: {}; earlier objects were imported, and repeating the import is safe",
                  refused->text, failure.message()));
}

/// Refuses a document of which something would be left out, because a client that only checks the
/// status would not notice the loss.
Status check_complete(const std::vector<DefinitionNote>& notes) {
  const auto note = std::ranges::find(notes, true, &DefinitionNote::left_out);
  if (note == notes.end()) return {};
  return bad_request(fmt::format(
      "{}: {}; nothing was imported. Add skip_unsupported=true to import the rest, or list all "
      "differences with dry_run=true",
      note->object, note->text));
}

/// Writes the members "refusals", "changes" and "created", which describe what an import would do.
Status write_preview(Call& call, const std::vector<DefinedObject>& objects, JsonWriter& json) {
  constexpr std::size_t kBytesPerObject = 3072;  // an estimate, for its three copies
  Definitions current;
  SEGUE_RETURN_IF_ERROR(collect_vhosts(call.session, current));
  SEGUE_RETURN_IF_ERROR(collect_users(call.session, current));
  std::size_t counted = 0;
  const auto collect = [&] {
    SEGUE_RETURN_IF_ERROR(collect_objects(call.session, call.session.vhost(), current));
    const std::size_t count =
        current.queues.size() + current.exchanges.size() + current.bindings.size();
    return call.memory.add(kBytesPerObject * (count - std::exchange(counted, count)),
                           "use `segue definitions import --dry-run`");
  };
  SEGUE_RETURN_IF_ERROR(in_each_vhost(call, collect));
  TrialCatalog trial(current);
  const CatalogState existing = catalog_of(current);
  JsonWriter changes;
  std::uint64_t created = 0;
  json.key("refusals").begin_array();
  for (const DefinedObject& object : objects) {
    const Status status = trial.apply(object.operation);
    if (!status) {
      json.begin_object().field("object", object.text).field("text", status.message()).end_object();
      continue;
    }
    const ImportChange change = import_change(object, existing);
    const v1::CatalogOperation& operation = object.operation;
    if (change.creates && (operation.has_declare_queue() || operation.has_declare_exchange() ||
                           operation.has_bind())) {
      ++created;
    } else if (!change.none()) {
      changes.begin_object().field("object", object.text).field("creates", change.creates);
      changes.field("settings", change.settings).field("password", change.password);
      changes.field("may_remove_messages", change.may_remove_messages).end_object();
    }
  }
  json.end_array().key("changes").begin_array().raw(changes.take()).end_array();
  json.field("created", created);
  return {};
}

Reply import_definitions(Call& call) {
  // The reader also accepts YAML, whose memory use body() could not estimate.
  SEGUE_RETURN_IF_ERROR(call.body().status());
  ReadDefinitionsOptions options{.mode = ReadDefinitionsOptions::Mode::kNoteLosses};
  if (call.has("vhost")) options.vhost = call["vhost"];
  // Reading can hash passwords, so first make sure that the caller is an administrator.
  SEGUE_RETURN_IF_ERROR(each_user(call.session, "", [](const auto&) { return Status(); }));
  SEGUE_ASSIGN_OR_RETURN(read, read_definitions(call.raw_body, options));
  SEGUE_ASSIGN_OR_RETURN(cluster, cluster_status(call));
  add_behavior_notes(read, cluster, options.vhost);
  JsonWriter report;
  write_notes(report.begin_object(), read);
  std::vector<DefinedObject> objects = objects_of(read.definitions, options.vhost);
  if (call.has("vhost")) {
    std::erase_if(objects, [&](const DefinedObject& object) {
      return (object.operation.has_declare_vhost() && object.vhost != options.vhost) ||
             object.operation.has_set_user() || object.operation.has_set_permission();
    });
    for (DefinedObject& object : objects) move_to_vhost(object, options.vhost);
  }
  for (DefinedObject& object : objects) SEGUE_RETURN_IF_ERROR(keep_settings(call.session, object));
  if (call.flag("dry_run")) {
    SEGUE_RETURN_IF_ERROR(write_preview(call, objects, report));
    return ok(report.end_object());
  }
  if (!call.flag("skip_unsupported")) SEGUE_RETURN_IF_ERROR(check_complete(read.notes));
  Status first_refusal;
  for (const auto batch : batches_of(objects, kImportWindow)) {
    const Status created = create_objects(call.session, batch);
    // Stop at a refused user, whose permissions could lack their topic permissions.
    const bool skips =
        call.flag("skip_unsupported") && !batch.front().operation.has_set_user() &&
        (created.code() == Code::kPreconditionFailed || created.code() == Code::kResourceError);
    if (!skips) SEGUE_RETURN_IF_ERROR(created);
    if (first_refusal) first_refusal = created;
  }
  if (!first_refusal) {
    return Status(
        first_refusal.code(),
        first_refusal.message() +
            ". Later objects were imported too, except for those that dry_run=true lists");
  }
  // Tools for RabbitMQ expect status 204.
  return call.flag("report") ? ok(report.end_object()) : no_content();
}

}  // namespace

Routes definition_routes() {
  return {{"GET", "definitions", export_definitions},
          {"GET", "definitions/{vhost}", export_definitions},
          {"POST", "definitions", import_definitions},
          {"POST", "definitions/{vhost}", import_definitions}};
}

}  // namespace segue::router::api
