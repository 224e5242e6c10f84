#include "jepsen/live/report_chart.h"

#include <fmt/format.h>

#include <algorithm>
#include <cmath>
#include <cstddef>
#include <cstdint>
#include <iterator>
#include <map>
#include <ranges>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "jepsen/live/report_canvas.h"
#include "jepsen/live/timeline.h"

namespace lignum::jepsen {

namespace {

// The chart's tracks of time spans: pauses, faults and leaders.

constexpr std::size_t kGroupsMax = 32;
// Further faults that overlap are drawn over those of the last row.
constexpr std::size_t kFaultRowsMax = 4;
// Limit on the spans in all leader tracks together. With many groups, longer spans are merged.
constexpr double kLeaderSpansMax = 9'000;
// With up to this many faults, labels may be drawn between the bars.
constexpr std::size_t kNamedFaultsMax = 60;
constexpr double kFaultHeight = 18;
constexpr double kLeaderHeight = 12;

// Estimates the width of a text in pixels, erring on the large side.
double text_width(std::string_view text) { return 7.5 * static_cast<double>(text.size()); }

// Faults that do not overlap, in the order of time.
using FaultRow = std::vector<const FaultInterval*>;

struct FaultTrack {
  std::string_view name;
  std::vector<FaultRow> rows;

