// Stress tests for corruption: flips bytes in every file, and truncates and deletes every file.
// Corrupt data must be detected and never served. Also checks that failed writes are not
// acknowledged and that recoverable disk errors are not fatal.

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <cstdint>
#include <iostream>
#include <memory>
#include <set>
#include <string>

#include "jepsen/sim/env/sim_disk.h"
#include "raft/base/error.h"
#include "raft/base/types.h"
#include "storage/log/log_space.h"
#include "storage/log/manifest.h"
#include "tests/storage/log/repair_fixture.h"
#include "tests/storage/log_fixture.h"
#include "tests/support/errc_of.h"
#include "tests/support/stress.h"

namespace lignum::storage::log_corruption_test {
namespace {

using jepsen::DiskFault;
using jepsen::DiskOp;
using jepsen::FaultSpan;
using jepsen::SimDisk;

enum class Ending : std::uint8_t { kClosed, kIdle, kKilled };

struct Directories {
  std::unique_ptr<SimDisk> disk = std::make_unique<SimDisk>();
  LogModel model;
};

// Builds a log with at least two sealed segments, then shuts it down as `ending` says.
Directories make_directory(Ending ending) {
  Directories made;
  LogFixture world(made.disk->root(), 5);
  EXPECT_TRUE(world.create() && world.open());
  for (int i = 0; i < 70; ++i) {
    world.append(world.random().below(9000));
    if (i % 3 == 0) EXPECT_TRUE(world.flush().has_value());
  }
  EXPECT_TRUE(world.flush().has_value());
  EXPECT_GE(world.log().usage().segments, 3U);
  if (ending != Ending::kKilled) {
    EXPECT_TRUE(world.log().stage_sync_marker());
    EXPECT_TRUE(world.flush().has_value());
  } else {
    // Staged and never flushed.
    world.append(500);
  }
  made.model = world.model;
  if (ending == Ending::kClosed) made.disk = made.disk->clone();
  if (ending == Ending::kKilled) made.disk = made.disk->crash(3, {});
  return made;
}

enum class Finding : std::uint8_t { kHarmless, kRefused, kReadError, kCutNamed };

struct Verdict {
  std::string wrong;  // empty if no invariant is violated
  Finding finding = Finding::kHarmless;
};

// Corruption must be harmless or reported. Wrong bytes and silent loss are failures.
Verdict judge(SimDisk& disk, const LogModel& model) {
  LogFixture world(disk.root(), 1);
  if (auto opened = world.open(); !opened) {
    const bool named =
        opened.error().code() == Errc::kCorrupt && (opened.error().message().contains(".seg") ||
                                                    opened.error().message().contains("manifest"));
    return {.wrong = named ? "" : "refused without a name: " + opened.error().describe(),
            .finding = Finding::kRefused};
  }
  const std::string difference_found = difference(world.log(), model);
  if (difference_found.empty()) return {};
  if (difference_found.starts_with("corrupt:")) return {.finding = Finding::kReadError};
  if (!world.report().torn) return {.wrong = difference_found};
  // Recovery truncated the tail and reported it. All earlier entries must be present.
  LogModel before = model;
  before.acked = Index(world.report().torn->index.value() - 1);
  return {.wrong = difference(world.log(), before), .finding = Finding::kCutNamed};
}

struct VerdictTally {
  std::uint64_t cases = 0;
  std::uint64_t harmless = 0;
  std::uint64_t cut = 0;
  std::set<std::string> wrong;

