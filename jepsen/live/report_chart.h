#pragma once

// Draws the report's chart, which shows all events of a run on one time axis.

#include <string>

#include "jepsen/live/timeline.h"

namespace lignum::jepsen {

// Returns an SVG element. Its parts have the classes of report.cc.
[[nodiscard]] std::string draw_timeline(const Timeline& timeline);

}  // namespace lignum::jepsen
