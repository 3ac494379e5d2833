#include "common/definitions/pruning.h"

#include <set>
#include <utility>

#include "common/definitions/import_plan.h"
#include "common/names/mqtt_names.h"
#include "common/rules/queue_arguments.h"

namespace segue {

namespace {

/// Returns true if `definitions` has the destination of `binding`, and its bindings are not the
/// business of its clients.
bool has_lasting_destination(const Definitions& definitions, const v1::BindingDefinition& binding) {
  if (!binding.to_exchange().empty()) {
    const auto exchange = definitions.exchanges.find({binding.vhost(), binding.to_exchange()});
    return exchange != definitions.exchanges.end() && !exchange->second.auto_delete();
  }
  const auto found = definitions.queues.find({binding.vhost(), binding.queue()});
  if (found == definitions.queues.end()) return false;
  const v1::QueueDefinition& queue = found->second;
  return !queue.auto_delete() && value_of(queue, kExpires) == nullptr &&
         !is_mqtt_session_queue(queue.name()) && !queue.name().starts_with(kMqttSharePrefix);
}

}  // namespace

std::vector<Removal> plan_pruning(const ReadDefinitions& document, const Definitions& current,
                                  const std::string& home, const std::string& caller) {
  const Definitions& wanted = document.definitions;
  std::set<std::string> named;
  for (const DefinedObject& object : objects_of(wanted, home)) named.insert(object.vhost);
  std::set<std::string> bindings;
  std::set<Definitions::Key> sources;
  for (const v1::BindingDefinition& binding : wanted.bindings) {
    bindings.insert(binding_identity(binding));
    sources.emplace(binding.vhost(), binding.exchange());
  }
  const auto is_prunable = [&](const v1::BindingDefinition& binding) {
    // An auto-delete exchange would be deleted with its last binding.
    const auto source = current.exchanges.find({binding.vhost(), binding.exchange()});
    const bool deletes_source = source != current.exchanges.end() && source->second.auto_delete() &&
                                !sources.contains(source->first);
    return !deletes_source && !bindings.contains(binding_identity(binding)) &&
           has_lasting_destination(wanted, binding) && has_lasting_destination(current, binding);
  };
  std::vector<Removal> removals;
  for (DefinedObject& object : objects_of(current, home)) {
    const v1::CatalogOperation& operation = object.operation;
    if (!named.contains(object.vhost)) continue;
    const std::string& user = operation.set_permission().user();
    v1::Request request;
    if (operation.has_bind() && document.lists_bindings && is_prunable(operation.bind())) {
      request = unbind_request(operation.bind());
    } else if (operation.has_set_permission() && document.lists_permissions && user != caller &&
               !wanted.permissions.contains({object.vhost, user})) {
      request.mutable_delete_permission()->set_user(user);
      request.mutable_delete_permission()->set_vhost(object.vhost);
    } else {
      continue;
    }
    removals.push_back({std::move(object.vhost), std::move(object.text), std::move(request)});
  }
  return removals;
}

}  // namespace segue
