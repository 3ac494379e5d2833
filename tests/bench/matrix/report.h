#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "common/base/status.h"

namespace segue::bench {

/// The limit that a metric should stay within.
struct Target {
  std::string relation;  // ">=", "<=", or empty if the metric has no target
  double limit = 0;
};

inline Target at_least(double limit) {
  return {">=", limit};
}
inline Target at_most(double limit) {
  return {"<=", limit};
}

/// One measured quantity, with its value in every round (repetition of the benchmark).
struct Metric {
  std::string name;  // ends with the unit, e.g. "copied, MiB"
  Target target;
  std::vector<double> rounds;
};

/// The metrics of one benchmark. A benchmark that was not run has none.
struct Results {
  std::string name;
  std::string description;
  std::string origin;  // the commit, date, command and machine of the run
  std::vector<Metric> metrics;
  std::string plot = {};  // SVG of the last round, if the benchmark draws one; not stored in JSON

  /// Appends this round's `value` to the metric called `metric_name`, creating it if needed.
  void record(const std::string& metric_name, double value, const Target& target = {});
};

/// The raw data of all benchmarks.
struct Report {
  std::vector<Results> benchmarks;

  /// Takes the results of each benchmark that was not run from the report `earlier`.
  void complete_from(const Report& earlier);
};

/// Returns the median. Requires at least one value.
double median(std::vector<double> values);

/// Returns "met" if every round reaches the target and "missed" if none does. Returns
/// "inconclusive" if the rounds disagree or there are fewer than three, and "" if there is no
/// target.
std::string_view verdict(const Metric& metric);

/// Formats the report as Markdown tables with each metric's median and individual measurements.
std::string report_to_markdown(const Report& report);

/// Serializes the report as JSON, keeping the full precision of the values.
std::string report_to_json(const Report& report);

/// Parses the output of report_to_json(). Returns CORRUPTION for any other input.
Result<Report> report_from_json(std::string_view text);

}  // namespace segue::bench
