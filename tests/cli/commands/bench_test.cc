// Tests the `logctl bench` commands against a fake client.

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <chrono>
#include <optional>
#include <string>
#include <utility>

#include "cli/commands/bench.h"
#include "cli/output/exit_code.h"
#include "cli/output/terminal.h"
#include "raft/base/types.h"
#include "tests/cli/commands/command_fixture.h"

namespace lignum::cli::bench_test {

namespace {

using testing::HasSubstr;

TEST_F(CommandTest, BenchAppendMeasuresVerifiesAndCleansUp) {
  client_.node.groups = {{.group = GroupId(0)}, {.group = GroupId(1)}, {.group = GroupId(2)}};
  client_.node.data_directory = directory_ + "/data";
  Terminal terminal(ColorChoice::kNever);
  terminal.set_quiet();
  BenchAppendOptions options;
  options.matrix.groups = {2};
  options.matrix.in_flight = {4};
  options.matrix.duration = std::chrono::milliseconds(30);
  options.matrix.warmup = std::chrono::milliseconds(1);
  options.matrix.repeat = 2;
  options.matrix.format = ListFormat::kJson;
  options.baseline = false;
  options.verify = true;
  testing::internal::CaptureStdout();
  const auto outcome = run_bench_append(client_, terminal, "127.0.0.1:7400", options, interrupted_);
  const std::string out = testing::internal::GetCapturedStdout();
  ASSERT_TRUE(outcome) << outcome.error().message();
  EXPECT_THAT(out, HasSubstr("\"group_count\":2"));
  EXPECT_THAT(out, HasSubstr("\"lost\":0"));
  EXPECT_TRUE(client_.streams.empty());
}

TEST_F(CommandTest, BenchAppendWarnsIfBaselineMayUseAnotherDisk) {
  client_.node.groups = {{.group = GroupId(0)}, {.group = GroupId(1)}};
  client_.node.data_directory = "elsewhere/data";
  Terminal terminal(ColorChoice::kNever);
  terminal.set_quiet();
  BenchAppendOptions options;
  options.matrix.groups = {1};
  options.matrix.in_flight = {1};
  options.matrix.duration = std::chrono::milliseconds(10);
  options.matrix.warmup = std::chrono::milliseconds(1);
  options.matrix.repeat = 1;
  const auto warning = [&](const std::string& data, std::optional<std::string> baseline_dir) {
    client_.node.data_directory = data;
    options.baseline_dir = std::move(baseline_dir);
    testing::internal::CaptureStdout();
    testing::internal::CaptureStderr();
    const auto outcome =
        run_bench_append(client_, terminal, "127.0.0.1:7400", options, interrupted_);
    testing::internal::GetCapturedStdout();
    EXPECT_TRUE(outcome) << outcome.error().message();
    return testing::internal::GetCapturedStderr();
  };
  EXPECT_THAT(warning("elsewhere/data", std::nullopt),
              testing::AllOf(HasSubstr("different disks"), HasSubstr("--baseline-dir")));
  EXPECT_EQ(warning("elsewhere/data", directory_), "");
  EXPECT_EQ(warning(directory_ + "/data", std::nullopt), "");
}

TEST_F(CommandTest, BenchReadCountsValues) {
  client_.make("app");
  append("12345\n12345\n");
  Terminal terminal(ColorChoice::kNever);
  testing::internal::CaptureStdout();
  const auto outcome = run_bench_read(
      client_, terminal, {.stream = "app", .repeat = 2, .format = ListFormat::kJson}, interrupted_);
  EXPECT_EQ(outcome, ExitCode::kOk);
  terminal.flush();
  EXPECT_THAT(testing::internal::GetCapturedStdout(), HasSubstr("\"records\":2,\"bytes\":10"));
}

}  // namespace

}  // namespace lignum::cli::bench_test
