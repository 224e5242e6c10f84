// Tests the health reporting of `logctl stat`.

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "cli/output/exit_code.h"
#include "raft/base/types.h"
#include "tests/cli/commands/command_fixture.h"

namespace lignum::cli::stat_test {

namespace {

using testing::HasSubstr;

TEST_F(CommandTest, StatIsUnhealthyOnFullDiskOrCorruption) {
  client_.node.groups.push_back({.group = GroupId(1), .role = "leader"});
  EXPECT_EQ(logctl({"stat"}).outcome, ExitCode::kOk);
  client_.node.disk_full = true;
  const Run full = logctl({"stat"});
  EXPECT_EQ(full.outcome, ExitCode::kUnhealthy);
  EXPECT_THAT(full.out, HasSubstr("ERROR disk_full"));
  client_.node.disk_full = false;
  client_.node.groups[0].corruption = "segment 3: bad frame at 4096";
  EXPECT_EQ(logctl({"stat", "-o", "json"}).outcome, ExitCode::kUnhealthy);
}

TEST_F(CommandTest, StatJsonHasSnakeCaseRolesAndPoolUnits) {
  client_.node.groups.push_back({.group = GroupId(1), .role = "pre-candidate"});
  client_.node.pools.resize(1);
  client_.node.pools[0].name = "memory";
  client_.node.pools[0].in_bytes = true;
  const Run run = logctl({"stat", "-o", "json"});
  EXPECT_THAT(run.out, HasSubstr(R"("role":"pre_candidate")"));
  EXPECT_THAT(run.out, HasSubstr(R"("pools":[{"name":"memory","unit":"bytes",)"));
}

}  // namespace

}  // namespace lignum::cli::stat_test
