#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "segue/placement.h"

namespace segue::cli {

/// Lists the steps of `change`, with a table of its `moves` and an estimate of their duration.
std::string change_text(const client::ClusterChange& change,
                        const std::vector<client::PlannedMove>& moves);

/// Returns the same information as one line of JSON. See docs/reference/cli.md for `state`.
std::string change_json(const client::ClusterChange& change,
                        const std::vector<client::PlannedMove>& moves, std::string_view state);

}  // namespace segue::cli