  void add(const FaultInterval& fault) {
    auto row = std::ranges::find_if(
        rows, [&](const FaultRow& faults) { return faults.back()->to <= fault.from; });
    if (row == rows.end() && rows.size() < kFaultRowsMax) row = rows.insert(row, FaultRow());
    (row == rows.end() ? rows.back() : *row).push_back(&fault);
  }
};

// In the order in which the kinds first happened.
std::vector<FaultTrack> fault_tracks(const Timeline& timeline) {
  std::vector<const FaultInterval*> faults;
  faults.reserve(timeline.faults.size());
  for (const FaultInterval& fault : timeline.faults) faults.push_back(&fault);
  std::ranges::sort(faults, {}, [](const FaultInterval* fault) { return fault->from; });
  std::vector<FaultTrack> tracks;
  for (const FaultInterval* fault : faults) {
    auto track = std::ranges::find(tracks, fault->name, &FaultTrack::name);
    if (track == tracks.end()) track = tracks.insert(track, {.name = fault->name, .rows = {}});
    track->add(*fault);
  }
  return tracks;
}

// A label and its position relative to the left end of a bar.
struct FaultLabel {
  std::string_view text;
  double left = 0;
};

// Puts the target inside the bar, or after it if there is space before the next bar. Falls back to
// the node number, or to no label.
FaultLabel fault_label(std::string_view target, double width, double space) {
  constexpr double kNumberWidth = 14;
  if (text_width(target) < width) return {.text = target, .left = 5};
  if (text_width(target) < space) return {.text = target, .left = width + 3};
  if (width < kNumberWidth || target_class(target) == "other") return {};
  return {.text = target.substr(target.rfind(' ') + 1), .left = 5};
}

void draw_fault(const FaultInterval& fault, double next, Canvas& canvas) {
  constexpr double kThin = 10;
  const double left = canvas.x(fault.from);
  const double width = std::max(canvas.x(fault.to) - left, 2.0);
  canvas.add(R"(<rect class="fault {}{}" x="{:.1f}" y="{}" width="{:.1f}" height="{}">)",
             target_class(fault.target), width < kThin ? " thin" : "", left, canvas.y() + 1, width,
             kFaultHeight - 3);
  canvas.add("<title>{}, {}\n{} to {} ({})</title></rect>", escaped(fault.name),
             escaped(fault.target), moment_text(fault.from), moment_text(fault.to),
             length_text(fault.to - fault.from));
  const FaultLabel label = fault_label(fault.target, width, next - left - width);
  if (label.text.empty()) return;
  canvas.add(R"(<text class="target" x="{:.1f}" y="{}">{}</text>)", left + label.left,
             canvas.y() + kFaultHeight - 6, escaped(label.text));
}

// With `crowded` there are too many bars for names between them.
void draw_fault_row(const FaultRow& row, bool crowded, Canvas& canvas) {
  OverdrawFilter covered(canvas.grain());
  for (std::size_t i = 0; i < row.size(); ++i) {
    if (covered.hides(row[i]->from, row[i]->to)) continue;
    const double next = i + 1 < row.size() ? canvas.x(row[i + 1]->from) : Canvas::kWidth;
    draw_fault(*row[i], crowded ? 0 : next, canvas);
  }
  canvas.skip(kFaultHeight);
}

std::string node_legend(const Timeline& timeline) {
  std::string legend;
  for (std::uint32_t node = 1; node <= std::min(timeline.nodes, 7U); ++node) {
    legend += legend_entry(node_class(node), "node " + std::to_string(node));
  }
  return legend;
}

void draw_leader(const LeaderSpan& span, Canvas& canvas) {
  constexpr double kNumberWidth = 18;
  const double left = canvas.x(span.from);
  const double width = std::max(canvas.x(span.to) - left, 1.0);
  const double middle = canvas.y() + kLeaderHeight / 2;
  const std::string colour = node_class(span.node);
  canvas.add(R"(<path class="{}" d="M{:.1f},{}h{:.1f}">)", colour, left, middle, width);
  canvas.add("<title>group {}: node {} leads\n{} to {}</title></path>", span.group, span.node,
             moment_text(span.from), moment_text(span.to));
  if (width < kNumberWidth) return;
  canvas.add(R"(<text class="{}" x="{:.1f}" y="{}">{}</text>)", colour, left + 4, middle + 3.5,
             span.node);
}

void draw_pauses(const Timeline& timeline, Canvas& canvas) {
  std::vector<Pause> pauses = timeline.pauses;
  std::ranges::sort(pauses, {}, &Pause::from);
  canvas.heading("Pauses", legend_entry("pause", "a shard had no acknowledgement for over 1 s"));
  OverdrawFilter covered(canvas.grain());
  for (const Pause& pause : pauses) {
    if (covered.hides(pause.from, pause.to)) continue;
    const double left = canvas.x(pause.from);
    canvas.add(R"(<rect class="pause" x="{:.1f}" y="{}" width="{:.1f}" height="12">)", left,
               canvas.y(), std::max(canvas.x(pause.to) - left, 1.5));
    canvas.add("<title>no acknowledgement for {}\n{} to {}</title></rect>",
               length_text(pause.to - pause.from), moment_text(pause.from), moment_text(pause.to));
  }
  canvas.skip(12);
}

// Draws one track per kind of fault. Overlapping faults of one kind are stacked.
void draw_faults(const Timeline& timeline, Canvas& canvas) {
  canvas.heading("Faults", node_legend(timeline) + legend_entry("other", "several or none"));
  const bool crowded = timeline.faults.size() > kNamedFaultsMax;
  for (const FaultTrack& track : fault_tracks(timeline)) {
    canvas.track_name(track.name, canvas.y() + kFaultHeight / 2 - 1);
    for (const FaultRow& row : track.rows) draw_fault_row(row, crowded, canvas);
  }
}

// Draws one track for each of the first 32 groups.
void draw_leaders(const Timeline& timeline, Canvas& canvas) {
  std::map<std::uint32_t, std::vector<LeaderSpan>> groups;
  for (const LeaderSpan& span : timeline.leaders) groups[span.group].push_back(span);
  const std::size_t drawn = std::min(groups.size(), kGroupsMax);
  canvas.heading(drawn == groups.size() ? "Leader of each group"
                                        : "Leaders of the first " + std::to_string(drawn) + " of " +
                                              std::to_string(groups.size()) + " groups");
  canvas.add(R"(<g class="leaders" stroke-width="{}">)", kLeaderHeight);
  const double grain =
      std::max(canvas.grain(), canvas.duration() * static_cast<double>(drawn) / kLeaderSpansMax);
  for (auto& [group, spans] : groups | std::views::take(kGroupsMax)) {
    std::ranges::sort(spans, {}, &LeaderSpan::from);
    canvas.track_name("group " + std::to_string(group), canvas.y() + kLeaderHeight / 2);
    OverdrawFilter covered(grain);
    for (const LeaderSpan& span : spans) {
      if (!covered.hides(span.from, span.to)) draw_leader(span, canvas);
    }
    canvas.skip(kLeaderHeight + 2);
  }
  canvas.add("</g>");
}

// The charts of the workload in the report: acknowledged appends per second, and their latency.

constexpr std::size_t kColumnsMax = 1'200;
constexpr double kRateHeight = 100;
constexpr double kLatencyHeight = 130;

// One or more seconds, merged.
struct Column {
  double from = 0;
  double to = 0;
  SecondStats sum;

