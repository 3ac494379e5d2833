#pragma once

#include <string>

#include "common/definitions/definitions.h"
#include "common/json/reader/json_input.h"
#include "common/json/writer/json_output.h"
#include "segue/v1/client.pb.h"

namespace segue {

inline constexpr const char* kNoPasswordNote =
    "has no password, and can log in only with a client certificate";

/// Adds a note for each object of a RabbitMQ document that can be imported, but will behave
/// differently in `cluster`. `home` is the virtual host that the objects' labels omit.
void add_behavior_notes(ReadDefinitions& document, const v1::ClusterStatusOk& cluster,
                        const std::string& home);

/// Returns the `segue shovel` command that replaces a RabbitMQ shovel, without
/// passwords, or explains why there is none. `value` is the value of the shovel's parameter.
std::string shovel_advice(const JsonValue& value);

/// Writes the member `notes` of an import's report.
void write_notes(JsonWriter& json, const ReadDefinitions& document);

}  // namespace segue
