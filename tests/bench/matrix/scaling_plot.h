#pragma once

#include <array>
#include <cstdint>
#include <string>

#include "tests/bench/matrix/report.h"

namespace segue::bench {

inline constexpr std::array<std::uint32_t, 4> kScalingNodes = {1, 2, 4, 8};
/// Each node's share of one core. Eight nodes leave most of two cores to the router and clients.
inline constexpr int kScalingCpuPercent = 5;

/// Returns the name of the metric that holds the throughput of `nodes` nodes.
std::string scaling_metric(std::uint32_t nodes);

/// Draws throughput against node count as SVG. Requires a metric for each of kScalingNodes.
std::string scaling_plot(const Results& results);

}  // namespace segue::bench
