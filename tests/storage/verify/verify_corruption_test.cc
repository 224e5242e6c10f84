// Stress tests for the offline verifier. Every flipped byte must be reported or lie in an unused
// range, and the findings for a log must agree with what recovery does.

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <cstdint>
#include <iostream>
#include <memory>
#include <set>
#include <string>
#include <utility>

#include "jepsen/sim/env/sim_disk.h"
#include "raft/base/error.h"
#include "raft/base/types.h"
#include "storage/verify/verify_group.h"
#include "storage/verify/verify_report.h"
#include "storage/verify/verify_segment.h"
#include "tests/storage/log_fixture.h"
#include "tests/storage/verify/verify_fixture.h"
#include "tests/support/stress.h"

namespace lignum::storage::verify_corruption_test {
namespace {

using jepsen::SimDisk;

enum class Ending : std::uint8_t { kClosed, kIdle, kKilled };

std::unique_ptr<SimDisk> make_directory(Ending ending) {
  VerifyFixture world;
  world.fill();
  if (ending != Ending::kKilled) {
    // Leave truncated frames in the file, followed by a footer.
    EXPECT_TRUE(world.log().truncate(2).has_value());
    world.log().append(700);
    EXPECT_TRUE(world.log().flush().has_value());
  }
  world.write_snapshot_file(Index(20));
  world.write_snapshot_file(Index(40));
  if (ending == Ending::kKilled) {
    world.log().append(500);
    return world.disk().crash(3, {});
  }
  if (ending == Ending::kClosed) world.mark();
  return world.disk().clone();
}

// Returns an empty string if recovery does what the verifier predicted.
std::string disagreement(SimDisk& disk, const Seen& seen, const std::string& path) {
  auto directory = (*disk.root()->open_directory("groups"))->open_directory("3");
  LogFixture world(std::move(*directory), 1);
  const auto opened = world.open();
  const Finding* finding = seen.naming(path);
  if (!opened) {
    const bool reported = finding != nullptr && finding->kind == FindingKind::kCorruption;
    return reported ? "" : "recovery refuses, the checker does not: " + opened.error().describe();
  }
  if (!world.report().torn) return "";
  const bool reported = finding != nullptr && finding->byte == world.report().torn->position;
  return reported ? "" : "recovery cuts a tail of which the checker does not tell";
}

// Like verify_data_directory(), but for a log file, the common case, it verifies only that group.
void verify_around(SimDisk& disk, const std::string& path, Seen& seen) {
  if (!path.starts_with(kWorldLog)) {
    VerifyFixture::scrub(disk, seen);
    return;
  }
  auto directory = (*disk.root()->open_directory("groups"))->open_directory("3");
  ByteAccounting ledger(seen);
  VerifiedGroup group{.group = GroupId(kWorldGroup), .incarnation = kLogIncarnation};
  EXPECT_TRUE(verify_group_log(ledger, **directory, kWorldLog, group).has_value());
}

struct Tally {
  std::set<std::string> wrong;
  std::uint64_t flips = 0;
  std::uint64_t unread = 0;
};

void flip_and_check(const SimDisk& disk, const Seen& intact, const std::string& path,
                    std::uint64_t byte, Tally& tally) {
  ++tally.flips;
  const std::string name = path + " byte " + std::to_string(byte) + ": ";
  const auto corrupted = disk.clone();
  corrupted->flip(path, byte, static_cast<std::uint8_t>(1U << (byte % 8)));
  Seen seen;
  verify_around(*corrupted, path, seen);
  if (seen.naming(path, byte) == nullptr) {
    ++tally.unread;
    if (!is_never_read(intact.use_of(path, byte))) tally.wrong.insert(name + "not found");
  }
  if (!path.starts_with(kWorldLog)) return;
  const std::string difference = disagreement(*corrupted, seen, path);
  if (!difference.empty()) tally.wrong.insert(name + difference);
}

class VerifyCorruptionTest : public ::testing::TestWithParam<Ending> {};

TEST_P(VerifyCorruptionTest, EveryFlippedByteIsReportedOrUnused) {
  const auto disk = make_directory(GetParam());
  Seen intact;
  const VerifyTotals totals = VerifyFixture::scrub(*disk, intact);
  EXPECT_EQ(totals.count(FindingKind::kCorruption), 0U);
  EXPECT_LE(totals.unread_bytes() * 100, totals.bytes - totals.bytes_of(ByteUse::kZeroTail));
  Tally tally;
  for (const SimDisk::FileInfo& file : disk->files()) {
    // The other files consist mostly of the identical vote blocks of 64 groups.
    const bool of_log = file.path.starts_with(kWorldLog);
    const std::uint64_t log_step = full_stress() ? 1 : 197;
    const std::uint64_t step = of_log ? log_step : 7 * log_step;
    for (std::uint64_t byte = 0; byte < file.bytes; byte += step) {
      flip_and_check(*disk, intact, file.path, byte, tally);
    }
  }
  std::cout << tally.flips << " flips, " << tally.unread << " in unused bytes\n";
  EXPECT_THAT(tally.wrong, ::testing::IsEmpty());
  EXPECT_GT(tally.flips, 500U);
}

TEST_P(VerifyCorruptionTest, EveryTruncatedFileIsReported) {
  const auto disk = make_directory(GetParam());
  std::set<std::string> wrong;
  for (const SimDisk::FileInfo& file : disk->files()) {
    if (!file.path.starts_with(kWorldLog)) continue;
    const std::uint64_t step = full_stress() ? 1 : 16001;
    for (std::uint64_t length = 0; length < file.bytes; length += step) {
      const auto corrupted = disk->clone();
      corrupted->truncate(file.path, length);
      Seen seen;
      verify_around(*corrupted, file.path, seen);
      const std::string difference = disagreement(*corrupted, seen, file.path);
      if (!difference.empty()) {
        wrong.insert(file.path + " cut to " + std::to_string(length) + ": " + difference);
      }
    }
  }
  EXPECT_THAT(wrong, ::testing::IsEmpty());
}

INSTANTIATE_TEST_SUITE_P(Endings, VerifyCorruptionTest,
                         ::testing::Values(Ending::kClosed, Ending::kIdle, Ending::kKilled));

}  // namespace
}  // namespace lignum::storage::verify_corruption_test
