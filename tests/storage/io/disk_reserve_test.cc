// Tests a node's disk reserve on a full disk, while another program takes every free byte.

#include "storage/io/disk_reserve.h"

#include <gtest/gtest.h>

#include <cstddef>
#include <cstdint>
#include <memory>
#include <string>
#include <vector>

#include "jepsen/sim/env/sim_disk.h"
#include "raft/base/error.h"
#include "storage/io/file.h"
#include "tests/support/errc_of.h"

namespace lignum::storage::disk_reserve_test {
namespace {

constexpr std::uint64_t kReserve = std::uint64_t{1} << 20;

class DiskReserveTest : public ::testing::Test {
 protected:
  // Simulates another program filling the disk.
  void take_the_rest() { disk_.set_capacity(disk_.used_bytes()); }
  Result<void> write(const std::string& name, std::size_t bytes) {
    TRY_ASSIGN(file, root_->open(name, OpenMode::kCreate));
    TRY(file->write_at(0, std::vector<std::byte>(bytes)));
    return file->sync();
  }

  jepsen::SimDisk disk_;
  std::unique_ptr<Directory> root_ = with_disk_reserve(disk_.root(), kReserve);
};

TEST_F(DiskReserveTest, SmallWritesSucceedOnFullDisk) {
  EXPECT_EQ(disk_.used_bytes(), kReserve);
  int written = 0;
  do {
    take_the_rest();
  } while (write(std::to_string(written++), 4096));
  // Each write released the space that it needed, plus a margin.
  EXPECT_GE(written, 10);
  EXPECT_EQ(errc_of(write("last", 4096)), Errc::kNoSpace);
}

TEST_F(DiskReserveTest, RefillsAsSoonAsAFileIsRemoved) {
  for (int round = 0; round < 50; ++round) {
    disk_.set_capacity(disk_.used_bytes() + 4 * kReserve);
    ASSERT_TRUE(write("old", 4 * kReserve));
    for (const char* name : {"a", "b", "c"}) {
      take_the_rest();
      ASSERT_TRUE(write(name, 4096)) << round;
    }
    take_the_rest();
    EXPECT_LT(disk_.contents("reserve").size(), kReserve);
    ASSERT_TRUE(root_->remove("old"));
    // The reserve was refilled before another program could take the space.
    EXPECT_EQ(disk_.contents("reserve").size(), kReserve);
    for (const char* name : {"a", "b", "c"}) ASSERT_TRUE(root_->remove(name));
  }
}

TEST_F(DiskReserveTest, SurvivesRestartAndRefillsWhenSpaceIsFree) {
  take_the_rest();
  ASSERT_TRUE(write("new", 4096));
  root_ = with_disk_reserve(disk_.root(), kReserve);
  EXPECT_LT(disk_.contents("reserve").size(), kReserve);
  disk_.set_capacity(disk_.used_bytes() + 10 * kReserve);
  ASSERT_TRUE(root_->free_bytes());
  EXPECT_EQ(disk_.contents("reserve").size(), kReserve);
}

TEST_F(DiskReserveTest, IsNotUsedForSegments) {
  ASSERT_TRUE(write("segment", 0));
  take_the_rest();
  const auto file = root_->open("segment", OpenMode::kWriteDirect);
  ASSERT_TRUE(file);
  EXPECT_EQ(errc_of((*file)->resize(4096)), Errc::kNoSpace);
  EXPECT_EQ(disk_.contents("reserve").size(), kReserve);
}

}  // namespace
}  // namespace lignum::storage::disk_reserve_test
