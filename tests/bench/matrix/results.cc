#include "tests/bench/matrix/results.h"

#include <algorithm>
#include <nlohmann/json.hpp>

namespace segue::bench {

void Results::record(const std::string& metric_name, double value) {
  auto metric = std::ranges::find(metrics, metric_name, &Metric::name);
  if (metric == metrics.end()) metric = metrics.insert(metric, Metric{metric_name, {}});
  metric->rounds.push_back(value);
}

std::string Results::to_json() const {
  nlohmann::ordered_json section = {{"name", name}, {"description", description}, {"plot", plot}};
  for (const Metric& metric : metrics) section["rows"][metric.name]["Segue"] = metric.rounds;
  return section.dump();
}

}  // namespace segue::bench