  void add(const Verdict& verdict, const std::string& what) {
    ++cases;
    if (verdict.finding == Finding::kHarmless) ++harmless;
    if (verdict.finding == Finding::kCutNamed) ++cut;
    if (!verdict.wrong.empty()) wrong.insert(what + ": " + verdict.wrong);
  }
};

class LogCorruption : public ::testing::TestWithParam<Ending> {};

TEST_P(LogCorruption, FlippedByteIsHarmlessOrReported) {
  const Directories made = make_directory(GetParam());
  const std::uint64_t step = full_stress() ? 1 : 211;
  VerdictTally tally;
  std::uint64_t zeros_and_unused = 0;
  for (const SimDisk::FileInfo& file : made.disk->files()) {
    for (std::uint64_t byte = 0; byte < file.bytes; byte += step) {
      auto corrupted = made.disk->clone();
      corrupted->flip(file.path, byte, static_cast<std::uint8_t>(1U << (byte % 8)));
      const Verdict verdict = judge(*corrupted, made.model);
      if (verdict.finding == Finding::kHarmless) ++zeros_and_unused;
      tally.add(verdict, file.path + " byte " + std::to_string(byte));
    }
  }
  std::cout << tally.cases << " flips, " << zeros_and_unused << " in unused bytes, " << tally.cut
            << " cut and named\n";
  EXPECT_THAT(tally.wrong, ::testing::IsEmpty());
  EXPECT_GT(tally.cases, 1000U);
  // With a sync marker at the end, no acknowledged entry can be mistaken for a torn write.
  if (GetParam() != Ending::kKilled) EXPECT_EQ(tally.cut, 0U);
}

TEST_P(LogCorruption, TruncatedOrDeletedFileIsHarmlessOrReported) {
  const Directories made = make_directory(GetParam());
  VerdictTally tally;
  for (const SimDisk::FileInfo& file : made.disk->files()) {
    const std::uint64_t step = full_stress() ? 61 : 4003;
    for (std::uint64_t length = 0; length < file.bytes; length += step) {
      auto corrupted = made.disk->clone();
      corrupted->truncate(file.path, length);
      tally.add(judge(*corrupted, made.model), file.path + " cut to " + std::to_string(length));
    }
    auto corrupted = made.disk->clone();
    corrupted->erase(file.path);
    tally.add(judge(*corrupted, made.model), file.path + " deleted");
  }
  std::cout << tally.cases << " cuts and deletions\n";
  EXPECT_THAT(tally.wrong, ::testing::IsEmpty());
}

INSTANTIATE_TEST_SUITE_P(Endings, LogCorruption,
                         ::testing::Values(Ending::kClosed, Ending::kIdle, Ending::kKilled));

// Appends and flushes under a fault. Acknowledged entries must survive a power failure.
std::string run_with_fault(const DiskFault& fault, std::uint64_t& struck) {
  SimDisk disk;
  LogFixture world(disk.root(), 8);
  if (!world.create() || !world.open()) return "cannot begin";
  disk.fail(fault);
  bool stopped = false;
  for (int i = 0; i < 60 && !stopped; ++i) {
    world.append(world.random().below(9000));
    // A failed flush stops the process. It is neither acknowledged nor retried.
    if (i % 2 == 0) stopped = !world.flush();
    if (i % 20 == 19 && !stopped) (void)world.trim_and_clean();
  }
  struck = disk.faults_injected();
  disk.clear_faults();
  auto after = disk.crash(4, {.data = jepsen::Survival::kNone, .names = jepsen::Survival::kNone});
  LogFixture next(after->root(), 1);
  next.model.starts = world.model.starts;
  if (auto opened = next.open(); !opened) return opened.error().describe();
  return difference(next.log(), world.model);
}

TEST(LogFaults, ErrorAtAnyCallLosesNoAcknowledgedEntry) {
  for (const Errc error : {Errc::kIo, Errc::kNoSpace}) {
    std::uint64_t struck = 1;
    std::uint64_t points = 0;
    for (std::uint64_t nth = 1; struck != 0; nth += full_stress() ? 1 : 2) {
      for (const FaultSpan span : {FaultSpan::kOnce, FaultSpan::kUntilCleared}) {
        const std::string wrong = run_with_fault(
            {.op = DiskOp::kAnyChange, .nth = nth, .error = error, .span = span}, struck);
        ASSERT_EQ(wrong, "") << errc_name(error) << " at call " << nth;
        ++points;
      }
    }
    EXPECT_GT(points, 50U);
  }
}

TEST(LogFaults, FullDiskRejectsAppendsUntilSpaceIsFreed) {
  SimDisk disk;
  LogFixture world(disk.root(), 8);
  ASSERT_TRUE(world.create() && world.open());
  disk.set_capacity(disk.used_bytes() + (std::uint64_t{64} << 10));
  while (world.append(5000)) ASSERT_TRUE(world.flush().has_value());
  EXPECT_EQ(world.log().space(5000), SpaceStatus::kNoSpace);
  EXPECT_EQ(difference(world.log(), world.model), "");
  // Appends succeed again once there is space.
  const Index before = world.log().last().index;
  disk.set_capacity(std::uint64_t{1} << 40);
  EXPECT_TRUE(world.append(5000) || world.append(5000));
  ASSERT_TRUE(world.flush().has_value());
  EXPECT_GT(world.log().last().index, before);
  EXPECT_EQ(difference(world.log(), world.model), "");
}

TEST(LogCorruption, ManifestOpensWithOneReadableCopy) {
  const SampleLog log;
  const auto good = read_manifest(*log.disk->root())->good;
  ASSERT_EQ(good.size(), 2U);
  const auto refuse = [](SimDisk& disk, std::uint64_t byte) {
    disk.fail({.op = DiskOp::kRead,
               .span = FaultSpan::kUntilCleared,
               .path_part = kManifestName,
               .byte = byte});
  };
  for (const ManifestRead::Copy& copy : good) {
    const auto corrupted = log.disk->clone();
    refuse(*corrupted, copy.position + 20);
    EXPECT_EQ(difference_of(*corrupted, log), "");
  }
  const auto corrupted = log.disk->clone();
  const auto before = corrupted->contents(kManifestName);
  for (const ManifestRead::Copy& copy : good) refuse(*corrupted, copy.position + 20);
  EXPECT_EQ(errc_of(read_manifest(*corrupted->root())), Errc::kIo);
  EXPECT_EQ(errc_of(ManifestFile::load(*corrupted->root())), Errc::kIo);
  EXPECT_EQ(corrupted->contents(kManifestName), before);
  corrupted->clear_faults();
  EXPECT_EQ(difference_of(*corrupted, log), "");
}

TEST(LogCorruption, ManifestWithOneCopyOpensOnFullDisk) {
  const SampleLog log;
  auto corrupted = log.disk->clone();
  corrupted->flip(kManifestName, 20, 1);
  // Removing orphan files frees no usable space either.
  corrupted->set_capacity(0);
  EXPECT_EQ(difference_of(*corrupted, log), "");
  EXPECT_EQ(read_manifest(*corrupted->root())->good.size(), 1U);
}

}  // namespace
}  // namespace lignum::storage::log_corruption_test
