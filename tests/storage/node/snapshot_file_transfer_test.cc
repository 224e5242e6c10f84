// Tests how a received snapshot file is installed or discarded at startup.

#include <gtest/gtest.h>

#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "jepsen/sim/env/sim_disk.h"
#include "raft/base/error.h"
#include "raft/base/types.h"
#include "storage/io/file.h"
#include "storage/node/snapshot_file.h"
#include "storage/node/snapshot_file_transfer.h"
#include "tests/storage/crash_images.h"

namespace lignum::storage::snapshot_file_transfer_test {
namespace {

using jepsen::DiskOp;
using jepsen::SimDisk;

constexpr GroupIncarnation kIncarnation{99};
constexpr LogId kApplied{.term = Term(3), .index = Index(8)};
constexpr std::string_view kValue = "what the state holds";

Result<void> ignore(std::string_view /*key*/, std::string_view /*value*/) { return {}; }

// Returns the bytes of a snapshot file from another node.
std::vector<std::byte> sent() {
  SimDisk disk;
  const auto root = disk.root();
  auto writer = *SnapshotFileWriter::create(
      *root, {.group = GroupId(5), .incarnation = kIncarnation, .applied = kApplied});
  // Make the file span more than one chunk.
  for (const std::string key : {"a", "b", "c"}) {
    EXPECT_TRUE(writer->add(key, std::string(kSnapshotFileChunkBytes / 2, 'x')));
  }
  EXPECT_TRUE(writer->add("d", kValue));
  EXPECT_TRUE(writer->finish());
  return disk.contents(snapshot_file_name(kApplied.index));
}

enum class Ended : std::uint8_t { kBeforeSync, kSyncFailed, kSynced };

// Returns the disk of a node whose process exited after receiving the entire file.
std::unique_ptr<SimDisk> received(Ended ended) {
  auto disk = std::make_unique<SimDisk>();
  const auto root = disk->root();
  auto staged = *StagedSnapshotFile::create(*root);
  EXPECT_TRUE(staged->append(sent()));
  if (ended == Ended::kSyncFailed) disk->fail({.op = DiskOp::kSync});
  if (ended != Ended::kBeforeSync) {
    EXPECT_EQ(staged->finish(ignore).has_value(), ended == Ended::kSynced);
  }
  disk->clear_faults();
  return disk;
}

Result<std::optional<Index>> settle(SimDisk& disk, LogId last = kApplied) {
  return settle_staged_snapshot_file(*disk.root(), kIncarnation, [last](Index index) {
    return index == last.index ? std::optional(last) : std::nullopt;
  });
}

bool is_intact(SimDisk& disk) {
  std::string seen;
  const auto info =
      read_snapshot_file(*disk.root(), snapshot_file_name(kApplied.index),
                         [&seen](std::string_view /*key*/, std::string_view value) -> Result<void> {
                           seen = value;
                           return {};
                         });
  return info && info->applied == kApplied && seen == kValue;
}

// The log reached the snapshot's entry through normal replication. The file is installed at the
// next start, and then the power fails.
TEST(SnapshotFileTransfer, UnsyncedFileIsDurableOnceInstalled) {
  for (const Ended ended : {Ended::kBeforeSync, Ended::kSyncFailed, Ended::kSynced}) {
    const auto disk = received(ended);
    ASSERT_EQ(settle(*disk), kApplied.index);
    EXPECT_FALSE(*disk->root()->exists(kSnapshotFilePartName));
    for_each_crash_image(*disk, [](std::unique_ptr<SimDisk> after) {
      EXPECT_TRUE(is_intact(*after));
      EXPECT_EQ(after->files().size(), 1U);
    });
  }
}

TEST(SnapshotFileTransfer, InterruptedInstallCompletesAtNextStart) {
  for (const Ended ended : {Ended::kBeforeSync, Ended::kSyncFailed, Ended::kSynced}) {
    for (std::uint64_t at = 1;; ++at) {
      const auto disk = received(ended);
      disk->crash_at(disk->operations() + at);
      const bool settled = settle(*disk).has_value();
      disk->restart();
      ASSERT_TRUE(settle(*disk)) << "ended at call " << at;
      ASSERT_TRUE(is_intact(*disk)) << "ended at call " << at;
      for_each_crash_image(*disk, [&](std::unique_ptr<SimDisk> after) {
        ASSERT_TRUE(settle(*after));
        // A file that was never synced may disappear, but if it exists it is intact.
        const bool gone = ended != Ended::kSynced && after->files().empty();
        ASSERT_TRUE(gone || is_intact(*after)) << "ended at call " << at;
      });
      if (settled) {
        ASSERT_GT(at, 4U);
        break;
      }
    }
  }
}

// After the switch the log starts after the snapshot's entry, so this file is the only copy of the
// state.
TEST(SnapshotFileTransfer, CrashDuringInstallKeepsSyncedFile) {
  for (std::uint64_t at = 1;; ++at) {
    const auto disk = received(Ended::kSynced);
    disk->crash_at(disk->operations() + at);
    const auto settled = settle(*disk);
    for_each_crash_image(*disk, [&](std::unique_ptr<SimDisk> after) {
      ASSERT_TRUE(settle(*after));
      ASSERT_TRUE(is_intact(*after)) << "crash at call " << at;
    });
    if (settled) {
      ASSERT_GT(at, 4U);
      return;
    }
  }
}

TEST(SnapshotFileTransfer, FailedInstallIsRetriedAtNextStart) {
  for (std::uint64_t nth = 1;; ++nth) {
    const auto disk = received(Ended::kSynced);
    disk->fail({.nth = nth});
    const bool settled = settle(*disk).has_value();
    disk->clear_faults();
    ASSERT_TRUE(settle(*disk)) << "the error in call " << nth;
    EXPECT_TRUE(is_intact(*disk)) << "the error in call " << nth;
    if (settled) return;
  }
}

TEST(SnapshotFileTransfer, CorruptFileIsRemoved) {
  for (const std::uint64_t byte : {std::uint64_t{0}, std::uint64_t{70'000}}) {
    const auto disk = received(Ended::kSynced);
    disk->flip(kSnapshotFilePartName, byte, 1);
    EXPECT_EQ(settle(*disk), std::nullopt);
    EXPECT_TRUE(disk->files().empty());
  }
}

TEST(SnapshotFileTransfer, FileThatDoesNotMatchLogIsRemoved) {
  const auto disk = received(Ended::kSynced);
  EXPECT_EQ(settle(*disk, {.term = Term(4), .index = kApplied.index}), std::nullopt);
  EXPECT_TRUE(disk->files().empty());
}

TEST(SnapshotFileTransfer, InstallsOnFullDisk) {
  const auto disk = received(Ended::kBeforeSync);
  disk->set_capacity(disk->used_bytes());
  EXPECT_EQ(settle(*disk), kApplied.index);
  EXPECT_TRUE(is_intact(*disk));
}

}  // namespace
}  // namespace lignum::storage::snapshot_file_transfer_test
