#include <fmt/core.h>

#include <nlohmann/json.hpp>
#include <set>
#include <span>
#include <utility>

#include "common/catalog/limits.h"
#include "common/definitions/definitions.h"
#include "router/api/object_json.h"
#include "router/api/routes.h"
#include "router/api/scan.h"

namespace segue::router::api {

namespace {

// The number of objects that an import creates at a time.
constexpr std::size_t kImportWindow = 128;

// ---- export

/// Writes the sections of a definitions document.
class DefinitionsExport {
 public:
  explicit DefinitionsExport(Call& call) : call_(call), session_(call.session) {}

  Reply run() {
    json_.begin_object().field("rabbit_version", kRabbitMqVersion);
    json_.field("rabbitmq_version", kRabbitMqVersion).field("product_name", "Segue");
    json_.field("product_version", SEGUE_VERSION);
    if (!call_.has("vhost")) {
      SEGUE_RETURN_IF_ERROR(section("users", &DefinitionsExport::users, false));
      SEGUE_RETURN_IF_ERROR(section("vhosts", &DefinitionsExport::vhosts, false));
      SEGUE_RETURN_IF_ERROR(section("permissions", &DefinitionsExport::permissions, false));
    }
    SEGUE_RETURN_IF_ERROR(section("parameters", &DefinitionsExport::operator_policies, true));
    SEGUE_RETURN_IF_ERROR(section("policies", &DefinitionsExport::policies, true));
    SEGUE_RETURN_IF_ERROR(section("queues", &DefinitionsExport::queues, true));
    SEGUE_RETURN_IF_ERROR(section("exchanges", &DefinitionsExport::exchanges, true));
    SEGUE_RETURN_IF_ERROR(section("bindings", &DefinitionsExport::bindings, true));
    session_.audit_read("export_definitions");
    return ok(json_.end_object());
  }

 private:
  Status section(const char* name, Status (DefinitionsExport::*write)(), bool per_vhost) {
    json_.key(name).begin_array();
    const auto write_all = [&] { return (this->*write)(); };
    SEGUE_RETURN_IF_ERROR(per_vhost ? in_each_vhost(call_, write_all) : write_all());
    json_.end_array();
    return {};
  }
  Status add(const std::string& row) {
    json_.raw(row);
    return call_.memory.add(3 * row.size(), "use `segue definitions export`");
  }

  Status users() {
    return each_user(session_, {},
                     [&](const auto& user) { return add(user_json(user.definition())); });
  }
  Status vhosts() {
    return each_vhost(session_, {}, [&](const auto& vhost) { return add(vhost_json(vhost)); });
  }
  Status permissions() {
    return each_user(session_, {}, [&](const v1::UserDescription& user) {
      for (const auto& granted : user.permissions())
        SEGUE_RETURN_IF_ERROR(add(permission_json(granted)));
      return Status();
    });
  }
  Status policies() {
    return each_policy(session_, false, {},
                       [&](const auto& policy) { return add(policy_json(policy)); });
  }
  Status operator_policies() {
    return each_policy(session_, true, {}, [&](const auto& policy) {
      return add(operator_policy_parameter_json(policy));
    });
  }
  Status queues() {
    return each_queue(session_, queue_definitions(), [&](const v1::QueueDescription& queue) {
      // These queues belong to a connection, and an import could not create them.
      if (queue.exclusive() || queue.name().starts_with("amq.")) return Status();
      exported_.emplace(queue.vhost(), queue.name());
      return add(queue_definition_json(queue));
    });
  }
  Status exchanges() {
    return each_exchange(session_, {}, [&](const v1::ExchangeDescription& exchange) {
      if (exchange.name().starts_with("amq.")) return Status();
      return add(exchange_json(session_.vhost(), exchange));
    });
  }
  Status bindings() {
    return each_binding(session_, {}, [&](const v1::BindingDescription& binding) {
      const bool kept =
          binding.queue().empty() || exported_.contains({session_.vhost(), binding.queue()});
      return kept ? add(binding_json(session_.vhost(), binding)) : Status();
    });
  }

