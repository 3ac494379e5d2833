#pragma once

#include <string>

#include "common/base/status.h"
#include "segue/v1/catalog.pb.h"

namespace segue {

/// Returns INVALID_CONFIG if only a newer release knows the kind of `change`, which is part of
/// `source`. Protobuf keeps such a change as an unknown field. An empty change has no effect.
inline Status check_known_change(const v1::CatalogChange& change, const std::string& source) {
  if (change.kind_case() != v1::CatalogChange::KIND_NOT_SET || change.ByteSizeLong() == 0)
    return {};
  return Status(Code::kInvalidConfig,
                source + " has a catalog change that Segue " SEGUE_VERSION
                         " does not know. Upgrade this program to the cluster's newest version");
}

}  // namespace segue
