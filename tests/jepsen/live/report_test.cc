// Tests the HTML report of a run against a live cluster.

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <cstddef>
#include <filesystem>
#include <fstream>
#include <ios>
#include <iterator>
#include <string>
#include <string_view>

#include "jepsen/live/report.h"
#include "jepsen/live/report_canvas.h"
#include "jepsen/live/timeline.h"
#include "raft/base/error.h"
#include "tests/jepsen/live/sample_timeline.h"

namespace lignum::jepsen::report_test {
namespace {

using testing::HasSubstr;
using testing::Not;

// Writes the report to the temporary directory, where it can be inspected, and returns its text.
std::string page_of(const Timeline& timeline, const std::string& name) {
  const std::filesystem::path path = std::filesystem::path(testing::TempDir()) / name;
  const Result<void> written = write_report(timeline, path);
  EXPECT_TRUE(written) << written.error().describe();
  std::ifstream file(path, std::ios::binary);
  return {std::istreambuf_iterator<char>(file), std::istreambuf_iterator<char>()};
}

std::size_t count(std::string_view text, std::string_view what) {
  std::size_t found = 0;
  for (std::size_t at = text.find(what); at != std::string_view::npos;
       at = text.find(what, at + 1)) {
    ++found;
  }
  return found;
}

TEST(LiveReport, RendersRun) {
  const Timeline run = sample_timeline({.seed = 7});
  const std::string page = page_of(run, "live_report.html");
  EXPECT_THAT(page, HasSubstr(run.verdict));
  EXPECT_THAT(page, HasSubstr(run.command));
  EXPECT_EQ(count(page, "<rect class=\"fault "), run.faults.size());
  EXPECT_EQ(count(page, " leads\n"), run.leaders.size());
  EXPECT_EQ(count(page, " acknowledged/s"), run.seconds.size());
  EXPECT_THAT(page, HasSubstr(">faults end 4:24.0<"));
  EXPECT_THAT(page, Not(HasSubstr("Violations")));
  // The page loads no external resources.
  for (const char* const link : {"://", "src=", "@import", "url("}) {
    EXPECT_THAT(page, Not(HasSubstr(link)));
  }
}

TEST(LiveReport, IsSmallForALongRun) {
  const Timeline run = sample_timeline({.seed = 3, .duration = 7'200, .faults = 400});
  const std::string page = page_of(run, "live_report_long.html");
  EXPECT_LT(page.size(), 2'000'000U);
  EXPECT_EQ(count(page, " acknowledged/s"), 1'200U);
  EXPECT_THAT(page, HasSubstr("200 more faults are not listed"));
}

// More events of every kind than a real cluster can produce.
TEST(LiveReport, SizeIsBoundedForAnyRun) {
  Timeline run = sample_timeline({.seed = 3, .duration = 7'200});
  for (double at = 0; at < run.duration; ++at) {
    run.faults.push_back({.name = "kill", .target = "node 1", .from = at, .to = at + 0.1});
    run.pauses.push_back({.from = at, .to = at + 1.1});
    for (unsigned group = 0; group < 40; ++group) {
      run.leaders.push_back({.group = group, .node = 1, .from = at, .to = at + 0.1});
    }
  }
  run.violations.assign(1'000, std::string(10'000, 'x'));
  EXPECT_LT(page_of(run, "live_report_full.html").size(), 2'000'000U);
}

TEST(LiveReport, EscapesViolations) {
  Timeline run = sample_timeline({.seed = 5});
  run.clean = false;
  run.verdict = "An acknowledged record was lost";
  run.violations = {
      "lost: shard 4, offset 81,220: acknowledged to producer 3 at 2:11.4, but the final log has "
      "another record there",
      "</code></script><b>order</b> & \"more\""};
  run.recovered_at = 0;
  const std::string page = page_of(run, "live_report_failed.html");
  EXPECT_THAT(page, HasSubstr("class=\"failed\""));
  EXPECT_THAT(page, HasSubstr("Violations: 2"));
  EXPECT_THAT(page,
              HasSubstr("&lt;/code&gt;&lt;/script&gt;&lt;b&gt;order&lt;/b&gt; &amp; &quot;more"));
  EXPECT_THAT(page, Not(HasSubstr("<b>order")));
  EXPECT_EQ(count(page, "</script>"), 1U);
}

TEST(LiveReport, ShowsLongestPausePerFault) {
  Timeline run{.duration = 60};
  run.faults = {{.name = "freeze", .target = "node 1", .from = 5, .to = 8},
                {.name = "kill", .target = "node 2", .from = 20, .to = 30},
                {.name = "partition", .target = "node 3", .from = 40, .to = 50}};
  // The first pause begins before the kill and ends during it. The last belongs to no fault.
  run.pauses = {{.from = 19, .to = 22.5}, {.from = 25, .to = 26.2}, {.from = 51, .to = 59}};
  const std::string page = page_of(run, "live_report_pauses.html");
  const std::string table = page.substr(page.find("<table>"));
  const std::size_t kill = table.find("<td>kill</td>");
  const std::size_t freeze = table.find("<td>freeze</td>");
  ASSERT_LT(kill, freeze) << "the worst fault comes first";
  EXPECT_THAT(table.substr(kill, freeze - kill), HasSubstr("</i>3.5 s</td>"));
  EXPECT_EQ(count(table, "<td>none</td>"), 2U);
}

TEST(LiveReport, EmptyRunHasNoNanOrInfinity) {
  const std::string page = page_of({}, "live_report_empty.html");
  const std::string drawing = page.substr(page.find("aria-label"));
  EXPECT_THAT(drawing, Not(testing::AnyOf(HasSubstr("nan"), HasSubstr("inf"))));
}

TEST(LiveReport, ReportsWriteError) {
  const Result<void> written = write_report({}, "/nowhere/report.html");
  ASSERT_FALSE(written);
  EXPECT_EQ(written.error().code(), Errc::kIo);
  EXPECT_THAT(written.error().message(), HasSubstr("/nowhere/report.html: No such file"));
}

TEST(LiveReport, PrintsTimesAndNumbers) {
  EXPECT_EQ(clock_text(247.9), "4:07");
  EXPECT_EQ(clock_text(3847), "1:04:07");
  EXPECT_EQ(moment_text(59.96), "1:00.0");
  EXPECT_EQ(length_text(4.25), "4.2 s");
  EXPECT_EQ(length_text(303), "5 min 3 s");
  EXPECT_EQ(length_text(7200), "2 h 0 min");
  EXPECT_EQ(count_text(999), "999");
  EXPECT_EQ(count_text(1234567), "1,234,567");
  EXPECT_EQ(latency_text(0.001), "0.001 ms");
  EXPECT_EQ(latency_text(1300), "1.3 s");
  EXPECT_EQ(target_class("node 2"), "n2");
  EXPECT_EQ(target_class("nodes 1, 2"), "other");
  EXPECT_EQ(target_class("node 1, 2"), "other");
}

}  // namespace
}  // namespace lignum::jepsen::report_test
