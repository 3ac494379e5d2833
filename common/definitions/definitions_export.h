#pragma once

#include <string>

#include "common/definitions/definitions.h"
#include "common/proto_helpers/listing.h"

namespace segue {

/// Receives the objects of one virtual host that belong in a definitions document.
struct ExportVisitor {
  Visit<v1::ExchangeDescription> exchange;
  /// The queue's arguments include the implied ones, so that an import creates an equal queue.
  Visit<v1::QueueDescription> queue;
  Visit<v1::BindingDescription> binding;
  Visit<v1::PolicyDefinition> policy;  // also receives the operator policies
  /// Optional. Receives the name of each server-named queue that is skipped.
  std::function<void(const std::string&)> skipped_queue{};
};

/// Visits the objects of the session's virtual host. Skips those that an import could not create:
/// built-in exchanges, and exclusive and server-named queues with their bindings.
Status export_vhost(RequestSender& session, const ExportVisitor& visit);

/// Returns the definition of a listed queue, including its implied arguments.
v1::QueueDefinition queue_definition(const std::string& vhost, const v1::QueueDescription& queue);
v1::BindingDefinition binding_definition(const std::string& vhost,
                                         const v1::BindingDescription& binding);
/// Adds what export_vhost() visits to `to`. Requires that the session is in `vhost`.
Status collect_objects(RequestSender& session, const std::string& vhost, Definitions& to,
                       const std::function<void(const std::string&)>& skipped_queue = {});
/// Adds the cluster's virtual hosts and their limits to `to`, but not the objects inside them.
Status collect_vhosts(RequestSender& session, Definitions& to);
/// Adds the cluster's users and their permissions to `to`.
Status collect_users(RequestSender& session, Definitions& to);

}  // namespace segue
