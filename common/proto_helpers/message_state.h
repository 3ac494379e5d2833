#pragma once

#include <string_view>

#include "segue/v1/shared.pb.h"

namespace segue {

/// Returns the name by which the command and the API show a browsed message's state.
constexpr std::string_view state_name(v1::BrowseOk::State state) {
  if (state == v1::BrowseOk::STATE_UNSETTLED) return "unsettled";
  return state == v1::BrowseOk::STATE_IN_BACKOFF ? "backoff" : "ready";
}

}  // namespace segue