  [[nodiscard]] double acked_rate() const { return static_cast<double>(sum.acked) / (to - from); }
  [[nodiscard]] double read_rate() const { return static_cast<double>(sum.read) / (to - from); }
};

Column merge(std::span<const SecondStats> seconds, std::size_t first) {
  Column column{.from = static_cast<double>(first),
                .to = static_cast<double>(first + seconds.size()),
                .sum = {}};
  double weighted = 0;
  for (const SecondStats& second : seconds) {
    column.sum.acked += second.acked;
    column.sum.failed += second.failed;
    column.sum.unknown += second.unknown;
    column.sum.read += second.read;
    column.sum.p99_ms = std::max(column.sum.p99_ms, second.p99_ms);
    column.sum.max_ms = std::max(column.sum.max_ms, second.max_ms);
    weighted += second.p50_ms * static_cast<double>(second.acked);
  }
  if (column.sum.acked > 0) column.sum.p50_ms = weighted / static_cast<double>(column.sum.acked);
  return column;
}

std::vector<Column> merge_columns(std::span<const SecondStats> seconds) {
  const std::size_t length =
      std::max<std::size_t>(1, (seconds.size() + kColumnsMax - 1) / kColumnsMax);
  std::vector<Column> columns;
  for (std::size_t first = 0; first < seconds.size(); first += length) {
    const std::size_t count = std::min(length, seconds.size() - first);
    columns.push_back(merge(seconds.subspan(first, count), first));
  }
  return columns;
}

// A value and its position above the bottom of a chart, as a fraction of the height.
struct Scale {
  double lower = 0;
  double upper = 1;

  [[nodiscard]] double part(double value) const {
    return std::clamp((value - lower) / (upper - lower), 0.0, 1.0);
  }
};

// Upright bars, one for each column.
class Bars {
 public:
  Bars(const Canvas& canvas, double height) : canvas_(canvas), height_(height) {}

  void add(const Column& column, double lower, double upper) {
    const double base = canvas_.y() + height_;
    const double left = canvas_.x(column.from);
    path_ += fmt::format("M{:.1f},{:.1f}V{:.1f}H{:.1f}V{:.1f}", left, base - lower * height_,
                         base - upper * height_, canvas_.x(column.to), base - lower * height_);
  }
  [[nodiscard]] std::string draw(std::string_view css_class) const {
    return fmt::format(R"(<path class="{}" d="{}"/>)", css_class, path_);
  }

