#pragma once

// Draws the chart in the HTML report of `jepsen live` (report.h). The chart shows all events of a
// fault-injection run against real server processes on one time axis.

#include <string>

#include "jepsen/live/timeline.h"

namespace lignum::jepsen {

// Returns the chart as an SVG element. The element refers to CSS classes that the style sheet in
// report.cc defines.
[[nodiscard]] std::string draw_timeline(const Timeline& timeline);

}  // namespace lignum::jepsen