  Call& call_;
  ApiSession& session_;
  JsonWriter json_;
  std::set<Definitions::Key> exported_;  // queues
};

Reply export_definitions(Call& call) {
  return DefinitionsExport(call).run();
}

// ---- import

/// Returns the client request that performs an operation of a definitions document.
v1::Request request_for(const v1::CatalogOperation& operation) {
  v1::Request request;
  if (operation.has_declare_vhost()) {
    const v1::VhostDefinition& vhost = operation.declare_vhost().vhost();
    *request.mutable_vhost_declare()->mutable_vhost() = vhost;
    request.mutable_vhost_declare()->set_update(true);
  } else if (operation.has_declare_exchange()) {
    const v1::ExchangeDefinition& exchange = operation.declare_exchange().exchange();
    v1::ExchangeDeclare& declare = *request.mutable_exchange_declare();
    declare.set_name(exchange.name());
    declare.set_type(exchange.type());
    declare.set_durable(exchange.durable());
    declare.set_auto_delete(exchange.auto_delete());
    declare.set_internal(exchange.internal());
    *declare.mutable_arguments() = exchange.arguments();
  } else if (operation.has_declare_queue()) {
    const v1::QueueDefinition& queue = operation.declare_queue().queue();
    v1::QueueDeclare& declare = *request.mutable_queue_declare();
    declare.set_name(queue.name());
    declare.set_durable(queue.durable());
    declare.set_auto_delete(queue.auto_delete());
    *declare.mutable_arguments() = queue.arguments();
  } else if (operation.has_bind()) {
    v1::Bind& bind = *request.mutable_bind();
    bind.set_exchange(operation.bind().exchange());
    bind.set_queue(operation.bind().queue());
    bind.set_to_exchange(operation.bind().to_exchange());
    bind.set_routing_key(operation.bind().routing_key());
    *bind.mutable_arguments() = operation.bind().arguments();
  } else if (operation.has_set_policy()) {
    *request.mutable_set_policy() = operation.set_policy();
  } else if (operation.has_set_user()) {
    v1::UserChange& user = *request.mutable_set_user() = operation.set_user();
    // An import adds and replaces limits, but removes none.
    for (const auto& limit : kUserLimitChanges) {
      if (limit.of(user) == kRemoveLimit) limit.set(user, std::nullopt);
    }
  } else {
    *request.mutable_set_permission() = operation.set_permission();
  }
  return request;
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
      "differences with `segue definitions import --dry-run`",
      note->object, note->text));
}

Reply import_definitions(Call& call) {
  // The reader also accepts YAML, whose memory use body() could not estimate.
  SEGUE_RETURN_IF_ERROR(call.body().status());
  ReadDefinitionsOptions options;
  if (call.has("vhost")) options.vhost = call["vhost"];
  // Reading can hash passwords, so first make sure that the caller is an administrator.
  SEGUE_RETURN_IF_ERROR(each_user(call.session, "", [](const auto&) { return Status(); }));
  SEGUE_ASSIGN_OR_RETURN(read, read_definitions(call.raw_body, options));
  if (!call.flag("skip_unsupported")) SEGUE_RETURN_IF_ERROR(check_complete(read.notes));
  std::vector<DefinedObject> objects = objects_of(read.definitions, options.vhost);
  if (call.has("vhost")) {
    std::erase_if(objects, [](const DefinedObject& object) {
      return object.operation.has_declare_vhost() || object.operation.has_set_user() ||
             object.operation.has_set_permission();
    });
    for (DefinedObject& object : objects) object.vhost = options.vhost;
  }
  for (DefinedObject& object : objects) {
    if (!object.operation.has_declare_vhost()) continue;
    // An import adds and replaces settings, but removes none.
    v1::VhostDefinition& wanted = *object.operation.mutable_declare_vhost()->mutable_vhost();
    const auto keep_settings = [&](const v1::VhostDescription& current) {
      wanted.MergeFrom(std::exchange(wanted, current.definition()));
      return Status();
    };
    SEGUE_RETURN_IF_ERROR(each_vhost(call.session, object.vhost, keep_settings));
  }
  for (std::span<const DefinedObject> rest = objects; !rest.empty();) {
    std::size_t count = 1;
    while (count < std::min(rest.size(), kImportWindow) && rest[count].vhost == rest[0].vhost &&
           rest[count].operation.kind_case() == rest[0].operation.kind_case()) {
      ++count;
    }
    SEGUE_RETURN_IF_ERROR(create_objects(call.session, rest.first(count)));
    rest = rest.subspan(count);
  }
  return no_content();
}

}  // namespace

Routes definition_routes() {
  return {{"GET", "definitions", export_definitions},
          {"GET", "definitions/{vhost}", export_definitions},
          {"POST", "definitions", import_definitions},
          {"POST", "definitions/{vhost}", import_definitions}};
}

}  // namespace segue::router::api
