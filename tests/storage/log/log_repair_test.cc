// Tests repairing a corrupt log from other replicas. The repaired log equals the original, even if
// the sources are corrupt elsewhere. A power failure at any call loses no intact entry, and entries
// of another history are rejected.

#include <fmt/format.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <set>
#include <span>
#include <string>
#include <utility>
#include <vector>

#include "jepsen/sim/env/sim_disk.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "storage/format/frame_codec.h"
#include "storage/format/log_position.h"
#include "storage/io/file.h"
#include "storage/log/corruption_map.h"
#include "storage/log/log_evidence.h"
#include "storage/log/log_repair.h"
#include "storage/log/manifest.h"
#include "tests/storage/crash_images.h"
#include "tests/storage/log/repair_fixture.h"
#include "tests/storage/log_fixture.h"
#include "tests/support/stress.h"

namespace lignum::storage::log_repair_test {
namespace {

using jepsen::SimDisk;

// Fails reads of the file that include `byte`, or all of them if there is none.
jepsen::DiskFault bad_sector(const std::string& path, std::optional<std::uint64_t> byte,
                             jepsen::FaultSpan span = jepsen::FaultSpan::kUntilCleared) {
  return {.op = jepsen::DiskOp::kRead,
          .error = Errc::kIo,
          .span = span,
          .path_part = path,
          .byte = byte};
}

// Returns a copy of the log's disk on which only the header block of the active segment is left.
std::unique_ptr<SimDisk> with_zeroed_active_segment(const SampleLog& log) {
  auto disk = log.disk->clone();
  const std::string path = segments_of(*disk).back();
  std::vector<std::byte> bytes = disk->contents(path);
  std::fill(bytes.begin() + 4096, bytes.end(), std::byte{0});
  disk->put(path, bytes);
  return disk;
}

TEST(LogRepair, RepairsAnyFlippedByte) {
  const SampleLog log;
  IntactSource source(*log.disk);
  std::set<std::string> wrong;
  std::uint64_t repaired = 0;
  const std::uint64_t step = full_stress() ? 97 : 2011;
  for (const std::string& path : segments_of(*log.disk)) {
    const std::size_t bytes = log.disk->contents(path).size();
    for (std::uint64_t byte = 0; byte < bytes; byte += step) {
      auto corrupted = log.disk->clone();
      corrupted->flip(path, byte, 0x10);
      repaired += is_intact(*corrupted) ? 0 : 1;
      const auto outcome = repair(*corrupted, evidence_of(log), std::ref(source));
      const std::string found =
          outcome ? difference_of(*corrupted, log, evidence_of(log)) : outcome.error().describe();
      if (!found.empty()) wrong.insert(fmt::format("{} byte {}: {}", path, byte, found));
      if (!is_intact(*corrupted)) wrong.insert(path + ": still corrupt");
    }
  }
  EXPECT_THAT(wrong, ::testing::IsEmpty());
  EXPECT_GT(repaired, 100U);
}

// Covers lost and misdirected writes, and truncated or deleted files.
TEST(LogRepair, RepairsLargeCorruption) {
  const SampleLog log;
  IntactSource source(*log.disk);
  const std::vector<std::string> paths = segments_of(*log.disk);
  for (const std::string& path : paths) {
    const std::vector<std::byte> intact = log.disk->contents(path);
    for (int kind = 0; kind < 5; ++kind) {
      SCOPED_TRACE(path + " kind " + std::to_string(kind));
      auto corrupted = log.disk->clone();
      std::vector<std::byte> bytes = intact;
      if (kind == 0) {
        std::fill_n(bytes.begin() + 12'288, 8192, std::byte{0});
      } else if (kind == 1) {
        std::copy_n(intact.begin() + 4096, 8192, bytes.begin() + 20'480);
      } else if (kind == 2) {
        // The header block of another segment.
        const auto other = log.disk->contents(path == paths.front() ? paths.back() : paths.front());
        std::copy_n(other.begin(), 4096, bytes.begin());
      } else if (kind == 3) {
        bytes.resize(bytes.size() / 2);
      }
      corrupted->put(path, bytes);
      if (kind == 4) corrupted->erase(path);
      const auto outcome = repair(*corrupted, evidence_of(log), std::ref(source));
      ASSERT_TRUE(outcome) << outcome.error().describe();
      EXPECT_EQ(difference_of(*corrupted, log, evidence_of(log)), "");
    }
  }
}

// One segment has a bad sector while another is corrupt. Both are repaired.
TEST(LogRepair, RepairsBadSectorAndOtherCorruption) {
  const SampleLog log;
  IntactSource source(*log.disk);
  const std::vector<std::string> paths = segments_of(*log.disk);
  for (const std::string& path : paths) {
    for (const std::uint64_t byte : {100U, 9000U, 50'000U, 130'000U}) {
      SCOPED_TRACE(path + " byte " + std::to_string(byte));
      auto corrupted = log.disk->clone();
      corrupted->flip(path == paths.front() ? paths.back() : paths.front(), 20'000, 1);
      corrupted->fail(bad_sector(path, byte));
      const auto outcome = repair(*corrupted, evidence_of(log), std::ref(source));
      ASSERT_TRUE(outcome) << outcome.error().describe();
      // The file with the bad sector is no longer part of the log.
      EXPECT_EQ(difference_of(*corrupted, log, evidence_of(log)), "");
    }
  }
}

// The bad sector may have held the end of the log, which is recorded nowhere else.
TEST(LogRepair, BadSectorInActiveSegmentMakesEndUnknown) {
  const SampleLog log;
  const std::string path = segments_of(*log.disk).back();
  const auto corruption_map = [&](jepsen::FaultSpan span) {
    const auto corrupted = log.disk->clone();
    corrupted->fail(bad_sector(path, kFramesStart, span));
    return *CorruptionMap::make(*corrupted->root(), log_options(), {});
  };
  const CorruptionMap stays = corruption_map(jepsen::FaultSpan::kUntilCleared);
  EXPECT_FALSE(stays.intact());
  EXPECT_TRUE(stays.segments().back().open_ended);
  EXPECT_THAT(stays.segments().back().error, ::testing::HasSubstr(path + ": byte 4096: "));
  EXPECT_TRUE(stays.refused());
  // A transient error has no effect.
  EXPECT_TRUE(corruption_map(jepsen::FaultSpan::kOnce).intact());
}

// Each failed read may take seconds, and delays other groups.
TEST(LogRepair, SkipsBadRegionInLargeSteps) {
  SimDisk disk;
  LogFixture world(disk.root(), 1);
  world.options.segment_bytes_min = world.options.segment_bytes_max = std::size_t{8} << 20;
  ASSERT_TRUE(world.create() && world.open());
  for (int i = 0; i < 400; ++i) ASSERT_TRUE(world.append(9000) && world.flush());
  const std::string path = segments_of(disk).front();
  // With 40 bad blocks, the frames one megabyte after them are still found.
  for (std::uint64_t block = 1; block <= 40; ++block) {
    disk.fail(bad_sector(path, block * kBlockBytes));
  }
  const auto corruption_map = CorruptionMap::make(*disk.root(), world.options, {});
  ASSERT_TRUE(corruption_map);
  const std::vector<IntactFrame>& frames = corruption_map->segments().front().frames;
  ASSERT_GT(frames.size(), 250U);
  EXPECT_LT(frames.size(), 300U);
  EXPECT_EQ(frames.back().after.id, world.log().last());
  disk.clear_faults();
  const std::uint64_t before = disk.faults_injected();
  disk.fail(bad_sector(path, std::nullopt));
  ASSERT_TRUE(CorruptionMap::make(*disk.root(), world.options, {}));
  // The segment has 2048 blocks.
  EXPECT_LT(disk.faults_injected() - before, 50U);
}

// The process that had the log open knows the last flushed entry, and that entry is present.
TEST(LogRepair, BadSectorBeforeLastFlushedEntryKeepsEndKnown) {
  const SampleLog log;
  LogEvidence evidence;
  evidence.flushed = log.last.id.index;
  const std::string path = segments_of(*log.disk).back();
  const auto corrupted = log.disk->clone();
  corrupted->fail(bad_sector(path, kFramesStart));
  const auto corruption_map = CorruptionMap::make(*corrupted->root(), log_options(), evidence);
  ASSERT_TRUE(corruption_map);
  EXPECT_FALSE(corruption_map->intact());
  EXPECT_FALSE(corruption_map->segments().back().open_ended);
  // More was flushed than can be read.
  evidence.flushed = evidence.flushed.next();
  const auto more = CorruptionMap::make(*corrupted->root(), log_options(), evidence);
  ASSERT_TRUE(more);
  EXPECT_TRUE(more->segments().back().open_ended);
}

// The length of the log is unknown, so this is not a torn tail. Other replicas must supply the end.
TEST(LogRepair, ReplacedActiveSegmentMakesEndUnknown) {
  const SampleLog log;
  IntactSource source(*log.disk);
  const std::vector<std::string> paths = segments_of(*log.disk);
  auto corrupted = log.disk->clone();
  corrupted->put(paths.back(), log.disk->contents(paths.front()));
  const auto root = corrupted->clone()->root();
  auto begun = LogRepair::begin(*root, log_options(), {});
  ASSERT_TRUE(begun);
  const auto missing = (*begun)->advance();
  ASSERT_TRUE(missing && *missing);
  EXPECT_FALSE((*missing)->end);
  ASSERT_TRUE(repair(*corrupted, {}, std::ref(source)));
  EXPECT_EQ(difference_of(*corrupted, log), "");
}

// A checkpoint proves only part of the loss. Later entries may also have been acknowledged.
TEST(LogRepair, LossProvenByCheckpointMakesEndUnknown) {
  const SampleLog log;
  const auto corrupted = with_zeroed_active_segment(log);
  const auto root = corrupted->root();
  const auto corruption_map = CorruptionMap::make(*root, log_options(), evidence_of(log));
  ASSERT_TRUE(corruption_map);
  EXPECT_TRUE(corruption_map->segments().back().open_ended);
  // Without the checkpoint, the log looks as it did before the first flush into that segment.
  EXPECT_TRUE(is_intact(*corrupted));
}

// The file looks like an empty segment, but the process that had the log open knows what it
// flushed.
TEST(LogRepair, MissingFlushedEntriesMakeEndUnknown) {
  const SampleLog log;
  const auto corrupted = with_zeroed_active_segment(log);
  const auto root = corrupted->root();
  LogEvidence evidence;
  ASSERT_TRUE(CorruptionMap::make(*root, log_options(), evidence)->intact());
  evidence.flushed = log.last.id.index;
  const auto corruption_map = CorruptionMap::make(*root, log_options(), evidence);
  ASSERT_TRUE(corruption_map);
  EXPECT_TRUE(corruption_map->segments().back().open_ended);
  EXPECT_FALSE(corruption_map->intact());
  // The same evidence is consistent with the intact log.
  const auto intact_map = CorruptionMap::make(*log.disk->root(), log_options(), evidence);
  ASSERT_TRUE(intact_map);
  EXPECT_TRUE(intact_map->intact());
}

// Trusting such a frame would give a wrong position for this log.
TEST(LogRepair, IgnoresSyncMarkerAndSkipOfAnotherGroup) {
  const SampleLog log;
  const std::string path = segments_of(*log.disk).back();
  const SegmentId id(std::stoull(path, nullptr, 16));
  for (const bool ours : {true, false}) {
    auto corrupted = log.disk->clone();
    std::vector<std::byte> bytes = corrupted->contents(path);
    std::fill(bytes.begin() + 4096, bytes.end(), std::byte{0});
    const GroupIncarnation group(kLogIncarnation.value() + (ours ? 0 : 1));
    const std::size_t skip_at = 8192;
    const auto envelope = [&](FrameKind kind, std::size_t at) {
      return Envelope{.kind = kind,
                      .node = log_options().node,
                      .segment = id,
                      .position = at,
                      .truncation = 0,
                      .flushed = at};
    };
    const std::size_t after = encode_skip(envelope(FrameKind::kSkip, skip_at),
                                          {.group = group,
                                           .first = Index(900),
                                           .last = {.term = Term(9), .index = Index(910)},
                                           .chain_before = {},
                                           .chain_after = {},
                                           .append_time = wall_time(1)},
                                          std::span(bytes).subspan(skip_at));
    encode_sync_marker(envelope(FrameKind::kSyncMarker, skip_at + after),
                       {.group = group, .last = Index(910), .chain = {}},
                       std::span(bytes).subspan(skip_at + after));
    corrupted->put(path, bytes);
    const auto corruption_map = CorruptionMap::make(*corrupted->root(), log_options(), {});
    ASSERT_TRUE(corruption_map);
    EXPECT_EQ(corruption_map->segments().back().frames.size(), ours ? 2U : 0U);
  }
}

TEST(LogRepair, ActiveSegmentOfAnotherNodeMakesEndUnknown) {
  const SampleLog log;
  auto corrupted = log.disk->clone();
  auto options = log_options();
  options.node = NodeIncarnation(options.node.value() + 1);
  const auto root = corrupted->root();
  const auto corruption_map = CorruptionMap::make(*root, options, {});
  ASSERT_TRUE(corruption_map);
  EXPECT_TRUE(corruption_map->segments().back().open_ended);
  EXPECT_FALSE(corruption_map->intact());
}

TEST(LogRepair, CorruptReplicasRepairEachOther) {
  const SampleLog log;
  const std::vector<std::string> paths = segments_of(*log.disk);
  std::vector<std::unique_ptr<SimDisk>> disks;
  // Each replica loses the middle of a different segment, and one frame of the next segment.
  for (std::size_t i = 0; i < 3; ++i) {
    disks.push_back(log.disk->clone());
    const std::string& path = paths.at(i % paths.size());
    std::vector<std::byte> bytes = disks[i]->contents(path);
    std::fill_n(bytes.begin() + 30'000, 30'000, std::byte{0xA5});
    disks[i]->put(path, bytes);
    disks[i]->flip(paths.at((i + 1) % paths.size()), 9000, 1);
  }
  std::vector<std::unique_ptr<storage::Directory>> roots;
  std::vector<CorruptionMap> surveys;
  for (const auto& disk : disks) {
    roots.push_back(disk->root());
    auto corruption_map = CorruptionMap::make(*roots.back(), log_options(), evidence_of(log));
    ASSERT_TRUE(corruption_map);
    ASSERT_FALSE(corruption_map->intact());
    surveys.push_back(std::move(*corruption_map));
  }
  for (std::size_t i = 0; i < 3; ++i) {
    const Source others = [&](const MissingRange& range) -> Result<std::vector<RetainedItem>> {
      for (std::size_t other = 0; other < 3; ++other) {
        if (other == i || !range.end) continue;
        TRY_ASSIGN(items,
                   surveys[other].read_retained(range.after.id.index, range.end->index, 6000));
        if (!items.empty()) return items;
      }
      return std::vector<RetainedItem>{};
    };
    auto copy = disks[i]->clone();
    const auto outcome = repair(*copy, evidence_of(log), others);
    ASSERT_TRUE(outcome) << outcome.error().describe();
    EXPECT_EQ(difference_of(*copy, log, evidence_of(log)), "");
  }
}

TEST(LogRepair, PowerCutAtAnyCallLosesNoIntactEntry) {
  const SampleLog log;
  IntactSource source(*log.disk);
  const std::vector<std::string> paths = segments_of(*log.disk);
  auto corrupt = log.disk->clone();
  corrupt->flip(paths.front(), 40'000, 1);
  corrupt->flip(paths.back(), 5000, 1);
  // The sources have only the corrupt ranges, so intact entries must come from the local log.
  std::vector<std::pair<Index, Index>> lost;
  const Source noted = [&](const MissingRange& range) {
    lost.emplace_back(range.after.id.index, range.end ? range.end->index : Index());
    return source(range);
  };
  ASSERT_TRUE(repair(*corrupt->clone(), evidence_of(log), noted));
  ASSERT_GE(lost.size(), 2U);
  const Source only_lost = [&](const MissingRange& range) -> Result<std::vector<RetainedItem>> {
    for (const auto& [after, last] : lost) {
      if (range.end && range.after.id.index >= after && range.end->index <= last) {
        return source(range);
      }
    }
    return std::vector<RetainedItem>{};
  };
  std::uint64_t unfinished = 0;
  bool done = false;
  for (std::uint64_t at = 1; !done; at += full_stress() ? 1 : kSanitized ? 9 : 3) {
    auto disk = corrupt->clone();
    disk->crash_at(at);
    done = repair(*disk, evidence_of(log), only_lost).has_value();
    for_each_crash_image(*disk, [&](std::unique_ptr<SimDisk> after) {
      SCOPED_TRACE("cut in call " + std::to_string(at));
      unfinished += is_intact(*after) ? 0 : 1;
      // The repair resumes from any state that the crash left.
      const auto outcome = repair(*after, evidence_of(log), only_lost);
      ASSERT_TRUE(outcome) << outcome.error().describe();
      EXPECT_EQ(difference_of(*after, log, evidence_of(log)), "");
    });
    if (::testing::Test::HasFailure()) return;
  }
  EXPECT_GT(unfinished, 0U);
}

TEST(LogRepair, TornTailIsNotCorruption) {
  const SampleLog log;
  auto disk = log.disk->clone();
  LogFixture world(disk->root(), 1);
  ASSERT_TRUE(world.open());
  world.model = log.model;
  world.append(3000);
  world.append(3000);
  ASSERT_TRUE(world.flush());
  auto torn = disk->clone();
  const std::string path = segments_of(*torn).back();
  const std::vector<std::byte> bytes = torn->contents(path);
  std::size_t end = bytes.size();
  while (bytes[end - 1] == std::byte{0}) --end;
  torn->flip(path, end - 100, 1);
  EXPECT_TRUE(is_intact(*torn));
}

// The header of the last entry proves that the previous entry was flushed. Both payloads are
// corrupt.
TEST(LogRepair, CorruptionProvenByHeaderMakesEndUnknown) {
  SimDisk disk;
  LogFixture world(disk.root(), 1);
  ASSERT_TRUE(world.create() && world.open());
  for (int i = 0; i < 3; ++i) ASSERT_TRUE(world.append(3000) && world.flush());
  const auto intact = disk.clone();
  const std::string path = segments_of(*intact).front();
  const auto corruption_map = CorruptionMap::make(*intact->root(), log_options(), {});
  ASSERT_TRUE(corruption_map);
  const std::vector<IntactFrame>& frames = corruption_map->segments().back().frames;
  ASSERT_EQ(frames.size(), 3U);
  const auto corrupted = intact->clone();
  const auto flip_payload = [&](const IntactFrame& frame) {
    corrupted->flip(path, frame.location.position + frame.location.bytes - 100, 1);
  };
  // On its own this is a torn tail, which needs no repair.
  flip_payload(frames[2]);
  EXPECT_TRUE(is_intact(*corrupted));
  flip_payload(frames[1]);
  const auto root = corrupted->clone()->root();
  auto begun = LogRepair::begin(*root, log_options(), {});
  ASSERT_TRUE(begun);
  const auto missing = (*begun)->advance();
  ASSERT_TRUE(missing && *missing);
  EXPECT_EQ((*missing)->after.id.index, Index(1));
  EXPECT_FALSE((*missing)->end.has_value());
  IntactSource source(*intact);
  ASSERT_TRUE(repair(*corrupted, {}, std::ref(source)));
  LogFixture mended(corrupted->root(), 1);
  ASSERT_TRUE(mended.open());
  EXPECT_EQ(mended.log().last(), world.log().last());
}

// The source's log diverges from this one.
TEST(LogRepair, EntriesOfAnotherHistoryAreRefused) {
  const SampleLog log;
  auto corrupted = log.disk->clone();
  const std::string path = segments_of(*corrupted).front();
  corrupted->flip(path, 40'000, 1);
  const auto root = corrupted->root();
  auto begun = LogRepair::begin(*root, log_options(), evidence_of(log));
  ASSERT_TRUE(begun);
  LogRepair& corrupt = **begun;
  const auto missing = corrupt.advance();
  ASSERT_TRUE(missing && *missing && (*missing)->end);
  IntactSource source(*log.disk);
  const auto items = source(**missing);
  ASSERT_TRUE(items && !items->empty());
  std::vector<RetainedItem> other = *items;
  other.front().entry.header.term = other.front().entry.header.term.next();
  EXPECT_EQ(corrupt.add(other).value(), LogRepair::Added::kForeign);
  other = *items;
  std::vector<std::byte> bytes(other.front().entry.payload.bytes().begin(),
                               other.front().entry.payload.bytes().end());
  bytes.back() ^= std::byte{1};
  other.front().entry.payload = Payload(std::move(bytes));
  EXPECT_EQ(corrupt.add(other).value(), LogRepair::Added::kForeign);
  EXPECT_EQ(corrupt.add(*items).value(), LogRepair::Added::kTaken);
}

TEST(LogRepair, AcceptsHoleOnlyIfStateCoversIt) {
  const SampleLog log;
  const std::string path = segments_of(*log.disk).front();
  for (const bool covered : {false, true}) {
    auto corrupted = log.disk->clone();
    corrupted->flip(path, 40'000, 1);
    const auto root = corrupted->root();
    auto begun = LogRepair::begin(*root, log_options(), covered ? evidence_of(log) : LogEvidence{});
    ASSERT_TRUE(begun);
    const auto missing = (*begun)->advance();
    ASSERT_TRUE(missing && *missing && (*missing)->end);
    // The hole extends far beyond the end of the segment.
    const std::vector<RetainedItem> hole = {{.skip_to = log.last, .entry = {}}};
    const auto added = (*begun)->add(hole);
    ASSERT_TRUE(added) << added.error().describe();
    EXPECT_EQ(*added, covered ? LogRepair::Added::kTaken : LogRepair::Added::kHole);
    if (!covered) continue;
    const auto next = (*begun)->advance();
    ASSERT_TRUE(next) << next.error().describe();
    EXPECT_FALSE(next->has_value());
    LogFixture world(corrupted->root(), 1);
    const auto opened = world.open();
    ASSERT_TRUE(opened) << opened.error().describe();
    EXPECT_EQ(world.log().last(), log.last.id);
    EXPECT_GT(world.log().first_index(), Index(1));
  }
}

TEST(LogRepair, WideHoleReplacesOnlyOneIntactEntryAfterEachCorruptRange) {
  const SampleLog log;
  const auto disk = log.disk->clone();
  const std::string path = segments_of(*disk).front();
  disk->flip(path, 10'000, 1);
  disk->flip(path, 40'000, 1);
  std::uint64_t replaced = 0;
  const auto repaired = repair(*disk, evidence_of(log), [&](const MissingRange& range) {
    if (range.end) replaced += range.end->index.value() - range.after.id.index.value() + 1;
    return Result<std::vector<RetainedItem>>({RetainedItem{.skip_to = log.last, .entry = {}}});
  });
  ASSERT_TRUE(repaired) << repaired.error().describe();
  LogFixture world(disk->root(), 1);
  ASSERT_TRUE(world.open());
  const Index last = log.last.id.index;
  const auto items = world.log().read_retained(Index(), last, 1 << 20)();
  ASSERT_TRUE(items);
  const auto kept =
      std::ranges::count_if(*items, [](const RetainedItem& item) { return !item.skip_to; });
  EXPECT_EQ(static_cast<std::uint64_t>(kept), last.value() - replaced);
}

// The state ends just after the hole, in the middle of a segment. Later entries are replayed, so
// they must be readable.
TEST(LogRepair, EntriesAfterStateStayReadableAfterHole) {
  const SampleLog log;
  const std::string path = segments_of(*log.disk).front();
  auto corrupted = log.disk->clone();
  corrupted->flip(path, 40'000, 1);
  LogPosition state;
  {
    const auto root = corrupted->root();
    const auto begun = LogRepair::begin(*root, log_options(), {});
    ASSERT_TRUE(begun);
    const auto missing = (*begun)->advance();
    ASSERT_TRUE(missing && *missing && (*missing)->end);
    const Index last((*missing)->end->index.value() + 2);
    LogFixture intact(log.disk->root(), 1);
    ASSERT_TRUE(intact.open());
    const auto items = intact.log().read_retained((*missing)->after.id.index, last, 1 << 20)();
    ASSERT_TRUE(items);
    state = position_after(items->back().entry.header);
  }
  const LogEvidence evidence{
      .index = state.id.index, .source = "the checkpoint", .position = state};
  const auto mended = repair(*corrupted, evidence, [&](const MissingRange&) {
    return Result<std::vector<RetainedItem>>({RetainedItem{.skip_to = log.last, .entry = {}}});
  });
  ASSERT_TRUE(mended) << mended.error().describe();
  LogFixture world(corrupted->root(), 1);
  const auto opened = world.open();
  ASSERT_TRUE(opened) << opened.error().describe();
  EXPECT_EQ(world.log().last(), log.last.id);
  EXPECT_EQ(world.log().first_index(), state.id.index.next());
  EXPECT_EQ(world.log().id_at(state.id.index), state.id);
}

TEST(LogRepair, RebuildKeepsTheIntactSegmentsThatTheLocalStateCovers) {
  const SampleLog log;
  IntactSource source(*log.disk);
  const auto disk = log.disk->clone();
  const auto root = disk->root();
  const std::vector<std::string> paths = segments_of(*disk);
  const LogPosition state = read_manifest(*root).value().manifest.segments.front().after;
  const LogEvidence evidence{
      .index = state.id.index, .source = "the checkpoint", .position = state};
  disk->flip(paths.at(2), 10'000, 1);
  const auto rebuild = LogRepair::begin(*root, log_options(), evidence).value();
  ASSERT_TRUE(rebuild->advance().value());
  ASSERT_TRUE(rebuild->begin_rebuild(log.last));
  while (const auto missing = rebuild->advance().value()) {
    ASSERT_GE(missing->after.id.index, state.id.index);
    ASSERT_EQ(rebuild->add(source(*missing).value()), LogRepair::Added::kTaken);
  }
  EXPECT_EQ(root->exists(paths.at(0)), true);
  EXPECT_EQ(root->exists(paths.at(1)), false);
  EXPECT_EQ(difference_of(*disk, log), "");
}

// The length of the log in a missing file is unknown.
TEST(LogRepair, MissingActiveSegmentMakesEndUnknown) {
  const SampleLog log;
  auto corrupted = log.disk->clone();
  corrupted->erase(segments_of(*corrupted).back());
  const auto root = corrupted->root();
  auto begun = LogRepair::begin(*root, log_options(), {});
  ASSERT_TRUE(begun);
  const auto missing = (*begun)->advance();
  ASSERT_TRUE(missing && *missing);
  EXPECT_FALSE((*missing)->end.has_value());
  // The range stays missing until the caller calls end_here().
  const auto again = (*begun)->advance();
  ASSERT_TRUE(again && *again);
  (*begun)->end_here();
  const auto done = (*begun)->advance();
  ASSERT_TRUE(done);
  EXPECT_FALSE(done->has_value());
  LogFixture world(corrupted->root(), 1);
  ASSERT_TRUE(world.open());
  EXPECT_EQ(world.log().last(), (*missing)->after.id);
}

}  // namespace
}  // namespace lignum::storage::log_repair_test
