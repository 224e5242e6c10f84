// Tests rebuilding a log that cannot be repaired because the lost entries were cleaned on every
// replica or never committed. The log is rebuilt up to a given state of the group. Local entries
// after that state are kept if they continue it.

#include <gtest/gtest.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "jepsen/sim/env/sim_disk.h"
#include "raft/base/error.h"
#include "raft/base/types.h"
#include "storage/format/frame_codec.h"
#include "storage/format/log_position.h"
#include "storage/log/log_evidence.h"
#include "storage/log/log_repair.h"
#include "tests/storage/crash_images.h"
#include "tests/storage/log/repair_fixture.h"
#include "tests/storage/log_fixture.h"
#include "tests/support/stress.h"

namespace lignum::storage::log_rebuild_test {
namespace {

using jepsen::SimDisk;

constexpr std::uint64_t kCorruptByte = 40'000;

// Returns the position of `log` after the entry at `index`.
LogPosition position_at(const SampleLog& log, Index index) {
  return position_after(log.model.entries.at(index).header);
}

// The log of a replica whose cleaner has run.
struct CleanedLog {
  explicit CleanedLog(const SampleLog& log) : disk(log.disk->clone()), model(log.model) {
    LogFixture world(disk->root(), 3);
    world.model = model;
    EXPECT_TRUE(world.open());
    for (int i = 0; i < 3; ++i) EXPECT_TRUE(world.trim_and_clean());
    EXPECT_GT(world.log().first_index(), Index(1));
    model = world.model;
    disk = disk->clone();
  }
  std::unique_ptr<SimDisk> disk;
  LogModel model;
};

// Like repair(), but rebuilds the log up to `state` if the source has no usable entries. Returns
// true if it rebuilt the log.
Result<bool> repair_by_rebuild(SimDisk& disk, const LogEvidence& evidence, const LogPosition& state,
                               const Source& source) {
  const auto root = disk.root();
  TRY_ASSIGN(repair, LogRepair::begin(*root, log_options(), evidence));
  bool rebuilt = false;
  TRY_ASSIGN(missing, repair->advance());
  while (missing) {
    TRY_ASSIGN(items, source(*missing));
    auto added = LogRepair::Added::kHole;
    if (!items.empty()) {
      TRY_ASSIGN(outcome, repair->add(items));
      added = outcome;
    }
    if (added != LogRepair::Added::kTaken) {
      if (rebuilt) return fail(Errc::kTrimmed, "no source has the range");
      TRY(repair->begin_rebuild(state));
      rebuilt = true;
    }
    TRY_ASSIGN(next, repair->advance());
    missing = next;
  }
  return rebuilt;
}

TEST(LogRebuildTest, RebuildsWhenLostEntriesWereCleaned) {
  const SampleLog log;
  const CleanedLog cleaned(log);
  const std::vector<std::string> paths = segments_of(*log.disk);
  // In each segment, at its ends, and at the end of the log.
  for (const std::uint64_t at : {25U, 40U, 55U, 70U, 85U, 90U}) {
    SCOPED_TRACE("state at " + std::to_string(at));
    const LogPosition state = position_at(log, std::min(Index(at), log.last.id.index));
    IntactSource source(*cleaned.disk);
    auto corrupted = log.disk->clone();
    corrupted->flip(paths.front(), kCorruptByte, 1);
    const auto made = repair_by_rebuild(*corrupted, {}, state, std::ref(source));
    ASSERT_TRUE(made) << made.error().describe();
    EXPECT_TRUE(*made);
    EXPECT_EQ(difference_of(*corrupted, log, {}, cleaned.model), "");
    LogFixture world(corrupted->root(), 1);
    ASSERT_TRUE(world.open());
    EXPECT_EQ(world.log().id_at(state.id.index), state.id);
    EXPECT_LE(world.log().first_index(), state.id.index.next());
  }
}

TEST(LogRebuildTest, ShortLogIsExtendedToState) {
  const SampleLog log;
  auto corrupted = log.disk->clone();
  {
    LogFixture world(corrupted->root(), 1);
    world.model = log.model;
    ASSERT_TRUE(world.open() && world.truncate(30) && world.flush());
  }
  corrupted = corrupted->clone();
  corrupted->flip(segments_of(*corrupted).front(), kCorruptByte, 1);
  const CleanedLog cleaned(log);
  IntactSource source(*cleaned.disk);
  const auto made = repair_by_rebuild(*corrupted, {}, log.last, std::ref(source));
  ASSERT_TRUE(made) << made.error().describe();
  EXPECT_TRUE(*made);
  EXPECT_EQ(difference_of(*corrupted, log, {}, cleaned.model), "");
}

// The log has uncommitted entries that no other replica kept. Test a divergent tail that is
// shorter, and one that is longer, than the committed history.
TEST(LogRebuildTest, DivergentHistoryIsDiscarded) {
  const SampleLog log;
  for (const int others : {5, 60}) {
    auto corrupted = log.disk->clone();
    Index corrupt;
    {
      LogFixture world(corrupted->root(), 8);
      world.model = log.model;
      ASSERT_TRUE(world.open() && world.truncate(20));
      corrupt = world.log().last().index.next();
      world.set_term(7);
      for (int i = 0; i < others; ++i) {
        ASSERT_TRUE(world.append(4000));
        ASSERT_TRUE(world.flush());
      }
      ASSERT_TRUE(world.append(100) && world.flush());
    }
    corrupted = corrupted->clone();
    bool struck = false;
    for (const std::string& path : segments_of(*corrupted)) {
      auto tried = corrupted->clone();
      for (std::uint64_t byte = 5000; !struck && byte + 100 < corrupted->contents(path).size();
           byte += 500) {
        tried = corrupted->clone();
        tried->flip(path, byte, 1);
        const auto root = tried->root();
        const auto begun = LogRepair::begin(*root, log_options(), {});
        ASSERT_TRUE(begun);
        const auto missing = (*begun)->advance();
        struck = missing && *missing && (*missing)->end && (*missing)->after.id.index >= corrupt;
      }
      if (struck) {
        corrupted = std::move(tried);
        break;
      }
    }
    ASSERT_TRUE(struck);
    IntactSource intact(*log.disk);
    // The first reply contains the entries that replaced the divergent ones.
    const auto made = repair_by_rebuild(*corrupted, {}, log.last, std::ref(intact));
    ASSERT_TRUE(made) << made.error().describe();
    EXPECT_TRUE(*made);
    EXPECT_EQ(difference_of(*corrupted, log, {}, log.model), "") << others;
  }
}

TEST(LogRebuildTest, EntriesThatDoNotLeadToTheStateAreRefused) {
  const SampleLog log;
  auto corrupted = log.disk->clone();
  corrupted->flip(segments_of(*log.disk).front(), kCorruptByte, 1);
  const auto root = corrupted->root();
  auto begun = LogRepair::begin(*root, log_options(), {});
  ASSERT_TRUE(begun && (*begun)->advance());
  LogPosition state = position_at(log, Index(50));
  state.chain.low ^= 1U;
  ASSERT_TRUE((*begun)->begin_rebuild(state));
  const auto missing = (*begun)->advance();
  ASSERT_TRUE(missing && *missing);
  EXPECT_EQ((*missing)->after, LogPosition{});
  IntactSource source(*log.disk);
  source.chunk_bytes = std::size_t{1} << 20;
  const auto items = source(**missing);
  ASSERT_TRUE(items);
  EXPECT_EQ((*begun)->add(*items).value(), LogRepair::Added::kForeign);
}

TEST(LogRebuildTest, APowerCutAtAnyCallLosesNothing) {
  const SampleLog log;
  const CleanedLog cleaned(log);
  const LogPosition state = position_at(log, Index(60));
  auto corrupt = log.disk->clone();
  corrupt->flip(segments_of(*log.disk).front(), kCorruptByte, 1);
  IntactSource source(*cleaned.disk);
  const Source others = std::ref(source);
  // No other replica has entries after the state, so they must come from the local log.
  const Source until_state = [&](const MissingRange& range) -> Result<std::vector<RetainedItem>> {
    if (range.after.id.index >= state.id.index) return std::vector<RetainedItem>{};
    return others(range);
  };
  bool done = false;
  for (std::uint64_t at = 1; !done; at += full_stress() ? 1 : kSanitized ? 9 : 3) {
    auto disk = corrupt->clone();
    disk->crash_at(at);
    done = repair_by_rebuild(*disk, {}, state, until_state).has_value();
    for_each_crash_image(*disk, [&](std::unique_ptr<SimDisk> after) {
      SCOPED_TRACE("cut in call " + std::to_string(at));
      const auto outcome = repair_by_rebuild(*after, {}, state, until_state);
      ASSERT_TRUE(outcome) << outcome.error().describe();
      EXPECT_EQ(difference_of(*after, log, {}, cleaned.model), "");
    });
    if (::testing::Test::HasFailure()) return;
  }
}

}  // namespace
}  // namespace lignum::storage::log_rebuild_test
