#include "tests/bench/matrix/scaling_plot.h"

#include <fmt/core.h>

#include <algorithm>
#include <cmath>
#include <string_view>

#include "common/text/number_format.h"

namespace segue::bench {
namespace {

const std::vector<double>& scaling_rounds(const Results& results, std::uint32_t nodes) {
  const auto metric = std::ranges::find(results.metrics, scaling_metric(nodes), &Metric::name);
  SEGUE_CHECK(metric != results.metrics.end());
  return metric->rounds;
}

std::string svg_text(long x, long y, std::string_view anchor, std::string_view text) {
  return fmt::format("<text x='{}' y='{}' text-anchor='{}'>{}</text>\n", x, y, anchor, text);
}

}  // namespace

std::string scaling_metric(std::uint32_t nodes) {
  return counted(nodes, "node") + ", messages/s";
}

std::string scaling_plot(const Results& results) {
  constexpr int kGridLines = 5;
  const std::uint32_t most = kScalingNodes.back();
  const double linear = most * median(scaling_rounds(results, 1));
  const double highest = std::max(linear, std::ranges::max(scaling_rounds(results, most)));
  const double step = 5000 * std::ceil(highest / kGridLines / 5000);
  const auto x = [&](double nodes) { return std::lround(80 + 530 * nodes / most); };
  const auto y = [&](double rate) { return std::lround(340 - 270 * rate / (step * kGridLines)); };

  std::string svg =
      "<svg xmlns='http://www.w3.org/2000/svg' width='640' height='390' font-family='sans-serif' "
      "font-size='13'>\n<rect width='640' height='390' fill='white'/>\n";
  svg += svg_text(320, 24, "middle",
                  fmt::format("Messages per second, with each node limited to {} % of one core",
                              kScalingCpuPercent));
  svg += svg_text(320, 44, "middle",
                  "Dots: every round. Solid line: median. Dashed line: linear scaling.");
  svg += svg_text(345, 380, "middle", "nodes");
  for (int line = 0; line <= kGridLines; ++line) {
    svg += fmt::format("<path d='M{} {}H{}' stroke='#ddd'/>\n", x(0), y(line * step), x(most));
    svg += svg_text(x(0) - 8, y(line * step) + 4, "end", grouped(std::llround(line * step)));
  }
  svg += fmt::format("<path d='M{} {}L{} {}' stroke='#888' stroke-dasharray='5'/>\n", x(0), y(0),
                     x(most), y(linear));
  std::string medians;
  for (const std::uint32_t nodes : kScalingNodes) {
    svg += svg_text(x(nodes), y(0) + 20, "middle", std::to_string(nodes));
    medians += fmt::format("{},{} ", x(nodes), y(median(scaling_rounds(results, nodes))));
    for (const double rate : scaling_rounds(results, nodes)) {
      svg += fmt::format("<circle cx='{}' cy='{}' r='3' fill='#16c'/>\n", x(nodes), y(rate));
    }
  }
  return svg +
         fmt::format("<polyline points='{}' fill='none' stroke='#16c' stroke-width='2'/>\n</svg>\n",
                     medians);
}

}  // namespace segue::bench
