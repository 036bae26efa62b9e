#include "extension/http/plot.h"

#include <algorithm>

#include "extension/http/number_text.h"

namespace dqlite::extension::http {
namespace {

constexpr double kPlotHeight = 100;

std::string short_text(double value) {
  return rounded_text(value, value >= 100 || value == 0 ? 0 : 1);
}

}  // namespace

// Each value is a bar, one unit wide. The texts are outside the SVG, which is stretched to any width.
std::string plot(const char* title, const char* unit, const std::vector<std::optional<double>>& values,
                 size_t capacity) {
  double highest = 0;
  for (const std::optional<double>& value : values) highest = std::max(highest, value.value_or(0));
  std::string bars;
  for (size_t i = 0; i < values.size(); i++) {
    const double value = values[i].value_or(0);
    if (value == 0) continue;
    bars += "M" + std::to_string(capacity - values.size() + i) + " 100v-" +
            rounded_text(std::max(value / highest * kPlotHeight, 1.0), 1) + "h.8V100z";
  }
  const bool has_newest = !values.empty() && values.back().has_value();
  return std::string("<figure><figcaption>") + title + " <b>" +
         (has_newest ? short_text(values.back().value_or(0)) + unit : "&ndash;") +
         "</b></figcaption><svg role=\"img\" aria-label=\"" + title + "\" viewBox=\"0 0 " +
         std::to_string(capacity) + " 100\" preserveAspectRatio=\"none\"><path d=\"" + bars +
         "\"/></svg><small><span>5 minutes ago</span><span>highest: " + short_text(highest) + unit +
         "</span><span>now</span></small></figure>\n";
}

}  // namespace dqlite::extension::http
