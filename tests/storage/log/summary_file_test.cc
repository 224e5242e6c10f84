// Tests that the summary file spares a start the reading of sealed segments, and that no state of
// that file changes what the log contains.

#include "storage/log/summary_file.h"

#include <gtest/gtest.h>

#include <cstddef>
#include <cstdint>
#include <vector>

#include "jepsen/sim/env/sim_disk.h"
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/types.h"
#include "storage/log/manifest.h"
#include "storage/log/segmented_log.h"
#include "tests/storage/log_fixture.h"

namespace lignum::storage::summary_file_test {
namespace {

class SummaryFileTest : public testing::Test {
 protected:
  SummaryFileTest() {
    // The audit would read the segments.
    fixture_.options.audit_totals = false;
    CHECK(fixture_.create().has_value());
    CHECK(fixture_.open().has_value());
    add_segments(4);
    CHECK(save());
  }

  void add_segments(std::size_t count) {
    for (std::size_t i = 0; i < count; ++i) {
      for (int entry = 0; entry < 12; ++entry) {
        if (entry == 6) fixture_.set_term(fixture_.term() + 1);
        CHECK(fixture_.append(300));
      }
      CHECK(fixture_.flush().has_value());
      log().request_roll();
      CHECK(log().stage_sync_marker());
      CHECK(fixture_.flush().has_value());
    }
  }
  // Returns false if the file needs no update.
  bool save() {
    auto job = log().take_summary_job();
    return job && job().has_value();
  }
  // Returns answers that come from the summaries.
  auto answers() {
    std::vector<std::uint64_t> numbers{log().usage().live_bytes, log().usage().disk_bytes};
    for (const auto& [index, entry] : fixture_.model.entries) {
      numbers.push_back(log().id_at(index).value_or(LogId()).term.value());
      numbers.push_back(log().estimate_bytes_below(entry.header.shard, entry.header.base_offset));
    }
    return numbers;
  }
  void expect_same_log_after_restart() {
    ASSERT_TRUE(fixture_.open().has_value());
    const auto with_file = answers();
    EXPECT_EQ(difference(log(), fixture_.model), "");
    const std::vector<std::byte> file = disk_.contents(kSummaryFileName);
    disk_.erase(kSummaryFileName);
    ASSERT_TRUE(fixture_.open().has_value());
    EXPECT_EQ(with_file, answers());
    disk_.put(kSummaryFileName, file);
  }
  SegmentRecord first_segment() { return read_manifest(*disk_.root())->manifest.segments.front(); }
  SegmentedLog& log() { return fixture_.log(); }

  jepsen::SimDisk disk_;
  LogFixture fixture_{disk_.root(), 1};
};

TEST_F(SummaryFileTest, AStartReadsNoSealedSegment) {
  fixture_.options.compress = true;
  fixture_.byte_values = 2;
  add_segments(2);
  for (const bool compressed : {false, true}) {
    ASSERT_TRUE(fixture_.open().has_value());
    if (compressed) ASSERT_TRUE(clean_log(log(), log().last().index).has_value());
    ASSERT_TRUE(save());
    EXPECT_EQ(log().usage().disk_bytes < 4 * fixture_.options.segment_bytes_max, compressed);
    const Manifest manifest = read_manifest(*disk_.root())->manifest;
    for (const SegmentRecord& record : manifest.segments) {
      if (!record.sealed) continue;
      disk_.fail({.op = jepsen::DiskOp::kRead, .path_part = segment_file_name(record.id)});
    }
    ASSERT_TRUE(fixture_.open().has_value());
    EXPECT_EQ(disk_.faults_injected(), 0U);
    EXPECT_FALSE(save());
    disk_.clear_faults();
    expect_same_log_after_restart();
  }
}

TEST_F(SummaryFileTest, ACorruptOrTruncatedFileChangesNothing) {
  const std::vector<std::byte> intact = disk_.contents(kSummaryFileName);
  for (std::size_t at = 0; at < intact.size(); at += 7) {
    SCOPED_TRACE(at);
    disk_.put(kSummaryFileName, intact);
    if (at % 2 == 0) disk_.flip(kSummaryFileName, at, 0x10);
    if (at % 2 == 1) disk_.truncate(kSummaryFileName, at);
    expect_same_log_after_restart();
    ASSERT_TRUE(fixture_.open().has_value());
    EXPECT_TRUE(save());
  }
}

TEST_F(SummaryFileTest, AnOutdatedFileChangesNothing) {
  ASSERT_TRUE(fixture_.truncate(17).has_value());
  ASSERT_TRUE(fixture_.flush().has_value());
  expect_same_log_after_restart();
  add_segments(2);
  ASSERT_TRUE(fixture_.trim_and_clean().has_value());
  expect_same_log_after_restart();
  fixture_.options.compress = true;
  ASSERT_TRUE(fixture_.open().has_value());
  ASSERT_TRUE(clean_log(log(), log().last().index).has_value());
  expect_same_log_after_restart();
}

TEST_F(SummaryFileTest, AMissingOrShortSegmentIsStillCorruption) {
  const SegmentRecord record = first_segment();
  disk_.truncate(segment_file_name(record.id), record.file_bytes - 1);
  ASSERT_FALSE(fixture_.open().has_value());
  EXPECT_EQ(fixture_.open().error().code(), Errc::kCorrupt);
  disk_.erase(segment_file_name(record.id));
  ASSERT_FALSE(fixture_.open().has_value());
  EXPECT_EQ(fixture_.open().error().code(), Errc::kCorrupt);
}

TEST_F(SummaryFileTest, TheScrubberFindsACorruptFooter) {
  const SegmentRecord record = first_segment();
  disk_.flip(segment_file_name(record.id), record.footer_at + 30, 1);
  ASSERT_TRUE(fixture_.open().has_value());
  const auto scrubbed = log().scrub(Index(), log().last().index, SIZE_MAX)();
  ASSERT_FALSE(scrubbed.has_value());
  EXPECT_EQ(scrubbed.error().code(), Errc::kCorrupt);
}

TEST_F(SummaryFileTest, ALongLogIsNotSavedForEachSegment) {
  add_segments(100);
  ASSERT_TRUE(save());
  add_segments(2);
  EXPECT_FALSE(save());
  add_segments(1);
  EXPECT_TRUE(save());
}

TEST_F(SummaryFileTest, AFailedWriteKeepsTheOldFileAndIsRepeated) {
  const std::vector<std::byte> old = disk_.contents(kSummaryFileName);
  add_segments(1);
  disk_.fail({.op = jepsen::DiskOp::kWrite, .error = Errc::kNoSpace, .path_part = "summaries"});
  EXPECT_FALSE(save());
  EXPECT_EQ(disk_.contents(kSummaryFileName), old);
  EXPECT_TRUE(save());
}

}  // namespace
}  // namespace lignum::storage::summary_file_test
