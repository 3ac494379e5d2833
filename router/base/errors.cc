#include "router/base/errors.h"

#include "common/rules/catalog_checks.h"

namespace segue::router {

v1::Error make_error(Code code, std::string_view entity, std::string text) {
  v1::Error error;
  error.set_code(static_cast<std::uint32_t>(code));
  error.set_name(std::string(code_name(code)));
  if (is_utf8(entity)) error.set_entity(std::string(entity));
  error.set_text(std::move(text));
  return error;
}

v1::Error make_error(const Status& status, std::string_view entity) {
  v1::Error error = make_error(status.code(), entity, status.message());
  if (status.cause() != nullptr) *error.mutable_cause() = *status.cause();
  return error;
}

bool is_retryable(Code code, const Cause& cause) {
  switch (cause.reason()) {
    case Cause::ROUTER_SHUTDOWN:
    case Cause::QUEUE_RESTARTED:
    case Cause::CONNECTION_LIMIT:
      return true;
    case Cause::CONSUMER_LIMIT:
      return false;
    default:
      return is_temporary(code) || code == Code::kResourceError;
  }
}

bool is_retryable(const Status& error) {
  const Cause* const cause = error.cause();
  return is_retryable(error.code(), cause != nullptr ? *cause : Cause::default_instance());
}

Status no_such_object(std::string_view kind, std::string_view name) {
  const std::string object = std::string(kind) + " " + quoted_name(name);
  return with_cause(Status(Code::kNotFound, "no " + object), Cause::NO_SUCH_OBJECT, {object});
}

}  // namespace segue::router
