#pragma once

// Builds the views of brokers for the tests of a migration's plans. Everything is in the virtual
// host "/".

#include <map>
#include <string>

#include "cli/migration/broker.h"

namespace segue::cli {

inline Definitions::Key key_of(const std::string& name) {
  return {"/", name};
}

inline BrokerView empty_broker() {
  BrokerView view;
  view.topology.vhosts["/"].set_name("/");
  return view;
}

/// Adds a selected, durable queue. An exclusive one is listed, but has no definition.
inline void add_queue(BrokerView& view, const std::string& name, QueueState state = {},
                      const std::map<std::string, std::string>& arguments = {}) {
  v1::QueueDefinition queue;
  queue.set_vhost("/");
  queue.set_name(name);
  queue.set_durable(true);
  queue.set_auto_delete(state.auto_delete);
  for (const auto& [argument, value] : arguments)
    (*queue.mutable_arguments())[argument].set_string_value(value);
  if (state.exclusive) {
    state.temporary_arguments = queue.arguments();
  } else {
    view.topology.queues[key_of(name)] = view.document.definitions.queues[key_of(name)] = queue;
  }
  view.queues[key_of(name)] = state;
}

inline void add_binding(BrokerView& view, const std::string& exchange, const std::string& queue,
                        const std::string& routing_key = "") {
  v1::BindingDefinition binding;
  binding.set_vhost("/");
  binding.set_exchange(exchange);
  binding.set_queue(queue);
  binding.set_routing_key(routing_key);
  view.topology.bindings.push_back(binding);
  if (view.document.definitions.queues.contains(key_of(queue)))
    view.document.definitions.bindings.push_back(binding);
}

}  // namespace segue::cli
