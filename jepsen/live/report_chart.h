#pragma once

// The drawing of the report: everything that happened, on one axis of time.

#include <string>

#include "jepsen/live/timeline.h"

namespace lignum::jepsen {

// Returns an SVG element. Its parts have the classes of report.cc.
[[nodiscard]] std::string draw_timeline(const Timeline& timeline);

}  // namespace lignum::jepsen
