// Tests that the cleaner merges the remains of segments (docs/design/0059-many-segments.md).

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "jepsen/sim/env/sim_disk.h"
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/types.h"
#include "storage/format/frame_codec.h"
#include "storage/format/log_position.h"
#include "storage/log/manifest.h"
#include "storage/log/segmented_log.h"
#include "storage/log/staged_log.h"  // IWYU pragma: keep
#include "tests/storage/log_fixture.h"
#include "tests/support/stress.h"

namespace lignum::storage::segment_merge_test {
namespace {

// A log in which a busy shard shares its segments with a quiet one.
class MixedLog {
 public:
  explicit MixedLog(std::size_t segments, std::size_t quiet_bytes = 100) {
    CHECK(fixture.create().has_value());
    CHECK(fixture.open().has_value());
    for (std::size_t i = 0; i < segments; ++i) {
      // The quiet batch is the first or the last of its segment, and every fifth segment has none.
      const bool has_quiet = i % 5 != 4;
      if (has_quiet && i % 2 == 0) CHECK(fixture.append_to(shard_key(1), quiet_bytes));
      CHECK(fixture.append_to(shard_key(0), 4 * quiet_bytes));
      if (has_quiet && i % 2 == 1) CHECK(fixture.append_to(shard_key(1), quiet_bytes));
      CHECK(fixture.flush().has_value());
      log().request_roll();
      CHECK(log().stage_sync_marker());
      CHECK(fixture.flush().has_value());
      busy_ends_.push_back(fixture.model.next[shard_key(0)]);
    }
  }

  // Deletes the busy shard's records in the first `segments` segments.
  void expire(std::size_t segments) {
    const Offset start = fixture.model.starts[shard_key(0)] = busy_ends_.at(segments - 1);
    log().set_shard_start(shard_key(0), start, log().last().index);
  }
  [[nodiscard]] Result<bool> clean() { return clean_log(log(), log().last().index); }
  // Deletes the dead segments, and runs one rewrite without installing its copy.
  void rewrite_once() {
    while (auto deletion = log().take_clean(log().last().index)) {
      CHECK(deletion->run().has_value());
      log().complete_clean(std::move(deletion), true);
    }
    const auto job = log().take_idle(log().last().index, kAfterBackoff);
    CHECK(job != nullptr && finish_idle(log(), *job, job->run()).has_value());
  }
  [[nodiscard]] std::uint64_t sealed_segments() { return log().usage().segments - 1; }
  [[nodiscard]] SegmentedLog& log() { return fixture.log(); }

  jepsen::SimDisk disk;
  LogFixture fixture{disk.root(), 1};

