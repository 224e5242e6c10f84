// Tests restoring a log from a snapshot: the retained entries are transferred and verified, and a
// power failure at any call leaves either the old log or the new one.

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
#include "raft/entry.h"
#include "storage/format/frame_codec.h"
#include "storage/format/log_position.h"
#include "storage/log/log_space.h"
#include "storage/log/staged_log.h"
#include "tests/storage/crash_images.h"
#include "tests/storage/log_fixture.h"
#include "tests/support/errc_of.h"
#include "tests/support/stress.h"

namespace lignum::storage::log_restore_test {
namespace {

using jepsen::SimDisk;

// A source log with holes, and a shorter target log that ends with uncommitted entries.
class Restored {
 public:
  Restored() {
    EXPECT_TRUE(source.create() && source.open());
    for (int round = 0; round < 8; ++round) {
      fill(source, 30);
      if (round == 2) shared = source.log().last().index;
      if (round >= 4) EXPECT_TRUE(source.trim_and_clean());
    }
    EXPECT_GT(source.log().first_index(), shared.next());
  }
  // Creates the follower's log on an otherwise empty disk.
  void make_target() {
    EXPECT_TRUE(target.create() && target.open());
    for (const auto& [index, entry] : source.model.entries) {
      if (index > shared) break;
      if (target.log().space(entry.payload.size() + 200) != SpaceStatus::kReady)
        EXPECT_TRUE(target.flush());
      target.log().append({&entry, 1});
      target.model.entries.insert_or_assign(index, entry);
      EXPECT_TRUE(target.flush());
    }
    target.model.next = source.model.next;
    fill(target, 3);
  }
  static void fill(LogFixture& world, int entries) {
    for (int i = 0; i < entries; ++i) {
      world.append(world.random().below(6000));
      EXPECT_TRUE(world.flush());
    }
  }

  Result<LogPosition> place() {
    TRY_ASSIGN(found, source.log().find_position(target.log().boundaries(64))());
    return found.value_or(LogPosition{});
  }
  Result<std::unique_ptr<StagedLog>> stage(std::size_t chunk_size) {
    TRY_ASSIGN(after, place());
    auto made = target.log().begin_stage(after);
    const Index to = source.log().last().index;
    while (made->position().id.index < to) {
      TRY_ASSIGN(items, source.log().read_retained(made->position().id.index, to, chunk_size)());
      target.log().extend(*made);
      TRY(made->add(items));
    }
    TRY(made->finish());
    return made;
  }
  Result<void> restore(std::size_t chunk_size) {
    TRY_ASSIGN(staged, stage(chunk_size));
    auto job = target.log().take_restore(std::move(staged));
    TRY(job->run());
    target.log().complete_flush(std::move(job));
    return {};
  }

