// Tests reading memory and CPU limits from cgroups, and dividing the memory into budgets.

#include "server/process/resource_limits.h"

#include <gtest/gtest.h>

#include <cstddef>
#include <cstdint>
#include <filesystem>
#include <fstream>
#include <optional>
#include <string>

#include "tests/support/temporary_directory.h"

namespace lignum::server::memory_plan_test {
namespace {

constexpr std::uint64_t kMiB = std::uint64_t{1} << 20;

class MemoryLimitTest : public ::testing::Test {
 protected:
  void SetUp() override { write("proc/meminfo", "MemTotal:        1048576 kB\nMemFree: 1 kB\n"); }
  void write(const std::string& file, const std::string& text) {
    const std::filesystem::path path = root_ / file;
    std::filesystem::create_directories(path.parent_path());
    std::ofstream(path) << text;
  }
  [[nodiscard]] std::uint64_t limit() const { return memory_limit(root_) / kMiB; }

  const TemporaryDirectory scratch_;
  const std::filesystem::path root_ = scratch_.path();
};

TEST_F(MemoryLimitTest, UsesPhysicalMemoryWithoutCgroups) {
  EXPECT_EQ(limit(), 1024U);
  std::filesystem::remove_all(root_ / "proc");
  EXPECT_EQ(memory_limit(root_), 0U);
}

TEST_F(MemoryLimitTest, CgroupV2UsesLowestAncestorLimit) {
  write("proc/self/cgroup", "0::/system.slice/logd.service\n");
  write("proc/self/mountinfo", "30 23 0:26 / /sys/fs/cgroup rw,nosuid - cgroup2 cgroup2 rw\n");
  write("sys/fs/cgroup/system.slice/logd.service/memory.max", "max\n");
  EXPECT_EQ(limit(), 1024U);
  write("sys/fs/cgroup/system.slice/memory.max", "268435456\n");
  EXPECT_EQ(limit(), 256U);
  write("sys/fs/cgroup/system.slice/logd.service/memory.high", "134217728\n");
  EXPECT_EQ(limit(), 128U);
  write("sys/fs/cgroup/other/memory.max", "1\n");
  EXPECT_EQ(limit(), 128U);
}

TEST_F(MemoryLimitTest, CgroupV1UsesMemoryControllerMount) {
  write("proc/self/cgroup", "9:cpu,cpuacct:/elsewhere\n4:memory:/one/two\n0::/\n");
  write("proc/self/mountinfo",
        "36 32 0:33 / /sys/fs/cgroup/memory rw,relatime - cgroup cgroup rw,memory\n"
        "42 32 0:39 / /sys/fs/cgroup/unified rw,relatime - cgroup2 cgroup2 rw\n");
  write("sys/fs/cgroup/memory/memory.limit_in_bytes", "9223372036854771712\n");
  write("sys/fs/cgroup/memory/one/memory.limit_in_bytes", "209715200\n");
  write("sys/fs/cgroup/memory/one/two/memory.limit_in_bytes", "9223372036854771712\n");
  EXPECT_EQ(limit(), 200U);
}

// The cgroup path is the host's, and the mount exposes only its subtree.
TEST_F(MemoryLimitTest, ResolvesCgroupPathInsideContainer) {
  write("proc/self/cgroup", "4:memory:/docker/abc\n");
  write("proc/self/mountinfo",
        "36 32 0:33 /docker/abc /sys/fs/cgroup/memory ro - cgroup cgroup rw,memory\n");
  write("sys/fs/cgroup/memory/memory.limit_in_bytes", "134217728\n");
  EXPECT_EQ(limit(), 128U);
}

TEST(CompressionThreads, FollowTheCoresAsFarAsTheMemoryAllows) {
  const auto threads = [](std::optional<std::uint32_t> requested, std::size_t cores,
                          std::uint64_t mebibytes) {
    return compression_threads(requested, cores, plan_memory(mebibytes * kMiB, 0, 8));
  };
  EXPECT_EQ(threads(std::nullopt, 1, 4096), 1U);
  EXPECT_EQ(threads(std::nullopt, 16, 16384), 8U);
  EXPECT_EQ(threads(std::nullopt, 16, 1024), 2U);
  EXPECT_EQ(threads(std::nullopt, 16, 64), 1U);
  EXPECT_EQ(threads(4, 2, 2048), 4U);
  EXPECT_EQ(threads(4, 2, 2047), 3U);
}

using CpuLimitTest = MemoryLimitTest;

TEST_F(CpuLimitTest, CgroupV2QuotaIsRoundedUp) {
  EXPECT_EQ(usable_cores(64, root_), 64U);
  EXPECT_EQ(usable_cores(0, root_), 1U);
  write("proc/self/cgroup", "0::/pod/container\n");
  write("proc/self/mountinfo", "30 23 0:26 / /sys/fs/cgroup rw,nosuid - cgroup2 cgroup2 rw\n");
  write("sys/fs/cgroup/pod/container/cpu.max", "max 100000\n");
  EXPECT_EQ(usable_cores(64, root_), 64U);
  write("sys/fs/cgroup/pod/cpu.max", "250000 100000\n");
  EXPECT_EQ(usable_cores(64, root_), 3U);
  EXPECT_EQ(usable_cores(2, root_), 2U);
}

TEST_F(CpuLimitTest, CgroupV1UsesCpuController) {
  write("proc/self/cgroup", "9:cpu,cpuacct:/one\n4:memory:/other\n");
  write("proc/self/mountinfo", "36 32 0:33 / /sys/fs/cgroup/cpu rw - cgroup cgroup rw,cpu\n");
  write("sys/fs/cgroup/cpu/one/cpu.cfs_period_us", "100000\n");
  write("sys/fs/cgroup/cpu/one/cpu.cfs_quota_us", "-1\n");
  EXPECT_EQ(usable_cores(64, root_), 64U);
  write("sys/fs/cgroup/cpu/one/cpu.cfs_quota_us", "50000\n");
  EXPECT_EQ(usable_cores(64, root_), 1U);
}

TEST(ReplicasTest, FollowTheCoresAsFarAsMemoryAllows) {
  EXPECT_EQ(replicas_for(2, 8192 * kMiB), 8U);
  EXPECT_EQ(replicas_for(16, 8192 * kMiB), 16U);
  EXPECT_EQ(replicas_for(64, 1024 * kMiB), 16U);
  EXPECT_EQ(replicas_for(64, 128 * kMiB), 8U);
  EXPECT_EQ(replicas_for(256, 65536 * kMiB), 64U);
}

TEST(ReplicasTest, NeedRoomWithinTheDiskLimitAndOnTheDisk) {
  EXPECT_EQ(replicas_within(200 * kMiB, 65536 * kMiB, 8), 0U);
  EXPECT_EQ(replicas_within(10240 * kMiB, 65536 * kMiB, 8), 10U);
  EXPECT_EQ(replicas_within(65536 * kMiB, 600 * kMiB, 8), 10U);
}

TEST(MemoryPlanTest, FitsIntoTheContainerAndTakesTheLargestMessage) {
  constexpr std::uint64_t kMessage = 16 * kMiB;
  for (const std::uint64_t container : {128 * kMiB, 256 * kMiB, 1024 * kMiB, std::uint64_t{0}}) {
    const MemoryPlan plan = plan_memory(std::nullopt, container, 8);
    if (container != 0) EXPECT_LE(plan.total, container / 4 * 3);
    EXPECT_LE(plan.total, MemoryPlan::kDefault);
    const bool small = container == 128 * kMiB;
    EXPECT_GT(plan.callers / 8 * 7, (small ? kMessage / 2 : kMessage) * MemoryPlan::kCopies);
    EXPECT_LE(MemoryPlan::kFixed + plan.cache * 9 + plan.search_index + plan.column_cache +
                  plan.logins + plan.internal + plan.callers,
              plan.planned);
    EXPECT_LE(plan.planned, small ? container : plan.total);
  }
  EXPECT_EQ(plan_memory(64 * kMiB, 256 * kMiB, 8).total, 64 * kMiB);
}

constexpr std::uint64_t kMachineGiB = 1024 * kMiB;

TEST(MemoryPlanTest, LargeMachineGivesAQuarterAndLargerCaches) {
  const MemoryPlan small = plan_memory(std::nullopt, 2 * kMachineGiB, 8);
  EXPECT_EQ(small.total, 512 * kMiB);
  EXPECT_EQ(plan_memory(std::nullopt, 2 * kMachineGiB, 1).cache, 8 * kMiB);
  const MemoryPlan large = plan_memory(std::nullopt, 64 * kMachineGiB, 8);
  EXPECT_EQ(large.total, 16 * kMachineGiB);
  EXPECT_EQ(large.planned, large.total);
  EXPECT_EQ(large.cache, 64 * kMiB);
  EXPECT_EQ(large.column_cache, 32 * small.column_cache);
}

TEST(MemoryPlanTest, LimitsOfReplicatedStateFollowTheSettingButNotTheMachine) {
  const MemoryPlan small = plan_memory(std::nullopt, kMachineGiB, 8);
  const MemoryPlan large = plan_memory(std::nullopt, 64 * kMachineGiB, 8);
  const MemoryPlan set = plan_memory(large.total, 64 * kMachineGiB, 8);
  for (const auto limit :
       {&MemoryPlan::consumer_shard, &MemoryPlan::consumer_members, &MemoryPlan::alert_states}) {
    EXPECT_EQ(large.*limit, small.*limit);
    EXPECT_GE(set.*limit, 32 * (small.*limit));
  }
}

TEST(MemoryPlanTest, RetainedDataLeavesRoomForTheLargestMessage) {
  constexpr std::uint64_t kAppend = 16 * kMiB * MemoryPlan::kCopies;
  for (const std::uint64_t total : {512 * kMiB, kMachineGiB, 16 * kMachineGiB}) {
    const MemoryPlan plan = plan_memory(total, 0, 8);
    EXPECT_GT(plan.retained_data_charge, 0U);
    EXPECT_GE(plan.callers / 8 * 7, plan.retained_data_charge + plan.callers / 4 + kAppend);
  }
  const MemoryPlan small = plan_memory(192 * kMiB, 0, 8);
  EXPECT_EQ(small.retained_data_charge, 0U);
  EXPECT_EQ(small.retained_data, 48 * kMiB);
}

TEST(MemoryPlanTest, ArenasGrowWithTheCoresIfMemoryAllows) {
  const MemoryPlan large = plan_memory(std::nullopt, 64 * kMachineGiB, 8);
  EXPECT_EQ(malloc_arenas(large, 2), 4U);
  EXPECT_EQ(malloc_arenas(large, 16), 32U);
  EXPECT_EQ(malloc_arenas(plan_memory(std::nullopt, kMachineGiB, 8), 64), 4U);
}

}  // namespace
}  // namespace lignum::server::memory_plan_test
