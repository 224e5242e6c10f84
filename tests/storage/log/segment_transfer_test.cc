// Tests sending compressed segments to another node's log as column files.

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "jepsen/sim/env/sim_disk.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/types.h"
#include "storage/format/log_position.h"
#include "storage/log/log_repair.h"
#include "storage/log/manifest.h"
#include "storage/log/staged_log.h"
#include "storage/log/transferable_log.h"
#include "tests/storage/crash_images.h"
#include "tests/storage/log_fixture.h"
#include "tests/support/errc_of.h"

namespace lignum::storage::segment_transfer_test {
namespace {

// A compressed log, and a stage for it in the empty log of another node.
struct FileTransfer {
  // Each character of `segments` is a segment with records of shard 0, of shard 1, or of both.
  explicit FileTransfer(const std::string& segments, std::size_t source_segment_bytes = 128 << 10) {
    source.options.compress = target.options.compress = true;
    source.options.segment_bytes_min = source.options.segment_bytes_max = source_segment_bytes;
    source.byte_values = 1;
    target.options.node = NodeIncarnation(0xABCDEF0123456789);
    EXPECT_TRUE(source.create() && source.open() && target.create() && target.open());
    for (const char kind : segments) {
      for (int i = 0; i < static_cast<int>(source_segment_bytes / 6000); ++i) {
        const bool first = kind == '0' || (kind == 'b' && i % 5 == 2);
        EXPECT_TRUE(source.append_to(shard_key(first ? 0 : 1), 3000) && source.flush());
        if (i == 3) source.log().stage_sync_marker();
        if (i == 5) source.append_to(std::nullopt, 100);
      }
      source.log().request_roll();
      EXPECT_TRUE(source.log().stage_sync_marker() && source.flush());
    }
    EXPECT_TRUE(source.append_to(shard_key(0), 100) && source.flush());
    EXPECT_TRUE(clean_log(source.log(), source.log().durable()));
    stage = target.log().begin_stage({});
  }

  void delete_shard_1() {
    source.model.starts[shard_key(1)] = source.model.next[shard_key(1)];
    source.log().set_shard_start(shard_key(1), source.model.starts[shard_key(1)], Index(0));
    EXPECT_EQ(clean_log(source.log(), source.log().durable()), true);
  }
  Result<LogChunk> read(std::size_t bytes) {
    return source.log().read_for_snapshot(stage->position().id.index, source.log().durable(), bytes,
                                          stage->column_file_request())();
  }
  Result<void> add(const LogChunk& chunk) {
    if (chunk.file) stage->close_segment();
    target.log().extend(*stage);
    for (const RetainedItem& item : chunk.items) entries += item.skip_to ? 0 : 1;
    return chunk.file ? stage->add(*chunk.file) : stage->add(chunk.items);
  }
  Result<void> complete(std::size_t bytes = 1) {
    while (stage->position().id != source.log().last()) {
      TRY_ASSIGN(chunk, read(bytes));
      TRY(add(chunk));
    }
    TRY(stage->finish());
    auto job = target.log().take_restore(std::move(stage));
    TRY(job->run());
    target.log().complete_flush(std::move(job));
    return {};
  }
  void expect_copy() {
    EXPECT_EQ(difference(target.log(), source.model), "");
    EXPECT_EQ(target.log().first_index(), source.log().first_index());
    EXPECT_EQ(target.options.ledger->reserved_bytes(), 0U);
    for (const auto& file : target_disk.files()) {
      EXPECT_TRUE(!file.path.ends_with(kUnfinishedSuffix) || file.path == kManifestSpareName)
          << file.path;
    }
    ASSERT_TRUE(target.open());
    EXPECT_THAT(target.report().warnings, ::testing::IsEmpty());
    EXPECT_EQ(difference(target.log(), source.model), "");
    const auto root = target_disk.root();
    EXPECT_TRUE((*LogRepair::begin(*root, target.options, {}))->corruption_map()->intact());
  }

