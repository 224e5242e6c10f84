// Tests `jepsen live` itself: it passes a healthy cluster, detects lost records, and leaves no
// processes behind.

#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <signal.h>

#include <chrono>
#include <filesystem>
#include <sstream>
#include <string>
#include <utility>
#include <vector>

#include "jepsen/live/process.h"
#include "tests/e2e/support/eventually.h"

namespace lignum::cluster::jepsen_live_test {
namespace {

using testing::AnyOf;
using testing::Eq;
using testing::HasSubstr;

constexpr std::chrono::minutes kRunPatience{4};

// Runs in `directory`, which receives the report and the diagnostics of a failure.
ProcessOptions live(const TemporaryDirectory& directory, std::vector<std::string> words) {
  words.insert(words.begin(), {"jepsen", "live"});
  return {.command = std::move(words),
          .directory = directory.path(),
          .errors = directory.path() / "errors"};
}

std::string script(const std::string& name) {
  return LIGNUM_SOURCE_DIR "/jepsen/live/scripts/" + name;
}

// Counts the processes that have `variable` in their environment.
int count_processes(const std::string& variable) {
  int count = 0;
  for (const auto& entry : std::filesystem::directory_iterator("/proc")) {
    count += read_file(entry.path() / "environ").contains(variable) ? 1 : 0;
  }
  return count;
}

// Returns the verdict of a run and the findings that precede it. A failure must begin with these,
// because the summary of CI keeps only the start of its message.
std::string conclusion(const std::string& output) {
  std::istringstream lines(output);
  std::string findings;
  std::string verdict;
  for (std::string line; std::getline(lines, line);) {
    if (line.starts_with("seed ")) {
      verdict = line.substr(0, line.find(';'));
    } else if (!line.starts_with(' ')) {
      findings += line + ' ';
    }
  }
  return verdict + ": " + findings + '\n';
}

class Live : public testing::Test {
 protected:
  void SetUp() override {
    // A sanitizer must be the first library loaded, but fault injection uses a preloaded library.
    if (!kMemoryMeasurable) GTEST_SKIP() << "does not work with a sanitizer";
  }
};

TEST_F(Live, ClusterSurvivesEachKindOfFault) {
  const TemporaryDirectory directory;
  Process run(live(directory, {"--script", script("smoke"), "--seed", "1"}));
  run.exchange({}, kRunPatience);
  const auto ending = run.wait();
  ASSERT_TRUE(ending) << run.output();
  if (ending->exit_code != 0)
    FAIL() << conclusion(run.output()) << run.output() << read_file(directory.path() / "errors");
  EXPECT_TRUE(std::filesystem::exists(directory.path() / "report.html"));
}

TEST_F(Live, FeaturesWorkDuringFaults) {
  const bool has_kcat = run({.command = {"/usr/bin/env", "kcat", "-V"}}).exit_code == 0;
  const TemporaryDirectory directory;
  Process run(live(directory,
                   {"--script", script("features"), "--seed", "1", "--features",
                    has_kcat ? "all" : "users,compaction,erasure,disk-limit,tier,backups,alerts"}));
  run.exchange({}, kRunPatience);
  const auto ending = run.wait();
  ASSERT_TRUE(ending) << run.output();
  if (ending->exit_code != 0)
    FAIL() << conclusion(run.output()) << run.output() << read_file(directory.path() / "errors");
  for (const std::string feature :
       {"users", "compaction", "erasure", "disk-limit", "tier", "backups", "alerts"}) {
    EXPECT_THAT(run.output(), HasSubstr("\n" + feature + ": "));
  }
  EXPECT_EQ(run.output().contains("\nkafka: "), has_kcat);
}

TEST_F(Live, ClientsSucceedWhileALinkIsBroken) {
  const TemporaryDirectory directory;
  Process run(live(directory, {"--steady", "--script", script("steady"), "--seed", "1"}));
  run.exchange({}, kRunPatience);
  const auto ending = run.wait();
  ASSERT_TRUE(ending) << run.output();
  const std::string errors = read_file(directory.path() / "errors");
  if (errors.contains("--steady needs")) GTEST_SKIP() << "needs namespaces";
  if (run.output().contains("this machine stalled")) GTEST_SKIP() << run.output();
  if (ending->exit_code != 0) FAIL() << conclusion(run.output()) << run.output() << errors;
  EXPECT_THAT(run.output(), HasSubstr("\nlink: longest pause "));
}

TEST_F(Live, DetectsLostRecords) {
  // Occasionally the nodes detect the corruption. They then repair it from the third node, or halt
  // their groups, which ends the run with code 4 before the check. Neither tests the checker.
  constexpr int kAttempts = 4;
  std::string output;
  for (int attempt = 0; attempt < kAttempts && !output.contains("lost: "); ++attempt) {
    const TemporaryDirectory directory;
    Process run(live(directory, {"--script", script("lost-records"), "--seed", "1"}));
    run.exchange({}, kRunPatience);
    output = run.output();
    if (output.contains("skipped, not supported")) GTEST_SKIP() << "needs root and loop devices";
    const auto ending = run.wait();
    ASSERT_TRUE(ending) << output;
    const bool halted =
        read_file(directory.path() / "jepsen-live-1/node-1.log").contains(" is halted: ") ||
        read_file(directory.path() / "jepsen-live-1/node-2.log").contains(" is halted: ");
    if (halted && ending->exit_code == 4) continue;
    const int expected = output.contains("lost: ") ? 3 : 0;
    ASSERT_EQ(ending->exit_code, expected) << output << read_file(directory.path() / "errors");
  }
  EXPECT_THAT(output, HasSubstr("lost: "));
}

TEST_F(Live, InterruptedRunLeavesNoProcesses) {
  const TemporaryDirectory directory;
  const std::string variable = "LIGNUM_LIVE_TEST=" + directory.path().string();
  for (const int signal : {SIGINT, SIGKILL}) {
    ProcessOptions options = live(directory, {"--faults", "kill", "--seed", "1"});
    options.environment = {variable};
    Process run(options);
    ASSERT_TRUE(run.read_until("the faults begin")) << read_file(directory.path() / "errors");
    EXPECT_GT(count_processes(variable), 3);
    run.send_signal(signal);
    const auto ending = run.wait();
    ASSERT_TRUE(ending);
    EXPECT_THAT(signal == SIGINT ? ending->exit_code : ending->signal, AnyOf(Eq(130), Eq(SIGKILL)));
    // The kernel kills the remaining processes shortly afterwards.
    ASSERT_TRUE(eventually([&] { return count_processes(variable) == 0; }));
  }
}

}  // namespace
}  // namespace lignum::cluster::jepsen_live_test
