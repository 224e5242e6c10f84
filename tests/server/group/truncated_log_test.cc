// A log that ends before the position of a checkpoint or snapshot file is corrupt, not torn. Its
// group halts and the log is left unmodified.

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <string>
#include <vector>

#include "jepsen/sim/env/sim_disk.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "server/group/host/group_files.h"
#include "storage/format/byte_order.h"
#include "storage/format/frame_codec.h"
#include "storage/node/state_store.h"
#include "tests/server/batches.h"
#include "tests/server/sim_node.h"

namespace lignum::server::truncated_log_test {
namespace {

using testing::append_request;
using testing::Cell;
using testing::code_of;
using ::testing::Contains;
using testing::create_request;
using ::testing::HasSubstr;
using testing::make_batch;
using testing::read_request;
using testing::SimNode;

const std::string kActive = "groups/1/0000000000000001.seg";

class TruncatedLogTest : public ::testing::Test {
 protected:
  void SetUp() override {
    cell.logs = {.make = make_segmented_log({}), .open = open_segmented_log({})};
    cell.groups = 1;
    SimNode node(cell);
    ASSERT_TRUE(node.start()) << node.error;
    stream = node.call(create_request("app", 1))->response.create_stream().stream().id();
    for (int i = 0; i < 5; ++i) {
      const auto pending =
          node.send(append_request(stream, 0), make_batch(1, {}, std::string(500, 'x')));
      node.world.advance(kMillisecond);
      ASSERT_TRUE(*pending && (*pending)->response.has_append());
    }
    // A clean stop writes a checkpoint and a snapshot file.
    ASSERT_TRUE(node.stop());
  }

  // Tears the last entry and zeroes everything after it, as a power failure may.
  void tear_the_last_entry() {
    std::vector<std::byte> bytes = cell.disk->contents(kActive);
    std::vector<std::size_t> entries;
    for (std::size_t at = storage::kFramesStart; at + storage::kEnvelopeBytes <= bytes.size();
         at += storage::kFrameAlignment) {
      const bool frame = load_le<std::uint32_t>(bytes, at) == storage::kFrameMagic;
      if (frame && bytes[at + 8] == static_cast<std::byte>(storage::FrameKind::kEntry)) {
        entries.push_back(at);
      }
    }
    ASSERT_GE(entries.size(), 5U);
    torn_at = entries.back();
    std::fill(bytes.begin() + static_cast<std::ptrdiff_t>(torn_at) + 100, bytes.end(),
              std::byte{0});
    cell.disk->put(kActive, bytes);
  }

  // The node serves, group 1 is halted for `reason`, and its log is as it was.
  void expect_halted(const std::string& reason) {
    const auto before = cell.disk->contents(kActive);
    SimNode node(cell);
    ASSERT_TRUE(node.start()) << node.error;
    EXPECT_EQ(node.report.halted, 1U);
    EXPECT_THAT(node.world.reports, Contains(HasSubstr(reason)));
    EXPECT_THAT(node.world.reports,
                Contains(HasSubstr(kActive + ": byte " + std::to_string(torn_at))));
    EXPECT_EQ(code_of(node.call(read_request(stream, 0, 0))), Errc::kHalted);
    ASSERT_TRUE(node.stop());
    EXPECT_EQ(cell.disk->contents(kActive), before);
  }

  Cell cell;
  std::uint64_t stream = 0;
  std::size_t torn_at = 0;
};

TEST_F(TruncatedLogTest, ACheckpointAboveTheEndOfTheLogHaltsTheGroup) {
  tear_the_last_entry();
  expect_halted("the checkpoint proves that entry");
}

TEST_F(TruncatedLogTest, SnapshotFileBeyondEndOfLogHaltsGroup) {
  *cell.store = storage::MemoryStateStore();
  tear_the_last_entry();
  expect_halted("the snapshot file");
}

// The file may be intact, and by the time it is readable again the tail would have been truncated.
TEST_F(TruncatedLogTest, NameOfUnreadableSnapshotFileHaltsGroup) {
  *cell.store = storage::MemoryStateStore();
  tear_the_last_entry();
  for (const auto& file : cell.disk->files()) {
    if (file.path.starts_with("snapshots/1/")) {
      cell.disk->fail({.op = jepsen::DiskOp::kRead, .path_part = file.path});
    }
  }
  expect_halted("the name of the unreadable snapshot file");
}

// Without a checkpoint or snapshot file, the same bytes are a torn write.
TEST_F(TruncatedLogTest, TornTailIsTruncatedAndReported) {
  *cell.store = storage::MemoryStateStore();
  for (const auto& file : cell.disk->files()) {
    if (file.path.starts_with("snapshots/1/")) cell.disk->put(file.path, {});
  }
  tear_the_last_entry();
  SimNode node(cell);
  ASSERT_TRUE(node.start()) << node.error;
  EXPECT_EQ(node.report.halted, 0U);
  EXPECT_THAT(node.world.reports,
              Contains(HasSubstr(kActive + " byte " + std::to_string(torn_at))));
}

}  // namespace
}  // namespace lignum::server::truncated_log_test
