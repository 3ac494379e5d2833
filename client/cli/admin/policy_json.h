#pragma once

#include "common/text/json_output.h"
#include "segue/cluster.h"

namespace segue::cli {

/// Writes `policy` in the JSON form used by `segue policy list` and definitions files.
void write_policy(JsonWriter& json, const client::PolicyDescription& policy);

}  // namespace segue::cli
