// Tests simulator runs in subprocesses: the reports of runs that complete and of runs that crash.

#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <signal.h>
#include <cstddef>

#include <atomic>
#include <csignal>
#include <string>
#include <vector>

#include "jepsen/mutants/mutant.h"
#include "jepsen/mutants/mutant_list.h"
#include "jepsen/run_in_subprocess.h"
#include "jepsen/seed_report.h"
#include "jepsen/seed_runner.h"
#include "jepsen/sim/env/world.h"
#include "jepsen/sim/run.h"
#include "jepsen/sim/run_plan.h"
#include "raft/base/check.h"
#include "raft/base/time.h"

namespace lignum::jepsen::seed_runner_test {
namespace {

using testing::AllOf;
using testing::HasSubstr;
using testing::StartsWith;

RunPlan short_plan() {
  RunPlan plan = draw_plan(7);
  plan.fault_duration = 5 * kSecond;
  return plan;
}

// A contradictory plan, which fails a CHECK in the simulator when the faults are healed.
RunPlan crashing_plan() {
  RunPlan plan = short_plan();
  // Shrinking repeats the run about 30 times.
  plan.fault_duration = 2 * kSecond;
  plan.faults.wipe = kSecond;
  plan.held_down = 1;
  return plan;
}
constexpr const char* kItsCheck = "CHECK failed: plan_.wipe == Duration::zero() || held == 0";

TEST(ReportLine, RoundTripsReport) {
  RunReport report = run_plan(short_plan(), nullptr);
  report.verdict = Verdict::kLiveness;
  report.what = "at 1.5 s: two\nlines";
  const RunReport parsed = parse_report(report_line(report));
  EXPECT_EQ(report_line(parsed), report_line(report));
  EXPECT_EQ(parsed.what, "at 1.5 s: two lines");
  EXPECT_EQ(parsed.trace_hash, report.trace_hash);
  EXPECT_EQ(parsed.faults, report.faults);
  EXPECT_EQ(parsed.buggify_points, report.buggify_points);
  ASSERT_FALSE(report.injected.empty());
  ASSERT_EQ(parsed.injected.size(), report.injected.size());
  EXPECT_EQ(parsed.injected.back().id, report.injected.back().id);
  EXPECT_EQ(parsed.injected.back().what, report.injected.back().what);
}

TEST(RunProcess, ReportsCauseOfDeath) {
  RunProcess killed([](int) { ::raise(SIGKILL); });
  EXPECT_FALSE(killed.read());
  EXPECT_EQ(killed.wait(), "signal 9 (Killed)");
  RunProcess checked([](int pipe) {
    send_line(pipe, "first");
    CHECK(pipe < 0);
  });
  std::vector<std::string> lines;
  while (const auto more = checked.read()) lines.insert(lines.end(), more->begin(), more->end());
  EXPECT_THAT(lines, testing::ElementsAre("first"));
  EXPECT_THAT(checked.wait(), StartsWith("CHECK failed: pipe < 0 at "));
}

TEST(SubprocessRunTest, MatchesInProcessRun) {
  EXPECT_EQ(report_line(run_in_subprocess(short_plan(), nullptr)),
            report_line(run_plan(short_plan(), nullptr)));
}

TEST(SingleRun, ReportsCrashWithTrace) {
  testing::internal::CaptureStdout();
  const int code = run_and_print(crashing_plan(), {.trace = true});
  const std::string reported = testing::internal::GetCapturedStdout();
  EXPECT_EQ(code, 5);
  EXPECT_THAT(reported, AllOf(HasSubstr(" phase    setup\n"), HasSubstr(" phase    calm\n"),
                              HasSubstr(std::string("\n  crash: ") + kItsCheck)));
  EXPECT_THAT(reported, HasSubstr(" fault    ")) << "ShrinksCrash has no fault to remove";
}

TEST(SingleRun, ShrinksCrash) {
  testing::internal::CaptureStdout();
  const int code = run_and_print(crashing_plan(), {.trace = true, .shrink = true});
  const std::string reported = testing::internal::GetCapturedStdout();
  EXPECT_EQ(code, 5);
  const std::size_t shrunk = reported.find("shrunk to:\n");
  ASSERT_NE(shrunk, std::string::npos);
  // Only the shrunk run is traced.
  EXPECT_GT(reported.find(" phase "), shrunk);
  EXPECT_THAT(reported.substr(shrunk), HasSubstr(" phase    calm\n"));
  // The crash needs no injected fault.
  EXPECT_THAT(reported.substr(shrunk), AllOf(HasSubstr(kItsCheck), Not(HasSubstr(" s: "))));
}

TEST(SingleRun, DoesNotShrinkCleanRun) {
  testing::internal::CaptureStdout();
  EXPECT_EQ(run_and_print(short_plan(), {.shrink = true}), 0);
  EXPECT_THAT(testing::internal::GetCapturedStdout(), HasSubstr("clean: nothing to shrink"));
}

TEST(SeedRunnerTest, ReportsPartialResultsWhenInterrupted) {
  const std::atomic<bool> interrupted{true};
  const SeedRunnerReport report =
      run_seeds({1, 2, 3, 4, 5, 6, 7, 8}, {.interrupted = &interrupted});
  EXPECT_TRUE(report.interrupted);
  EXPECT_LT(report.seeds, 8);
  EXPECT_THAT(report.failed, testing::IsEmpty());
}

TEST(MutantHunt, OnlyListedKillersDetectMutant) {
  const MutantDescription line{.mutant = Mutant::kNone,
                               .name = "none",
                               .place = "nowhere",
                               .bug = "none",
                               .killers = {"leads term #, which", "LogView::restore"}};
  const auto by = [&line](Verdict verdict, const char* what) {
    return detected_by(line, {.seed = 1, .verdict = verdict, .what = what});
  };
  EXPECT_EQ(by(Verdict::kSafety, "at 1.5 s: node 1, group 2: leads term 7, which node 10 led"),
            "leads term #, which");
  EXPECT_EQ(by(Verdict::kCrash, "CHECK failed: a at b.cc:17 (void LogView::restore())"),
            "LogView::restore");
  EXPECT_EQ(by(Verdict::kCrash, "signal 11 (Segmentation fault)"), "");
  EXPECT_EQ(by(Verdict::kLiveness, "at 1.5 s: a node does not serve"), "");
  EXPECT_EQ(by(Verdict::kSafety, "at 1.5 s: lost: shard 1/0 at 3"), "");
}

}  // namespace
}  // namespace lignum::jepsen::seed_runner_test
