#include "tests/bench/matrix/plots.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <cmath>
#include <string_view>

namespace segue::bench {
namespace {

std::string svg_text(long x, long y, std::string_view anchor, std::string_view text) {
  return fmt::format("<text x='{}' y='{}' text-anchor='{}'>{}</text>\n", x, y, anchor, text);
}

std::string svg_start(long height) {
  return fmt::format(
      "<svg xmlns='http://www.w3.org/2000/svg' width='640' height='{0}' font-family='sans-serif' "
      "font-size='13'>\n<rect width='640' height='{0}' fill='white'/>\n",
      height);
}

constexpr int kGridLines = 5;
constexpr long kPanelHeight = 230;

std::string svg_panel(const Panel& panel, long top, double minutes) {
  constexpr std::array kColors = {"#16c", "#d60", "#888"};
  double highest = 1;
  for (const Series& series : panel.series)
    highest = std::max(highest, std::ranges::max(series.values));
  const double unit = std::pow(10, std::floor(std::log10(highest / kGridLines)));
  const double step = unit * std::ceil(highest / kGridLines / unit);
  const auto x = [](double share) { return std::lround(60 + 555 * share); };
  const auto y = [&](double value) {
    return top + std::lround(200 - 160 * value / (step * kGridLines));
  };
  std::string svg = svg_text(x(0), top + 24, "start", panel.title);
  for (int line = 0; line <= kGridLines; ++line) {
    svg += fmt::format("<path d='M{} {}H{}' stroke='#ddd'/>\n", x(0), y(line * step), x(1));
    svg += svg_text(x(0) - 8, y(line * step) + 4, "end", fmt::format("{:g}", line * step));
    svg += svg_text(x(1.0 * line / kGridLines), y(0) + 18, "middle",
                    fmt::format("{:g} min", minutes * line / kGridLines));
  }
  for (std::size_t i = 0; i < panel.series.size(); ++i) {
    const auto& [name, values] = panel.series[i];
    std::string points;
    for (std::size_t at = 0; at < values.size(); ++at)
      points += fmt::format("{},{} ", x((at + 1.0) / values.size()), y(values[at]));
    svg += fmt::format("<polyline points='{}' fill='none' stroke='{}'/>\n", points, kColors.at(i));
    svg += fmt::format("<text x='{}' y='{}' fill='{}'>{}</text>\n", 380 + 80 * i, top + 24,
                       kColors.at(i), name);
  }
  return svg;
}

}  // namespace

std::string time_plot(const std::vector<Panel>& panels, double minutes) {
  std::string svg = svg_start(kPanelHeight * std::ssize(panels));
  for (long i = 0; i < std::ssize(panels); ++i)
    svg += svg_panel(panels[i], kPanelHeight * i, minutes);
  return svg + "</svg>\n";
}

}  // namespace segue::bench
