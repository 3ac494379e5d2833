#pragma once

#include <chrono>
#include <optional>
#include <string_view>

#include "common/base/status.h"
#include "common/config/config.h"

namespace segue {

/// The meaning of the setting moves.automatic.
struct AutomaticMoves {
  /// If unset, the moves are on in a cluster with replicas.
  std::optional<bool> is_on;
  /// How long an overload must last. All other times of the balancer are multiples of it.
  std::chrono::milliseconds period = std::chrono::minutes(5);
};

/// Parses "on", "off", "true", "false", a period or an empty text. Fails with INVALID_CONFIG.
Result<AutomaticMoves> parse_automatic_moves(std::string_view text);

/// Requires a validated configuration.
inline AutomaticMoves automatic_moves(const ClusterConfig& config) {
  return parse_automatic_moves(config.moves.automatic).value();
}

}  // namespace segue