 private:
  std::vector<Offset> busy_ends_;
};

// Fails unless the entries and holes of the log continue the hash chain.
Result<void> copy_whole_log(SegmentedLog& log) {
  jepsen::SimDisk disk;
  LogFixture target(disk.root(), 2);
  TRY(target.create());
  TRY(target.open());
  const auto stage = target.log().begin_stage({});
  while (stage->position().id != log.last()) {
    TRY_ASSIGN(items, log.read_retained(stage->position().id.index, log.last().index, 1000)());
    target.log().extend(*stage);
    TRY(stage->add(items));
  }
  return {};
}

TEST(SegmentMerge, TheRemainsOfManySegmentsBecomeOne) {
  MixedLog world(40);
  world.expire(40);
  ASSERT_EQ(world.clean(), true);
  EXPECT_EQ(world.sealed_segments(), 1U);
  for (int start = 0; start < 2; ++start) {
    EXPECT_EQ(difference(world.log(), world.fixture.model), "");
    EXPECT_TRUE(copy_whole_log(world.log()).has_value());
    ASSERT_TRUE(world.fixture.open().has_value());
  }
  EXPECT_EQ(world.disk.files().size(), 3U) << "the manifest and two segments";
}

TEST(SegmentMerge, SteadyExpiryLeavesFewSegmentsAndCopiesEachByteAFewTimes) {
  constexpr std::size_t kSegments = 100;
  MixedLog world(kSegments);
  std::uint64_t copied = 0;
  std::vector<std::string> known;
  for (std::size_t expired = 1; expired <= kSegments; ++expired) {
    world.expire(expired);
    ASSERT_TRUE(world.clean().has_value());
    const Manifest manifest = read_manifest(*world.disk.root())->manifest;
    for (const SegmentRecord& record : manifest.segments) {
      const std::string name = segment_file_name(record.id);
      if (!record.holes || std::ranges::count(known, name) > 0) continue;
      known.push_back(name);
      copied += record.frames_end - kFramesStart;
    }
  }
  EXPECT_LE(world.sealed_segments(), 7U);
  // Merging each remainder into one growing segment would copy it 40 times on average.
  EXPECT_LE(copied, 12 * world.log().usage().live_bytes);
  EXPECT_EQ(difference(world.log(), world.fixture.model), "");
}

TEST(SegmentMerge, AMergedSegmentStaysBelowAQuarterOfAFullOne) {
  MixedLog world(20, 10'000);
  world.expire(20);
  ASSERT_EQ(world.clean(), true);
  // Three of the 16 quiet batches fit into 32 KiB.
  EXPECT_THAT(world.sealed_segments(), testing::AllOf(testing::Ge(6U), testing::Le(8U)));
  EXPECT_EQ(difference(world.log(), world.fixture.model), "");
}

TEST(SegmentMerge, SegmentsThatARestartOrAFollowerNeedsAreLeftAlone) {
  MixedLog world(8);
  const std::vector<LogPosition> ends = world.log().boundaries(8);
  world.expire(2);
  ASSERT_EQ(world.clean(), true);
  EXPECT_EQ(world.log().first_index(), ends.at(6).id.index.next());
  world.expire(8);
  world.log().pin_above(ends.at(4).id.index);
  ASSERT_EQ(world.clean(), true);
  EXPECT_EQ(world.log().first_index(), ends.at(4).id.index.next());
}

TEST(SegmentMerge, ACorruptNeighborDoesNotHoldUpARewrite) {
  MixedLog world(4);
  const Manifest manifest = read_manifest(*world.disk.root())->manifest;
  // This is in the quiet batch of the third segment.
  world.disk.flip(segment_file_name(manifest.segments.at(2).id), kFramesStart + 200, 1);
  world.expire(4);
  for (int attempt = 0; attempt < 8; ++attempt) static_cast<void>(world.clean());
  EXPECT_LT(world.log().usage().wasteful_segments, 4U);
}

TEST(SegmentMerge, AStagedLogKeepsTheBoundaryAtWhichItBegins) {
  MixedLog world(4);
  world.expire(4);
  world.rewrite_once();
  const LogPosition middle = world.log().boundaries(4).at(2);
  const auto stage = world.log().begin_stage(middle);
  ASSERT_EQ(world.clean(), true);
  EXPECT_THAT(world.log().boundaries(4), testing::Contains(middle));
  EXPECT_EQ(world.log().usage().wasteful_segments, 0U);
}

TEST(SegmentMerge, BoundariesThatAreAboutToVanishAreNotOffered) {
  MixedLog world(4);
  world.expire(4);
  world.rewrite_once();
  auto installation = world.log().take_clean(world.log().last().index);
  ASSERT_NE(installation, nullptr);
  const std::vector<LogPosition> offered = world.log().boundaries(4);
  ASSERT_TRUE(installation->run().has_value());
  world.log().complete_clean(std::move(installation), true);
  EXPECT_EQ(offered.size(), 1U);
  EXPECT_EQ(offered, world.log().boundaries(4));
}

TEST(SegmentMerge, APowerCutAtAnyCallLosesNoRecord) {
  bool done = false;
  for (std::uint64_t at = 1; !done; at += kSanitized ? 4 : 1) {
    SCOPED_TRACE(at);
    MixedLog world(7);
    world.expire(7);
    world.disk.crash_at(world.disk.operations() + at);
    done = world.clean().has_value() && !world.disk.crashed();
    for (std::uint64_t seed = 0; seed < 3; ++seed) {
      const auto disk = world.disk.crash(seed, {});
      LogFixture next(disk->root(), 1);
      next.model = world.fixture.model;
      ASSERT_TRUE(next.open().has_value());
      EXPECT_EQ(difference(next.log(), next.model), "");
      ASSERT_TRUE(clean_log(next.log(), next.log().last().index).has_value());
      EXPECT_EQ(next.log().usage().segments, 2U);
    }
  }
}

}  // namespace
}  // namespace lignum::storage::segment_merge_test
