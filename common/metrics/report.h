#pragma once

#include <prometheus/metric_family.h>

#include <concepts>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "common/metrics/histogram.h"

namespace segue::metrics {

/// The response to one scrape. Declare a metric with gauge() or counter(), and then add its series:
///
///     report.gauge("segue_node_links", "Open links.").add(2, {{"kind", "router"}});
///
/// docs/reference/metrics.md must list every metric. Not thread-safe.
class Report {
 public:
  using Labels = std::vector<prometheus::ClientMetric::Label>;

  /// `member` is the id of this node or router. It labels every series.
  explicit Report(std::string member) : member_(std::move(member)) {}

  Report& gauge(std::string_view name, std::string_view help);
  Report& counter(std::string_view name, std::string_view help);
  /// Adds a series to the metric that was declared last.
  Report& add(double value, Labels labels = {});
  Report& add(std::integral auto value, Labels labels = {}) {
    return add(static_cast<double>(value), std::move(labels));
  }
  void histogram(std::string_view name, std::string_view help, const Histogram& values);
  /// Adds the series of `other`, which may declare some of the same metrics.
  void append(const Report& other);

  /// Returns the report in Prometheus's text format.
  std::string text() const;

 private:
  Report& declare(std::string_view name, std::string_view help, prometheus::MetricType type);

  const std::string member_;
  std::vector<prometheus::MetricFamily> families_;
};

}  // namespace segue::metrics
