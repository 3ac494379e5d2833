#include "router/publish/extra_keys.h"

#include <fmt/format.h>

#include <string>

namespace segue::router {

Status read_extra_keys(v1::MessageHeader& header) {
  const auto& fields = header.properties().headers();
  for (const std::string name : {"CC", "BCC"}) {
    const auto found = fields.find(name);
    if (found == fields.end()) continue;
    if (!found->second.has_array_value()) {
      return Status(Code::kPreconditionFailed,
                    fmt::format("the header {} must be an array of routing keys", name));
    }
    for (const v1::FieldValue& key : found->second.array_value().values()) {
      if (key.has_string_value()) header.add_extra_routing_keys(key.string_value());
    }
  }
  return {};
}

}  // namespace segue::router
