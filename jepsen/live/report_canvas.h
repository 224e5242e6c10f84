#pragma once

// Text formatting and SVG drawing helpers for the HTML report.

#include <fmt/format.h>

#include <cstdint>
#include <iterator>
#include <string>
#include <string_view>
#include <utility>

namespace lignum::jepsen {

// Replaces the characters that have a meaning in HTML, also inside attributes.
[[nodiscard]] std::string escaped(std::string_view text);

// "1,234,567"
[[nodiscard]] std::string count_text(std::uint64_t count);
// A moment of the run in seconds: "4:07", "1:04:07".
[[nodiscard]] std::string clock_text(double seconds);
// The same with tenths: "4:07.3".
[[nodiscard]] std::string moment_text(double seconds);
// A length of time in seconds: "4.2 s", "5 min 3 s", "2 h 0 min".
[[nodiscard]] std::string length_text(double seconds);
// A latency: "0.84 ms", "12 ms", "1.3 s".
[[nodiscard]] std::string latency_text(double ms);

// The CSS class with the colour of a node. Colours repeat after seven nodes.
[[nodiscard]] std::string node_class(std::uint32_t node);
// The class of the node if the target of a fault is a single one ("node 2"), else "other".
[[nodiscard]] std::string target_class(std::string_view target);

// Accumulates SVG markup. Lengths are pixels on a page 1240 wide; the browser scales them.
class Canvas {
 public:
  static constexpr double kWidth = 1240;
  static constexpr double kLeft = 112;
  static constexpr double kRight = kWidth - 26;

  // An axis of `duration` seconds.
  explicit Canvas(double duration) : duration_(duration) {}

  [[nodiscard]] double duration() const { return duration_; }
  // Returns the x coordinate of a time, clamped to the run.
  [[nodiscard]] double x(double seconds) const;
  // How many seconds a pixel covers. Things that lie closer together need not all be drawn.
  [[nodiscard]] double grain() const { return duration_ / (kRight - kLeft); }
  // The upper end of what is drawn next.
  [[nodiscard]] double y() const { return y_; }
  void skip(double height) { y_ += height; }

  // Starts a section with its name, followed by `legend`, which is markup (legend_entry).
  void heading(std::string_view name, std::string_view legend = "");
  // Draws the label to the left of a track, whose vertical center is `middle`.
  void track_name(std::string_view name, double middle);

  template <class... Args>
  void add(fmt::format_string<Args...> format, Args&&... args) {
    fmt::format_to(std::back_inserter(svg_), format, std::forward<Args>(args)...);
  }

  // Returns the whole element, with `under` below everything drawn so far.
  [[nodiscard]] std::string finish(std::string_view under) const;

 private:
  double duration_;
  double y_ = 0;
  std::string svg_;
};

// A coloured square with its meaning.
[[nodiscard]] std::string legend_entry(std::string_view css_class, std::string_view meaning);

// Detects spans that would only redraw covered pixels. Spans must be passed in time order.
class Covered {
 public:
  explicit Covered(double grain) : grain_(grain) {}

  // True if the span adds nothing to the spans before it. Otherwise it counts as drawn.
  bool hides(double from, double to);

 private:
  double grain_;
  double until_ = -1;
};

}  // namespace lignum::jepsen
