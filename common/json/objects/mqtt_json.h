#pragma once

// The JSON of MQTT clients, which the CLI and the HTTP API share. See router/api/openapi.yaml.

#include <string>

#include "common/monitoring/mqtt_clients.h"

namespace segue {

/// Returns an entry of the list of clients.
std::string mqtt_client_json(const MqttClient& client, const std::string& vhost);
/// Returns that entry with the details from find_mqtt_client().
std::string mqtt_client_details_json(const MqttClient& client, const std::string& vhost);

}  // namespace segue
