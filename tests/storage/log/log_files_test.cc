// Tests how many files a log keeps open, and how reads behave when no file can be opened.

#include <gtest/gtest.h>

#include <cstddef>
#include <cstdint>
#include <limits>
#include <memory>
#include <string>
#include <utility>

#include "jepsen/sim/env/sim_disk.h"
#include "raft/base/error.h"
#include "raft/base/types.h"
#include "storage/io/file.h"
#include "storage/log/manifest.h"
#include "storage/log/raft_log.h"
#include "storage/log/read_plan.h"
#include "tests/storage/log_fixture.h"
#include "tests/support/errc_of.h"

namespace lignum::storage::log_files_test {
namespace {

// The active segment (for reading and writing), the next segment, and the next manifest.
constexpr std::size_t kFilesMax = 5;

class LogFiles : public ::testing::Test {
 protected:
  void SetUp() override {
    world_.options.background = [this](auto work, auto done) {
      done(queue_full_ ? Result<void>(fail(Errc::kOverloaded, "the queue is full")) : work());
    };
    ASSERT_TRUE(world_.create());
    ASSERT_TRUE(world_.open());
  }
  void fill(std::uint64_t segments) {
    while (world_.log().usage().segments < segments) {
      ASSERT_TRUE(world_.append_to(shard_key(0), 30'000));
      ASSERT_TRUE(world_.flush());
    }
  }
  [[nodiscard]] std::unique_ptr<ReadPlan> read_all() {
    return world_.log().read(world_.log().first_index(), world_.log().last().index, SIZE_MAX);
  }

  // Runs a job that drops all sealed segments. finish_cleaning() removes their files.
  void begin_cleaning() {
    world_.log().set_shard_start(shard_key(0), Offset(std::numeric_limits<std::uint64_t>::max()),
                                 Index(0));
    auto job = world_.log().take_clean(world_.log().last().index);
    ASSERT_NE(job, nullptr);
    ASSERT_TRUE(job->run());
    cleaned_ = std::move(job);
  }
  void finish_cleaning() { world_.log().complete_clean(std::move(cleaned_), true); }
  [[nodiscard]] bool exists(const std::string& name) { return *disk_.root()->exists(name); }

  jepsen::SimDisk disk_;
  // Set to make the log's thread pool refuse work.
  bool queue_full_ = false;
  LogFixture world_{disk_.root(), 1};
  std::unique_ptr<FlushJob> cleaned_;
};

TEST_F(LogFiles, OpenFileCountIsBounded) {
  ASSERT_NO_FATAL_FAILURE(fill(100));
  EXPECT_LE(disk_.open_files(), kFilesMax);
  EXPECT_EQ(difference(world_.log(), world_.model), "");
  EXPECT_LE(disk_.open_files(), kFilesMax);
  ASSERT_TRUE(world_.open());
  EXPECT_LE(disk_.open_files(), kFilesMax);
  EXPECT_EQ(difference(world_.log(), world_.model), "");
}

TEST_F(LogFiles, ReaderKeepsCleanedSegmentsReadable) {
  ASSERT_NO_FATAL_FAILURE(fill(4));
  const Index last = world_.log().last().index;
  const auto plan = read_all();
  ASSERT_NO_FATAL_FAILURE(begin_cleaning());
  finish_cleaning();
  ASSERT_EQ(world_.log().usage().segments, 1U);
  const auto entries = plan->run();
  ASSERT_TRUE(entries) << entries.error().describe();
  EXPECT_EQ(entries->back().header.index, last);
}

// The files may hold erased records.
TEST_F(LogFiles, FailedRemovalIsReportedAndRetried) {
  ASSERT_NO_FATAL_FAILURE(fill(4));
  // Left by jobs that failed.
  ASSERT_TRUE(disk_.root()->open(search_index_file_name(SegmentId(1)), OpenMode::kCreate));
  ASSERT_TRUE(disk_.root()->open(unfinished_file_name(SegmentId(1)), OpenMode::kCreate));
  ASSERT_NO_FATAL_FAILURE(begin_cleaning());
  disk_.fail({.op = jepsen::DiskOp::kRemove, .span = jepsen::FaultSpan::kUntilCleared});
  finish_cleaning();
  EXPECT_TRUE(world_.log().retry_removals());
  EXPECT_EQ(world_.log().usage().unpurged_segments, 3U);
  disk_.clear_faults();
  world_.log().retry_removals();
  EXPECT_FALSE(world_.log().retry_removals());
  EXPECT_EQ(world_.log().usage().unpurged_segments, 0U);
  for (const auto name : {segment_file_name, search_index_file_name, unfinished_file_name}) {
    EXPECT_FALSE(exists(name(SegmentId(1))));
  }
}

TEST_F(LogFiles, RemovalThatThePoolRefusesIsRetried) {
  ASSERT_NO_FATAL_FAILURE(fill(4));
  ASSERT_NO_FATAL_FAILURE(begin_cleaning());
  queue_full_ = true;
  finish_cleaning();
  EXPECT_TRUE(world_.log().retry_removals());
  EXPECT_EQ(world_.log().usage().unpurged_segments, 3U);
  queue_full_ = false;
  world_.log().retry_removals();
  EXPECT_EQ(world_.log().usage().unpurged_segments, 0U);
  EXPECT_FALSE(exists(segment_file_name(SegmentId(1))));
}

TEST_F(LogFiles, RemovalWaitsForADescriptorIfTheSegmentHasAReader) {
  ASSERT_NO_FATAL_FAILURE(fill(4));
  const auto plan = read_all();
  ASSERT_NO_FATAL_FAILURE(begin_cleaning());
  disk_.set_files_max(0);
  finish_cleaning();
  EXPECT_TRUE(world_.log().retry_removals());
  EXPECT_TRUE(exists(segment_file_name(SegmentId(1))));
  disk_.set_files_max(1000);
  world_.log().retry_removals();
  EXPECT_FALSE(exists(segment_file_name(SegmentId(1))));
  EXPECT_EQ(world_.log().usage().unpurged_segments, 0U);
  EXPECT_TRUE(plan->run());
}

TEST_F(LogFiles, ReadsFailTemporarilyWithoutDescriptors) {
  ASSERT_NO_FATAL_FAILURE(fill(4));
  disk_.set_files_max(disk_.open_files());
  EXPECT_EQ(errc_of(read_all()->run()), Errc::kTooManyFiles);
  const auto plan =
      world_.log().read_shard(shard_key(0), {.from = Offset(0), .below = Offset(UINT64_MAX)});
  EXPECT_EQ(errc_of(plan->run()), Errc::kTooManyFiles);
  // The error must not suggest that these offsets can be skipped.
  ASSERT_TRUE(plan->error().has_value());
  EXPECT_FALSE(plan->error()->offsets.has_value());
  disk_.set_files_max(1000);
  EXPECT_EQ(difference(world_.log(), world_.model), "");
}

}  // namespace
}  // namespace lignum::storage::log_files_test
