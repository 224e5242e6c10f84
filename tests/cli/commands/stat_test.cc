// Tests the health reporting of `logctl stat`.

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "cli/output/exit_code.h"
#include "raft/base/types.h"
#include "tests/cli/commands/command_fixture.h"

namespace lignum::cli {

namespace {

using testing::HasSubstr;

TEST_F(CommandTest, StatIsUnhealthyOnFullDiskOrCorruption) {
  client_.node.groups.push_back({.group = GroupId(1), .role = "leader"});
  EXPECT_EQ(logctl({"stat"}).outcome, ExitCode::kOk);
  client_.node.disk_full = true;
  const Run full = logctl({"stat"});
  EXPECT_EQ(full.outcome, ExitCode::kUnhealthy);
  EXPECT_THAT(full.out, HasSubstr("DISK FULL"));
  client_.node.disk_full = false;
  client_.node.groups[0].corruption = "segment 3: bad frame at 4096";
  EXPECT_EQ(logctl({"stat", "-o", "json"}).outcome, ExitCode::kUnhealthy);
}

}  // namespace

}  // namespace lignum::cli
