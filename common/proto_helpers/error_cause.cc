#include "common/proto_helpers/error_cause.h"

namespace segue {

Status with_cause(const Status& error, Cause::Reason reason,
                  std::initializer_list<std::string_view> arguments) {
  auto cause = std::make_shared<Cause>();
  cause->set_reason(reason);
  for (const std::string_view argument : arguments) cause->add_arguments(std::string(argument));
  return Status(error.code(), error.message(), std::move(cause));
}

}  // namespace segue
