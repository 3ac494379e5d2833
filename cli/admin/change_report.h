#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "segue/v1/client.pb.h"

namespace segue::cli {

/// Lists the steps of `change`, with a table of the moves of its `plan`, an estimate of their
/// duration, and the nodes' loads before and after them.
std::string change_text(const v1::ClusterChange& change, const v1::ClusterChangeOk& plan);

/// Returns the same information as one line of JSON. See docs/reference/cli.md for `state`.
std::string change_json(const v1::ClusterChange& change, const v1::ClusterChangeOk& plan,
                        std::string_view state);

/// Returns the moves of `plan`.
std::vector<v1::PlannedMove> moves_of(const v1::ClusterChangeOk& plan);

}  // namespace segue::cli
