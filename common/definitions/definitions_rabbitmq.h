#pragma once

#include <string>
#include <utility>

#include "common/definitions/definitions.h"
#include "common/json/reader/json_input.h"

namespace segue {

inline Status invalid_definitions(std::string message) {
  return Status(Code::kInvalidConfig, std::move(message));
}

/// Converts a document in RabbitMQ's schema, and notes every adapted or skipped object in `to`.
Status read_rabbitmq_definitions(const JsonValue& document, const ReadDefinitionsOptions& options,
                                 ReadDefinitions& to);

}  // namespace segue
