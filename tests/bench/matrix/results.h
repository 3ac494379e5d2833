#pragma once

#include <string>
#include <vector>

namespace segue::bench {

/// One measured quantity, with its value in every round (repetition of the benchmark).
struct Metric {
  std::string name;  // ends with the unit, e.g. "copied, MiB"
  std::vector<double> rounds;
};

/// The metrics of one benchmark.
struct Results {
  std::string name;
  std::string description;
  std::vector<Metric> metrics = {};
  std::string plot = {};  // SVG, if the benchmark draws one

  /// Appends this round's `value` to the metric called `metric_name`, creating it if needed.
  void record(const std::string& metric_name, double value);

  /// Returns one line of JSON, in the format that tests/bench/report.py reads.
  std::string to_json() const;
};

}  // namespace segue::bench
