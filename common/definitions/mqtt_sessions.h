#pragma once

// Converts the kept sessions of RabbitMQ's MQTT plugin. RabbitMQ stores a session in one queue for
// each QoS, and Segue in a single queue.

#include <string>

#include "common/definitions/definitions.h"

namespace segue {

/// Returns the queue that takes the messages of RabbitMQ's `queue` in Segue. The names differ only
/// for a session's QoS 0 queue.
std::string merged_queue_name(const std::string& queue);

/// Merges the queues of each session and their bindings, which keep their QoS. Changes nothing in
/// Segue's own sessions.
void merge_mqtt_sessions(Definitions& definitions);

}  // namespace segue
