#pragma once

// Text formatting and SVG drawing helpers for the HTML report (report.h) that `jepsen live` writes
// after a fault-injection run against real server processes.

#include <fmt/format.h>

#include <cstdint>
#include <iterator>
#include <string>
#include <string_view>
#include <utility>

namespace lignum::jepsen {

// Replaces the characters that have a meaning in HTML, also inside attributes.
[[nodiscard]] std::string escaped(std::string_view text);

// Formats a count with thousands separators: "1,234,567".
[[nodiscard]] std::string count_text(std::uint64_t count);
// Formats a time since the start of the run: "4:07", "1:04:07".
[[nodiscard]] std::string clock_text(double seconds);
// Like clock_text(), with tenths of a second: "4:07.3".
[[nodiscard]] std::string moment_text(double seconds);
// A length of time in seconds: "4.2 s", "5 min 3 s", "2 h 0 min".
[[nodiscard]] std::string length_text(double seconds);
// A latency: "0.84 ms", "12 ms", "1.3 s".
[[nodiscard]] std::string latency_text(double ms);

// The CSS class with the colour of a node. Colours repeat after seven nodes.
[[nodiscard]] std::string node_class(std::uint32_t node);
// Returns the CSS class for the target of a fault: node_class() if the target names a single node
// ("node 2"), else "other".
[[nodiscard]] std::string target_class(std::string_view target);

// Accumulates the SVG markup of a chart, from top to bottom. The chart consists of tracks:
// horizontal rows that share one time axis. Lengths are pixels on a page 1240 wide; the browser
// scales them.
class Canvas {
 public:
  static constexpr double kWidth = 1240;
  // The x coordinates of the start and the end of the time axis.
  static constexpr double kLeft = 112;
  static constexpr double kRight = kWidth - 26;

  // An axis of `duration` seconds.
  explicit Canvas(double duration) : duration_(duration) {}

  [[nodiscard]] double duration() const { return duration_; }
  // Returns the x coordinate of a time, clamped to the run.
  [[nodiscard]] double x(double seconds) const;
  // How many seconds a pixel covers. Things that lie closer together need not all be drawn.
  [[nodiscard]] double grain() const { return duration_ / (kRight - kLeft); }
  // The y coordinate at which the next element starts. skip() moves it down.
  [[nodiscard]] double y() const { return y_; }
  void skip(double height) { y_ += height; }

  // Draws a heading for the following tracks. `legend` is markup from legend_entry().
  void heading(std::string_view name, std::string_view legend = "");
  // Draws the label to the left of a track, whose vertical center is `middle`.
  void track_name(std::string_view name, double middle);

  // Appends formatted SVG markup, without escaping it.
  template <class... Args>
  void add(fmt::format_string<Args...> format, Args&&... args) {
    fmt::format_to(std::back_inserter(svg_), format, std::forward<Args>(args)...);
  }

  // Returns the complete SVG element. The markup `under` is its background layer.
  [[nodiscard]] std::string finish(std::string_view under) const;

 private:
  double duration_;
  double y_ = 0;
  std::string svg_;
};

// A coloured square with its meaning.
[[nodiscard]] std::string legend_entry(std::string_view css_class, std::string_view meaning);

// Detects spans that would only redraw covered pixels. Spans must be passed in time order.
class OverdrawFilter {
 public:
  // `grain` is the number of seconds per pixel (Canvas::grain()).
  explicit OverdrawFilter(double grain) : grain_(grain) {}

  // True if the span adds nothing to the spans before it. Otherwise it counts as drawn.
  bool hides(double from, double to);

 private:
  double grain_;
  double until_ = -1;
};

}  // namespace lignum::jepsen
