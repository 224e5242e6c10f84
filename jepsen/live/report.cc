#include "jepsen/live/report.h"

#include <fmt/format.h>

#include <algorithm>
#include <cerrno>
#include <cstddef>
#include <cstdint>
#include <filesystem>
#include <fstream>
#include <ios>
#include <iterator>
#include <set>
#include <string>
#include <string_view>
#include <system_error>
#include <utility>
#include <vector>

#include "jepsen/live/report_canvas.h"
#include "jepsen/live/report_chart.h"
#include "jepsen/live/timeline.h"
#include "raft/base/error.h"

namespace lignum::jepsen {

namespace {

// n0 to n6 are the colours of nodes. They stay apart for colour-blind readers; the first three
// nodes have the ones that differ most.
inline constexpr std::string_view kReportStyle = R"css(
:root { color-scheme: light dark;
  --page: #fbfbfa; --card: #fff; --ink: #1b2027; --soft: #5d6672; --line: #e3e5e8;
  --good: #0a7560; --bad: #c2321a; --pause: #e2705c; --band: rgb(226 112 92 / .17);
  --far: #c9d3dd; --near: #93a8bc; --other: #8a929c; }
@media (prefers-color-scheme: dark) { :root {
  --page: #14171b; --card: #1c2026; --ink: #e8eaed; --soft: #9aa4b0; --line: #2f353d;
  --good: #3fc1a3; --bad: #ff7a5f; --pause: #dd6a56; --band: rgb(221 106 86 / .24);
  --far: #3a4653; --near: #5f7891; --other: #7d8792; } }
.n1 { --node: #4a90d9; --on: #fff } .n2 { --node: #f0b02e; --on: #1b2027 }
.n3 { --node: #9c4a87; --on: #fff } .n4 { --node: #86dcd4; --on: #1b2027 }
.n5 { --node: #6f6a1c; --on: #fff } .n6 { --node: #4546a8; --on: #fff }
.n0 { --node: #b9a394; --on: #1b2027 } .other { --node: var(--other) }
* { box-sizing: border-box }
body { margin: 0 auto; padding: 28px 32px 48px; max-width: 1440px; background: var(--page);
  color: var(--ink); font: 15px/1.45 system-ui, "Segoe UI", Roboto, "DejaVu Sans", sans-serif }
h1 { display: flex; gap: 16px; align-items: center; margin: 0 0 18px; font-size: 30px;
  line-height: 1.2; letter-spacing: -.01em; text-wrap: balance }
h1 svg { flex: none; width: 44px; height: 44px; fill: none; stroke: var(--card); stroke-width: 4 }
h1 circle { stroke: none; fill: var(--good) } .failed h1 circle { fill: var(--bad) }
.failed h1 { color: var(--bad) }
h2 { margin: 34px 0 10px; font-size: 18px }
dl { display: flex; flex-wrap: wrap; gap: 10px 40px; margin: 0 0 18px }
dt { color: var(--soft); font-size: 13px } dd { margin: 0; font-size: 19px; font-weight: 600 }
dd small { display: block; color: var(--soft); font-size: 13px; font-weight: 400 }
a { color: inherit }
code { font: 13px/1.5 ui-monospace, Menlo, Consolas, "DejaVu Sans Mono", monospace }
.command code { padding: 5px 10px; border: 1px solid var(--line); border-radius: 6px;
  background: var(--card); user-select: all; overflow-wrap: anywhere }
.card { margin-top: 20px; padding: 14px 18px; border: 1px solid var(--line); border-radius: 10px;
  background: var(--card); overflow-x: auto }
.card svg { display: block; width: 100%; min-width: 900px; font-size: 11.5px; fill: var(--ink) }
.heading { font-size: 13px; font-weight: 600 }
.heading tspan { fill: var(--soft); font-size: 12px; font-weight: 400 }
.heading .key { fill: var(--node); font-size: 14px }
.track { text-anchor: end; fill: var(--soft) }
text.tick { text-anchor: middle; fill: var(--soft); paint-order: stroke; stroke: var(--card);
  stroke-width: 5 } path.tick, .level { stroke: var(--line) }
text.moment { text-anchor: end; font-weight: 600 }
path.moment { stroke: var(--ink); stroke-width: 1.5; stroke-dasharray: 5 3 }
.band { fill: var(--band) } .pause { --node: var(--pause); fill: var(--pause) }
.fault { fill: var(--node); fill-opacity: .38; stroke: var(--node) } .thin { fill-opacity: 1 }
.leaders path { stroke: var(--node) } .leaders [class^=n] { fill: var(--on); font-size: 10px }
.target, .moment, .leaders text { pointer-events: none }
.rate, .p50, .p99, .max { shape-rendering: crispEdges }
.rate { fill: var(--near) } .p50 { --node: var(--ink); fill: var(--ink) }
.p99 { --node: var(--near); fill: var(--near) } .max { --node: var(--far); fill: var(--far) }
.columns path { fill: transparent }
table { width: 100%; border-collapse: collapse; font-variant-numeric: tabular-nums }
th { color: var(--soft); font-size: 13px; font-weight: 400; text-align: left }
th, td { padding: 5px 16px 5px 0; border-bottom: 1px solid var(--line) }
tr:last-child td { border: 0 } .number { text-align: right } td:last-child { width: 45% }
td i { display: inline-block; height: 10px; margin-right: 8px; background: var(--pause) }
.dot { width: 10px; border-radius: 2px; background: var(--node) }
.note { color: var(--soft); font-size: 13px }
.violations li { margin: 8px 0; white-space: pre-wrap; overflow-wrap: anywhere }
#name { position: fixed; padding: 6px 10px; border-radius: 6px; background: var(--ink);
  color: var(--page); font-size: 13px; white-space: pre; pointer-events: none }
#hair { position: fixed; width: 1px; background: var(--ink); opacity: .5; pointer-events: none }
)css";

// Shows tooltips immediately, and a vertical line through all tracks at the pointer.
inline constexpr std::string_view kReportScript = R"js(
const drawing = document.querySelector('.card svg');
const [name, hair] = ['name', 'hair'].map(id => document.getElementById(id));
for (const title of drawing.querySelectorAll('title')) {
  title.parentNode.named = title.textContent;
  title.remove();
}
drawing.addEventListener('pointermove', event => {
  const box = drawing.getBoundingClientRect();
  hair.hidden = false;
  hair.style.cssText = `left:${event.clientX}px;top:${box.top}px;height:${box.height}px`;
  name.hidden = !event.target.named;
  name.textContent = event.target.named ?? '';
  const left = Math.min(event.clientX + 14, innerWidth - name.offsetWidth - 8);
  name.style.cssText = `left:${left}px;top:${event.clientY + 16}px`;
});
drawing.addEventListener('pointerleave', () => { name.hidden = hair.hidden = true; });
)js";

// The page says how many more there are.
constexpr std::size_t kTableRowsMax = 200;
constexpr std::size_t kViolationsMax = 50;
// Bytes of one violation.
constexpr std::size_t kViolationMax = 4'000;

double length(const Pause& pause) { return pause.to - pause.from; }

// 0 without a pause.
double longest(const std::vector<Pause>& pauses) {
  double result = 0;
  for (const Pause& pause : pauses) result = std::max(result, length(pause));
  return result;
}

// A fault, and the length of the longest pause that overlaps it, in seconds. 0 without a pause.
struct FaultEffect {
  const FaultInterval* fault = nullptr;
  double pause = 0;
};

// The worst faults first.
std::vector<FaultEffect> effects(const Timeline& timeline) {
  std::vector<FaultEffect> result;
  for (const FaultInterval& fault : timeline.faults) {
    FaultEffect effect{.fault = &fault};
    for (const Pause& pause : timeline.pauses) {
      const bool overlaps = pause.from <= fault.to && fault.from <= pause.to;
      if (overlaps) effect.pause = std::max(effect.pause, length(pause));
    }
    result.push_back(effect);
  }
  std::ranges::sort(result, {}, [](const FaultEffect& effect) {
    return std::pair(-effect.pause, effect.fault->from);
  });
  return result;
}

std::string fact(std::string_view name, std::string_view value, std::string_view more) {
  return fmt::format("<div><dt>{}</dt><dd>{}<small>{}</small></dd></div>\n", name, value, more);
}

std::string recovery(const Timeline& timeline) {
  if (timeline.healed_at <= 0) return fact("Recovery", "&ndash;", "the faults did not end");
  if (timeline.recovered_at <= 0) return fact("Recovery", "none", "not before the end of the run");
  return fact("Recovery", length_text(timeline.recovered_at - timeline.healed_at),
              "after the end of all faults");
}

std::string summary(const Timeline& timeline) {
  SecondStats sum;
  for (const SecondStats& second : timeline.seconds) {
    sum.acked += second.acked;
    sum.failed += second.failed;
    sum.unknown += second.unknown;
  }
  std::set<std::uint32_t> groups;
  for (const LeaderSpan& span : timeline.leaders) groups.insert(span.group);
  const std::string broken = timeline.violations.empty()
                                 ? ""
                                 : fact("Violations", count_text(timeline.violations.size()),
                                        "<a href=\"#violations\">listed below</a>");
  return "<dl>\n" + broken + fact("Seed", std::to_string(timeline.seed), "") +
         fact("Run", length_text(timeline.duration),
              fmt::format("{} nodes, {} groups", timeline.nodes, groups.size())) +
         fact("Faults", count_text(timeline.faults.size()), "") +
         fact("Acknowledged appends", count_text(sum.acked),
              fmt::format("{} failed, {} with unknown outcome", count_text(sum.failed),
                          count_text(sum.unknown))) +
         fact("Longest pause",
              timeline.pauses.empty() ? "none" : length_text(longest(timeline.pauses)),
              "without an acknowledgement on a shard") +
         recovery(timeline) + "</dl>\n";
}

std::string features(const Timeline& timeline) {
  if (timeline.features.empty()) return "";
  std::string html = "<h2>Features</h2>\n<ul>\n";
  for (const FeatureSummary& feature : timeline.features) {
    html += fmt::format("<li><b>{}</b>: {}</li>\n", escaped(feature.name), escaped(feature.counts));
  }
  return html + "</ul>\n";
}

std::string header(const Timeline& timeline) {
  return fmt::format(
      R"(<h1><svg viewBox="0 0 44 44"><circle cx="22" cy="22" r="22"/><path d="{}"/></svg>{}</h1>)"
      "\n{}<p class=\"command\">Run it again: <code>{}</code></p>\n",
      timeline.clean ? "M12 23l7 7 13-15" : "M14 14l16 16M30 14l-16 16", escaped(timeline.verdict),
      summary(timeline), escaped(timeline.command));
}

// Never splits a UTF-8 sequence.
std::string_view beginning(std::string_view text) {
  std::size_t end = std::min(text.size(), kViolationMax);
  while (end > 0 && end < text.size() && (static_cast<unsigned char>(text[end]) & 0xC0U) == 0x80U) {
    --end;
  }
  return text.substr(0, end);
}

std::string violations(const Timeline& timeline) {
  const auto& all = timeline.violations;
  if (all.empty()) return "";
  std::string html = fmt::format(
      "<h2 id=\"violations\">Violations: {}</h2>\n<ol class=\"violations\">\n", all.size());
  for (std::size_t i = 0; i < std::min(all.size(), kViolationsMax); ++i) {
    const std::string_view text = beginning(all[i]);
    fmt::format_to(std::back_inserter(html), "<li><code>{}{}</code></li>\n", escaped(text),
                   text.size() < all[i].size() ? "&hellip;" : "");
  }
  html += "</ol>\n";
  if (all.size() > kViolationsMax) {
    html +=
        fmt::format("<p class=\"note\">{} more are not listed.</p>\n", all.size() - kViolationsMax);
  }
  return html;
}

std::string fault_row(const FaultEffect& effect, double longest_pause) {
  const FaultInterval& fault = *effect.fault;
  constexpr double kBarWidth = 300;
  const std::string pause = effect.pause > 0 ? fmt::format("<i style=\"width:{:.0f}px\"></i>{}",
                                                           effect.pause / longest_pause * kBarWidth,
                                                           length_text(effect.pause))
                                             : "none";
  return fmt::format(
      "<tr><td>{}</td><td><i class=\"dot {}\"></i>{}</td><td class=\"number\">{}</td>"
      "<td class=\"number\">{}</td><td>{}</td></tr>\n",
      escaped(fault.name), target_class(fault.target), escaped(fault.target),
      moment_text(fault.from), length_text(fault.to - fault.from), pause);
}

std::string fault_table(const Timeline& timeline) {
  const std::vector<FaultEffect> all = effects(timeline);
  if (all.empty()) return "";
  std::string html =
      "<h2>Faults by their longest pause</h2>\n<div class=\"card\"><table>\n"
      "<tr><th>fault</th><th>target</th><th class=\"number\">began at</th>"
      "<th class=\"number\">lasted</th><th>longest pause</th></tr>\n";
  const double longest_pause = longest(timeline.pauses);
  for (std::size_t i = 0; i < std::min(all.size(), kTableRowsMax); ++i) {
    html += fault_row(all[i], longest_pause);
  }
  html += "</table></div>\n<p class=\"note\">A pause counts for every fault that it overlaps.";
  if (all.size() > kTableRowsMax) {
    html += fmt::format(" {} more faults are not listed; none had a longer pause.",
                        all.size() - kTableRowsMax);
  }
  return html + "</p>\n";
}

std::string page(const Timeline& timeline) {
  return fmt::format(
      "<!DOCTYPE html>\n<html lang=\"en\"{}>\n<meta charset=\"utf-8\">\n"
      "<meta name=\"viewport\" content=\"width=device-width\">\n"
      "<title>{}: seed {}</title>\n<style>{}</style>\n"
      "{}<div class=\"card\">{}</div>\n{}{}{}"
      "<div id=\"hair\" hidden></div><div id=\"name\" hidden></div>\n"
      "<script>{}</script>\n</html>\n",
      timeline.clean ? "" : " class=\"failed\"", timeline.clean ? "Clean" : "Failed", timeline.seed,
      kReportStyle, header(timeline), draw_timeline(timeline), violations(timeline),
      features(timeline), fault_table(timeline), kReportScript);
}

}  // namespace

Result<void> write_report(const Timeline& timeline, const std::filesystem::path& path) {
  const std::string text = page(timeline);
  errno = 0;
  std::ofstream file(path, std::ios::binary | std::ios::trunc);
  file << text;
  if (file.flush()) return {};
  return fail(Errc::kIo, fmt::format("cannot write the report {}: {}", path.string(),
                                     std::generic_category().message(errno)));
}

}  // namespace lignum::jepsen
