#pragma once

#include <string>
#include <utility>

#include "common/base/status.h"
#include "common/proto_helpers/error_cause.h"
#include "segue/v1/catalog.pb.h"
#include "segue/v1/types.pb.h"

namespace segue::node {

/// Converts a failed Status to a wire error. Maps process-local codes, such as I/O errors and
/// NO_SPACE, to codes that the protocol defines.
inline v1::Error status_error(const Status& status, std::string entity = {}) {
  Code code = status.code();
  if (code == Code::kNoSpace) code = Code::kResourceError;
  if (code >= Code::kIoError) code = Code::kInternalError;
  v1::Error error;
  error.set_code(static_cast<std::uint32_t>(code));
  error.set_name(std::string(code_name(code)));
  error.set_entity(std::move(entity));
  error.set_text(status.message());
  if (status.cause() != nullptr) *error.mutable_cause() = *status.cause();
  return error;
}

/// Builds a wire error. Requires a `code` that the protocol defines.
inline v1::Error status_error(Code code, std::string entity, std::string text) {
  return status_error(Status(code, std::move(text)), std::move(entity));
}

/// Returns the error for an MQTT connection that a newer one has displaced. See v1::Fence.
inline Status connection_outdated() {
  return with_cause(Status(Code::kStaleEpoch, "a newer connection has the same client id"),
                    Cause::CONSUMER_DISPLACED, {"the session"});
}

/// Returns the outcome of a catalog operation that has failed.
inline v1::CatalogOutcome failed_outcome(Code code, std::string text) {
  v1::CatalogOutcome outcome;
  *outcome.mutable_error() = status_error(code, "", std::move(text));
  return outcome;
}

}  // namespace segue::node
