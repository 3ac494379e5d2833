#include "common/metrics/report.h"

#include <prometheus/text_serializer.h>

#include <algorithm>
#include <limits>

namespace segue::metrics {

Report& Report::declare(std::string_view name, std::string_view help, prometheus::MetricType type) {
  families_.push_back({std::string(name), std::string(help), type, {}});
  return *this;
}

Report& Report::gauge(std::string_view name, std::string_view help) {
  return declare(name, help, prometheus::MetricType::Gauge);
}

Report& Report::counter(std::string_view name, std::string_view help) {
  return declare(name, help, prometheus::MetricType::Counter);
}

Report& Report::add(double value, Labels labels) {
  prometheus::ClientMetric& series = families_.back().metric.emplace_back();
  series.label = std::move(labels);
  series.label.insert(series.label.begin(), {"member", member_});
  // The serializer reads the field that matches the metric's type.
  series.gauge.value = series.counter.value = value;
  return *this;
}

void Report::histogram(std::string_view name, std::string_view help, const Histogram& values) {
  declare(name, help, prometheus::MetricType::Histogram).add(0);
  prometheus::ClientMetric::Histogram& series = families_.back().metric.back().histogram;
  const auto& bounds = Histogram::kBoundsMicroseconds;
  for (std::size_t bucket = 0; bucket <= bounds.size(); ++bucket) {
    series.sample_count += values.count(bucket);
    series.bucket.push_back({series.sample_count, bucket < bounds.size()
                                                      ? static_cast<double>(bounds[bucket]) / 1e6
                                                      : std::numeric_limits<double>::infinity()});
  }
  series.sample_sum = values.sum_seconds();
}

void Report::append(const Report& other) {
  for (const prometheus::MetricFamily& family : other.families_) {
    const auto same = std::ranges::find(families_, family.name, &prometheus::MetricFamily::name);
    if (same == families_.end()) {
      families_.push_back(family);
    } else {
      same->metric.insert(same->metric.end(), family.metric.begin(), family.metric.end());
    }
  }
}

std::string Report::text() const {
  return prometheus::TextSerializer().Serialize(families_);
}

}  // namespace segue::metrics
