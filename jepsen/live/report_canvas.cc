#include "jepsen/live/report_canvas.h"

#include <fmt/format.h>

#include <algorithm>
#include <cmath>
#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>

#include "storage/text/encoding.h"

namespace lignum::jepsen {

namespace {

std::string clock_of(long seconds) {
  const long minutes = seconds / 60;
  return minutes < 60 ? fmt::format("{}:{:02}", minutes, seconds % 60)
                      : fmt::format("{}:{:02}:{:02}", minutes / 60, minutes % 60, seconds % 60);
}

}  // namespace

std::string escaped(std::string_view text) {
  std::string result;
  result.reserve(text.size());
  for (const char c : text) {
    switch (c) {
      case '&':
        result += "&amp;";
        break;
      case '<':
        result += "&lt;";
        break;
      case '>':
        result += "&gt;";
        break;
      case '"':
        result += "&quot;";
        break;
      case '\'':
        result += "&#39;";
        break;
      default:
        result += c;
    }
  }
  return result;
}

std::string count_text(std::uint64_t count) {
  std::string text = std::to_string(count);
  for (std::size_t at = text.size(); at > 3;) {
    at -= 3;
    text.insert(at, ",");
  }
  return text;
}

std::string clock_text(double seconds) { return clock_of(std::lround(std::floor(seconds))); }

std::string moment_text(double seconds) {
  const long tenths = std::lround(seconds * 10);
  return fmt::format("{}.{}", clock_of(tenths / 10), tenths % 10);
}

std::string length_text(double seconds) {
  const long all = std::lround(seconds);
  if (all < 60) return fmt::format("{:.1f} s", seconds);
  if (all < 3600) return fmt::format("{} min {} s", all / 60, all % 60);
  return fmt::format("{} h {} min", all / 3600, all / 60 % 60);
}

std::string latency_text(double ms) {
  if (ms < 10) return fmt::format("{:.2g} ms", ms);
  if (ms < 1000) return fmt::format("{:.0f} ms", ms);
  return ms < 10'000 ? fmt::format("{:.2g} s", ms / 1000) : fmt::format("{:.0f} s", ms / 1000);
}

std::string node_class(std::uint32_t node) { return fmt::format("n{}", node % 7); }

std::string target_class(std::string_view target) {
  constexpr std::string_view kNode = "node ";
  if (!target.starts_with(kNode)) return "other";
  const auto node = parse_integer<std::uint32_t>(target.substr(kNode.size()));
  return node ? node_class(*node) : "other";
}

double Canvas::x(double seconds) const {
  return kLeft + (kRight - kLeft) * std::clamp(seconds / duration_, 0.0, 1.0);
}

void Canvas::heading(std::string_view name, std::string_view legend) {
  y_ += 34;
  add(R"(<text class="heading" x="0" y="{:.0f}">{}{}</text>)", y_ - 10, escaped(name), legend);
}

void Canvas::track_name(std::string_view name, double middle) {
  add(R"(<text class="track" x="{}" y="{:.1f}">{}</text>)", kLeft - 8, middle + 4, escaped(name));
}

std::string Canvas::finish(std::string_view under) const {
  return fmt::format(R"(<svg viewBox="0 0 {} {:.0f}" role="img" aria-label="Timeline">{}{}</svg>)",
                     kWidth, y_, under, svg_);
}

std::string legend_entry(std::string_view css_class, std::string_view meaning) {
  return fmt::format(R"(<tspan class="key {}" dx="14">&#9632;</tspan><tspan dx="4">{}</tspan>)",
                     css_class, escaped(meaning));
}

bool OverdrawFilter::hides(double from, double to) {
  if (to <= until_) return true;
  until_ = std::max(to, from + grain_);
  return false;
}

}  // namespace lignum::jepsen