 private:
  const Canvas& canvas_;
  double height_;
  std::string path_;
};

void draw_level(std::string_view label, double middle, Canvas& canvas) {
  canvas.add(R"(<path class="level" d="M{},{:.1f}H{}"/>)", Canvas::kLeft, middle, Canvas::kRight);
  canvas.track_name(label, middle);
}

// The smallest of 1, 2, 5, 10, 20... that is not below the value.
double round_up(double value) {
  const double unit = std::pow(10, std::floor(std::log10(std::max(value, 1.0))));
  for (const double factor : {1, 2, 5}) {
    if (value <= factor * unit) return factor * unit;
  }
  return 10 * unit;
}

void draw_rate(const std::vector<Column>& columns, Canvas& canvas) {
  double highest = 0;
  for (const Column& column : columns) highest = std::max(highest, column.acked_rate());
  const Scale scale{.lower = 0, .upper = round_up(highest)};
  Bars bars(canvas, kRateHeight);
  for (const Column& column : columns) bars.add(column, 0, scale.part(column.acked_rate()));
  for (const double part : {0.0, 0.5, 1.0}) {
    const auto value = static_cast<std::uint64_t>(std::llround(part * scale.upper));
    draw_level(count_text(value), canvas.y() + kRateHeight * (1 - part), canvas);
  }
  canvas.add("{}", bars.draw("rate"));
  canvas.skip(kRateHeight);
}

// From the power of ten below the lowest median to the one above the longest latency.
Scale latency_scale(const std::vector<Column>& columns) {
  double lowest = 1;
  double highest = 10;
  for (const Column& column : columns) {
    if (column.sum.p50_ms > 0) lowest = std::min(lowest, column.sum.p50_ms);
    highest = std::max(highest, column.sum.max_ms);
  }
  return {.lower = std::max(std::floor(std::log10(lowest)), -3.0),
          .upper = std::ceil(std::log10(highest))};
}

void draw_latency(const std::vector<Column>& columns, Canvas& canvas) {
  const Scale scale = latency_scale(columns);
  const auto part = [&](double ms) { return scale.part(std::log10(std::max(ms, 1e-3))); };
  Bars highest(canvas, kLatencyHeight);
  Bars p99(canvas, kLatencyHeight);
  Bars p50(canvas, kLatencyHeight);
  for (const Column& column : columns) {
    if (column.sum.acked == 0) continue;
    const double median = part(column.sum.p50_ms);
    highest.add(column, part(column.sum.p99_ms), part(column.sum.max_ms));
    p99.add(column, median, part(column.sum.p99_ms));
    p50.add(column, median - 1 / kLatencyHeight, median + 1 / kLatencyHeight);
  }
  for (int step = 0; scale.lower + step <= scale.upper; ++step) {
    const double power = scale.lower + step;
    const double middle = canvas.y() + kLatencyHeight * (1 - scale.part(power));
    draw_level(latency_text(std::pow(10, power)), middle, canvas);
  }
  canvas.add("{}{}{}", highest.draw("max"), p99.draw("p99"), p50.draw("p50"));
  canvas.skip(kLatencyHeight);
}

// Invisible columns over both charts, which provide tooltips.
void draw_names(const std::vector<Column>& columns, double top, Canvas& canvas) {
  canvas.add(R"(<g class="columns">)");
  for (const Column& column : columns) {
    const double left = canvas.x(column.from);
    canvas.add(R"(<path d="M{:.1f},{}V{}H{:.1f}V{}"><title>{}: )", left, top, canvas.y(),
               canvas.x(column.to), top, clock_text(column.from));
    canvas.add("{:.0f} acknowledged/s, {:.0f} read/s", column.acked_rate(), column.read_rate());
    const SecondStats& sum = column.sum;
    if (sum.failed + sum.unknown > 0) {
      canvas.add("\n{} failed, {} with unknown outcome", sum.failed, sum.unknown);
    }
    if (sum.acked > 0) {
      canvas.add("\np50 {}, p99 {}, max {}", latency_text(sum.p50_ms), latency_text(sum.p99_ms),
                 latency_text(sum.max_ms));
    }
    canvas.add("</title></path>");
  }
  canvas.add("</g>");
}

// Draws both charts. Long runs have columns of several seconds: the mean of the rates, the mean of
// the medians, and the worst of the other latencies.
void draw_load(const Timeline& timeline, Canvas& canvas) {
  const std::vector<Column> columns = merge_columns(timeline.seconds);
  canvas.heading("Acknowledged appends per second");
  const double top = canvas.y();
  draw_rate(columns, canvas);
  canvas.heading("Time until an acknowledgement", legend_entry("p50", "p50") +
                                                      legend_entry("p99", "up to p99") +
                                                      legend_entry("max", "up to the longest"));
  draw_latency(columns, canvas);
  draw_names(columns, top, canvas);
}

// Two rows for milestone labels, and one for the axis labels.
constexpr double kRow = 16;
constexpr double kTop = 3 * kRow;

// Returns the seconds between two axis ticks.
double tick_length(double duration) {
  constexpr double kTicksMax = 14;
  for (const double length : {1, 2, 5, 10, 30, 60, 120, 300, 600, 1'800}) {
    if (duration / length <= kTicksMax) return length;
  }
  return 3'600 * std::ceil(duration / 3'600 / kTicksMax);
}

// Grid lines through all tracks.
std::string draw_ticks(const Canvas& canvas) {
  std::string svg;
  const double length = tick_length(canvas.duration());
  for (int step = 0; step * length <= canvas.duration(); ++step) {
    const double tick = step * length;
    fmt::format_to(std::back_inserter(svg), R"(<path class="tick" d="M{:.1f},{}V{:.1f}"/>)",
                   canvas.x(tick), kTop, canvas.y() - kRow);
  }
  return svg;
}

// The times of these lines, above and below.
void draw_times(Canvas& canvas) {
  const double length = tick_length(canvas.duration());
  for (int step = 0; step * length <= canvas.duration(); ++step) {
    const double tick = step * length;
    for (const double y : {kTop - 5, canvas.y() - 3}) {
      canvas.add(R"(<text class="tick" x="{:.1f}" y="{:.1f}">{}</text>)", canvas.x(tick), y,
                 clock_text(tick));
    }
  }
}

// One path: pauses of several shards that overlap do not add up to a darker colour.
std::string draw_pause_bands(const Timeline& timeline, const Canvas& canvas) {
  std::vector<Pause> pauses = timeline.pauses;
  std::ranges::sort(pauses, {}, &Pause::from);
  OverdrawFilter covered(canvas.grain());
  std::string path;
  for (const Pause& pause : pauses) {
    if (covered.hides(pause.from, pause.to)) continue;
    const double left = canvas.x(pause.from);
    fmt::format_to(std::back_inserter(path), "M{:.1f},{}H{:.1f}V{:.1f}H{:.1f}z", left, kTop,
                   std::max(canvas.x(pause.to), left + 1), canvas.y() - kRow, left);
  }
  return fmt::format(R"(<path class="band" d="{}"/>)", path);
}

// Draws a milestone of the run: a line through all tracks, labeled on its left in one of two rows.
void draw_moment(std::string_view name, double at, int row, Canvas& canvas) {
  const double x = canvas.x(at);
  const double top = kRow * row;
  canvas.add(R"(<path class="moment" d="M{:.1f},{}V{:.1f}"/>)", x, top + 2, canvas.y() - kRow);
  canvas.add(R"(<text class="moment" x="{:.1f}" y="{}">{} {}</text>)", x - 5, top + 12, name,
             moment_text(at));
}

}  // namespace

std::string draw_timeline(const Timeline& timeline) {
  Canvas canvas(std::max({timeline.duration, static_cast<double>(timeline.seconds.size()), 1.0}));
  canvas.skip(kTop);
  draw_pauses(timeline, canvas);
  draw_faults(timeline, canvas);
  draw_leaders(timeline, canvas);
  draw_load(timeline, canvas);
  canvas.skip(kRow + 6);
  // The later label goes in the upper row, where it does not cross the earlier line.
  if (timeline.recovered_at > 0) draw_moment("recovered", timeline.recovered_at, 0, canvas);
  if (timeline.healed_at > 0) draw_moment("faults end", timeline.healed_at, 1, canvas);
  draw_times(canvas);
  return canvas.finish(draw_pause_bands(timeline, canvas) + draw_ticks(canvas));
}

}  // namespace lignum::jepsen
