#pragma once

#include <string>
#include <vector>

namespace segue::bench {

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
