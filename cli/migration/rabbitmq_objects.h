#pragma once

#include <nlohmann/json.hpp>
#include <string>
#include <vector>

#include "common/definitions/definitions.h"
#include "common/json/reader/json_input.h"

namespace segue::cli {

/// One of Segue's objects, as an item of a definitions document that RabbitMQ 4 accepts.
struct RabbitMqObject {
  std::string label;
  std::string section;  // the document's list, such as "queues"
  JsonValue item;
  std::vector<std::string> notes = {};  // what RabbitMQ cannot preserve
  bool is_left_out = false;
};

/// Converts `definitions`, in an order in which the objects can be created. Gives `administrator`
/// permissions in each virtual host, because in RabbitMQ its tag does not imply them.
std::vector<RabbitMqObject> rabbitmq_objects(const Definitions& definitions,
                                             const std::string& administrator);

}  // namespace segue::cli
