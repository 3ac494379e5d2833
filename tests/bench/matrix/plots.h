#pragma once

#include <array>
#include <cstdint>
#include <string>
#include <vector>

#include "tests/bench/matrix/results.h"

namespace segue::bench {

inline constexpr std::array<std::uint32_t, 4> kScalingNodes = {1, 2, 4, 8};
/// Each node's share of one core. Eight nodes leave most of two cores to the router and clients.
inline constexpr int kScalingCpuPercent = 5;

/// Returns the name of the metric that holds the throughput of `nodes` nodes.
std::string scaling_metric(std::uint32_t nodes);

/// Draws throughput against node count as SVG. Requires a metric for each of kScalingNodes.
std::string scaling_plot(const Results& results);

/// One curve of a time_plot(), with values at equal intervals.
struct Series {
  std::string name;
  std::vector<double> values;
};
/// Curves that share a vertical axis.
struct Panel {
  std::string title;
  std::vector<Series> series;  // at most three
};

/// Draws the panels below each other as SVG, over a time axis of `minutes`.
std::string time_plot(const std::vector<Panel>& panels, double minutes);

}  // namespace segue::bench