  jepsen::SimDisk source_disk;
  LogFixture source{source_disk.root(), 1};
  jepsen::SimDisk target_disk;
  LogFixture target{target_disk.root(), 2};
  std::unique_ptr<StagedLog> stage;
  // The number of entries that were not sent within a file.
  int entries = 0;
};

TEST(SegmentTransferTest, SendsFilesAroundHolesAndDeletedSegments) {
  for (const std::size_t bytes : {std::size_t{1}, std::size_t{1} << 20}) {
    FileTransfer transfer("10b110");
    transfer.delete_shard_1();
    const auto outcome = transfer.complete(bytes);
    ASSERT_TRUE(outcome) << outcome.error().describe();
    EXPECT_EQ(transfer.entries, 1) << "only that of the active segment";
    transfer.expect_copy();
  }
}

TEST(SegmentTransferTest, SendsAHoleThatEndsWhereTheSnapshotEnds) {
  FileTransfer transfer("010");
  // The ends of the segments, newest first.
  const std::vector<LogPosition> ends = transfer.source.log().boundaries(3);
  transfer.delete_shard_1();
  const auto chunk = transfer.source.log().read_for_snapshot(ends.at(2).id.index,
                                                             ends.at(1).id.index, 1 << 20, {})();
  ASSERT_TRUE(chunk);
  ASSERT_EQ(chunk->items.size(), 1U);
  EXPECT_TRUE(chunk->items.front().skip_to == ends.at(1));
}

TEST(SegmentTransferTest, DetectsEveryFlippedByteAndThenTakesEntries) {
  FileTransfer transfer("b0");
  const LogChunk whole = *transfer.read(1 << 20);
  ASSERT_TRUE(whole.file);
  const Bytes intact = whole.file->bytes.bytes();
  for (std::size_t at = 0; at < intact.size(); ++at) {
    std::vector<std::byte> bytes(intact.begin(), intact.end());
    bytes[at] ^= std::byte{1} << (at % 8);
    ColumnFilePart part = *whole.file;
    part.bytes = Payload(std::move(bytes));
    transfer.stage = transfer.target.log().begin_stage({});
    ASSERT_EQ(errc_of(transfer.add({.file = part})), Errc::kCorrupt) << "byte " << at;
  }
  ASSERT_TRUE(transfer.complete(1 << 20));
  EXPECT_EQ(transfer.entries, whole.file->last.value() + 1) << "the next segment is a file again";
  transfer.expect_copy();
}

TEST(SegmentTransferTest, RefusesAFileOfAnotherHistory) {
  FileTransfer transfer("0");
  const LogChunk whole = *transfer.read(1 << 20);
  transfer.stage = transfer.target.log().begin_stage({.chain = {.low = 1}});
  EXPECT_EQ(errc_of(transfer.add(whole)), Errc::kCorrupt);
}

TEST(SegmentTransferTest, BeginsAgainIfTheSenderRewritesTheFile) {
  FileTransfer transfer("b0");
  const LogChunk first = *transfer.read(1);
  ASSERT_TRUE(first.file && transfer.add(first));
  EXPECT_FALSE(transfer.stage->expects(*first.file)) << "a duplicate";
  transfer.delete_shard_1();
  ASSERT_TRUE(transfer.complete());
  EXPECT_EQ(transfer.entries, 1);
  EXPECT_THAT(transfer.target.log().shards(), ::testing::ElementsAre(shard_key(0)));
  transfer.expect_copy();
}

TEST(SegmentTransferTest, TakesNoSegmentThatItCouldNotRewrite) {
  FileTransfer transfer("0", 1 << 20);
  ASSERT_TRUE(transfer.complete(10'000));
  EXPECT_EQ(transfer.entries, transfer.source.log().durable().value());
  transfer.expect_copy();
}

TEST(SegmentTransferTest, FileNeedsNoMoreSpaceThanAppendsOfItsSize) {
  FileTransfer transfer("0");
  const LogChunk whole = *transfer.read(1 << 20);
  ASSERT_TRUE(whole.file);
  const SegmentedLogOptions& options = transfer.target.options;
  const std::uint64_t needed = transfer.target_disk.used_bytes() + whole.file->file_bytes +
                               options.free_bytes_min + 2 * options.segment_bytes();
  transfer.target_disk.set_capacity(needed);
  EXPECT_EQ(errc_of(transfer.add(whole)), Errc::kNoSpace);
  transfer.stage->use_append_space();
  transfer.target_disk.set_capacity(needed - 1);
  EXPECT_EQ(errc_of(transfer.add(whole)), Errc::kNoSpace);
  transfer.target_disk.set_capacity(needed);
  EXPECT_TRUE(transfer.add(whole));
}

TEST(SegmentTransferTest, PowerFailureLeavesTheOldLogOrTheNewOne) {
  for (std::uint64_t call = 1; !HasFailure(); ++call) {
    FileTransfer transfer("b");
    transfer.target_disk.crash_at(transfer.target_disk.operations() + call);
    const bool installed = transfer.complete().has_value();
    for_each_crash_image(transfer.target_disk, [&](const std::unique_ptr<jepsen::SimDisk>& disk) {
      LogFixture after(disk->root(), 1);
      after.options = transfer.target.options;
      ASSERT_TRUE(after.open()) << "call " << call;
      if (!installed && after.log().last().index == Index()) return;
      EXPECT_EQ(difference(after.log(), transfer.source.model), "") << "call " << call;
    });
    if (!transfer.target_disk.crashed()) break;
  }
}

}  // namespace
}  // namespace lignum::storage::segment_transfer_test
