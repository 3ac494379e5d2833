#pragma once

#include <string>
#include <string_view>

#include "common/base/status.h"

namespace segue {

/// Returns the text of deploy/debian/cluster.yaml, which the build embeds.
std::string_view packaged_config();

/// Returns the YAML configuration of the default broker, which has one router and one node on
/// loopback. It is the Debian package's, except for the cluster's name and the memory limit.
/// `segue-server` runs it if there is no file, and `segue cluster init` starts from it.
Result<std::string> default_broker_yaml();

}  // namespace segue
