#pragma once

#include <string>
#include <vector>

#include "common/definitions/definitions.h"
#include "segue/v1/client.pb.h"

namespace segue {

/// A binding or a permission that `definitions import --prune` removes.
struct Removal {
  std::string vhost;
  std::string text;  // the label that objects_of() gives the object
  v1::Request request;
};

/// Returns the bindings and permissions of `current` that `document` no longer has.
///
/// Covers only the kinds that the document lists, in the virtual hosts that it names. A binding
/// counts only if the document declares its destination, and that is neither temporary nor an MQTT
/// client's. Skips the permissions of `caller`. `home` is the virtual host that labels omit.
std::vector<Removal> plan_pruning(const ReadDefinitions& document, const Definitions& current,
                                  const std::string& home, const std::string& caller);

}  // namespace segue
