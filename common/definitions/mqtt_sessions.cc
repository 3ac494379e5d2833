#include "common/definitions/mqtt_sessions.h"

#include <utility>

#include "common/names/mqtt_names.h"
#include "common/rules/queue_arguments.h"

namespace segue {

std::string merged_queue_name(const std::string& queue) {
  constexpr std::string_view kQos0Suffix = "qos0";
  if (!is_mqtt_session_queue(queue) || !queue.ends_with(kQos0Suffix)) return queue;
  return queue.substr(0, queue.size() - kQos0Suffix.size()).append(kMqttSessionSuffix);
}

void merge_mqtt_sessions(Definitions& definitions) {
  // The QoS 1 queue sorts after the QoS 0 queue, so its settings prevail.
  for (auto& [key, queue] : std::exchange(definitions.queues, {})) {
    const std::string name = merged_queue_name(key.second);
    queue.set_name(name);
    // The virtual host's default type would otherwise give the session a delivery limit.
    if (is_mqtt_session_queue(name) && value_of(queue, kQueueType) == nullptr) {
      (*queue.mutable_arguments())[std::string(kQueueType.name)].set_string_value(
          std::string(kClassicType));
    }
    definitions.queues[{key.first, name}] = std::move(queue);
  }
  // A binding gets no kMqttFilterArgument, because its key does not tell whether the filter had a
  // dot or a slash. The subscription keeps matching both, as it did in RabbitMQ.
  for (v1::BindingDefinition& binding : definitions.bindings) {
    const std::string name = merged_queue_name(binding.queue());
    if (name == binding.queue()) continue;
    binding.set_queue(name);
    v1::FieldValue& options = (*binding.mutable_arguments())[kMqttOptionsArgument];
    (*options.mutable_table_value()->mutable_fields())["qos"].set_int_value(0);
  }
}

}  // namespace segue