  SimDisk source_disk;
  LogFixture source{source_disk.root(), 7};
  Index shared;
  SimDisk target_disk;
  LogFixture target{target_disk.root(), 8};
};

TEST(LogRestore, TransfersRetainedEntriesAtAnyChunkSize) {
  for (const std::size_t chunk_size : {std::size_t{1}, std::size_t{9000}, std::size_t{1} << 20}) {
    Restored logs;
    logs.make_target();
    const auto after = logs.place();
    ASSERT_TRUE(after);
    const auto restored = logs.restore(chunk_size);
    ASSERT_TRUE(restored) << restored.error().describe();
    SegmentedLog& log = logs.target.log();
    EXPECT_EQ(log.position(), logs.source.log().position());
    EXPECT_EQ(log.durable(), log.last().index);
    EXPECT_EQ(log.id_at(log.last().index), log.last());
    EXPECT_EQ(difference(log, logs.source.model), "");
    // The restored log accepts appends and can be reopened.
    logs.target.model = logs.source.model;
    Restored::fill(logs.target, 40);
    EXPECT_EQ(difference(log, logs.target.model), "");
    ASSERT_TRUE(logs.target.open());
    EXPECT_THAT(logs.target.report().warnings, ::testing::IsEmpty());
    EXPECT_EQ(difference(logs.target.log(), logs.target.model), "");
  }
}

void expect_only_shard_0_reuses_offsets(LogFixture& world) {
  for (int opened = 0; opened < 2; ++opened) {
    EXPECT_TRUE(world.log().reuses_offsets(shard_key(0)));
    EXPECT_FALSE(world.log().reuses_offsets(shard_key(1)));
    ASSERT_TRUE(world.open());
  }
}

TEST(LogRestore, ReusedOffsetsAreKnownAfterAnAppendARestartAndARestore) {
  for (const bool in_next_segment : {false, true}) {
    Restored logs;
    logs.make_target();
    LogFixture& source = logs.source;
    ASSERT_TRUE(source.append_to(shard_key(1), 100) && source.truncate(1) && source.flush());
    ASSERT_TRUE(source.append_to(shard_key(1), 100) && source.append_to(shard_key(0), 100));
    EXPECT_FALSE(source.log().reuses_offsets(shard_key(0)));
    if (in_next_segment) source.log().request_roll();
    source.model.next.erase(shard_key(0));
    ASSERT_TRUE(source.append_to(shard_key(0), 100) && source.flush());
    EXPECT_THAT(
        source.log().read_cached(shard_key(0), {.from = Offset(), .below = Offset(UINT64_MAX)}),
        ::testing::Optional(::testing::SizeIs(1)));
    expect_only_shard_0_reuses_offsets(source);
    Restored::fill(source, 60);
    expect_only_shard_0_reuses_offsets(source);
    ASSERT_TRUE(logs.restore(9000));
    expect_only_shard_0_reuses_offsets(logs.target);
  }
}

TEST(LogRestore, FindsCommonPositionWithReceiver) {
  Restored logs;
  logs.make_target();
  // A position inside one of the leader's segments.
  const auto after = logs.place();
  ASSERT_TRUE(after);
  const auto known = logs.target.log().boundaries(64);
  ASSERT_FALSE(known.empty());
  LogPosition other = known.back();
  other.chain.low ^= 1;
  const auto found = logs.source.log().find_position({other})();
  ASSERT_TRUE(found);
  EXPECT_FALSE(found->has_value()) << "another history";
  for (const auto& [index, entry] : logs.source.model.entries) {
    if (index < logs.source.log().first_index()) continue;
    const LogPosition position{.id = entry.header.id(),
                               .chain = chain_after(entry.header),
                               .append_time = entry.header.append_time};
    const auto here = logs.source.log().find_position({other, position})();
    ASSERT_TRUE(here);
    EXPECT_EQ(*here, position);
  }
}

TEST(LogRestore, ItemsThatDoNotContinueTheChainAreRefused) {
  Restored logs;
  logs.make_target();
  const Index to = logs.source.log().last().index;
  auto items = logs.source.log().read_retained(Index(0), to, std::size_t{1} << 20)();
  ASSERT_TRUE(items);
  std::size_t refused = 0;
  for (std::size_t i = 0; i < items->size(); ++i) {
    std::vector<RetainedItem> bad = *items;
    if (bad[i].skip_to) {
      bad[i].skip_to->chain.high ^= 1;
      // A hole at the end is verified against the snapshot file instead.
      if (i + 1 == bad.size()) continue;
    } else {
      std::vector<std::byte> bytes(bad[i].entry.payload.bytes().begin(),
                                   bad[i].entry.payload.bytes().end());
      bytes.back() ^= std::byte{1};
      bad[i].entry.payload = Payload(std::move(bytes));
    }
    auto stage = logs.target.log().begin_stage({});
    logs.target.log().extend(*stage);
    EXPECT_EQ(errc_of(stage->add(bad)), Errc::kCorrupt);
    stage->discard();
    ++refused;
  }
  EXPECT_GT(refused, 10U);
}

TEST(LogRestore, APowerCutAtAnyCallLeavesTheOldLogOrTheNew) {
  std::uint64_t olds = 0;
  std::uint64_t news = 0;
  bool done = false;
  for (std::uint64_t at = 1; !done; at += kSanitized ? 4 : 1) {
    Restored logs;
    logs.make_target();
    logs.target_disk.crash_at(logs.target_disk.operations() + at);
    done = logs.restore(9000).has_value();
    // Once the restore has succeeded, the new log must survive any crash.
    for_each_crash_image(logs.target_disk, [&](std::unique_ptr<SimDisk> disk) {
      SCOPED_TRACE("cut in call " + std::to_string(at));
      LogFixture next(disk->root(), 1);
      const auto opened = next.open();
      ASSERT_TRUE(opened) << opened.error().describe();
      const bool is_new = next.log().last() == logs.source.log().last();
      (is_new ? news : olds) += 1;
      EXPECT_TRUE(is_new || !done);
      EXPECT_EQ(difference(next.log(), is_new ? logs.source.model : logs.target.model), "");
      // No orphan files remain.
      for (const SimDisk::FileInfo& file : disk->files()) {
        EXPECT_TRUE(file.path == "manifest" || file.path.ends_with(".seg")) << file.path;
      }
    });
    if (::testing::Test::HasFailure()) return;
  }
  EXPECT_GT(olds, 0U);
  EXPECT_GT(news, 0U);
}

}  // namespace
}  // namespace lignum::storage::log_restore_test
