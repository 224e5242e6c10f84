// Tests SegmentedLog: rolling, reading, cleaning, and the checks made when it is opened.

#include "storage/log/segmented_log.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <variant>
#include <vector>

#include "jepsen/sim/env/sim_disk.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "storage/format/frame_codec.h"
#include "storage/io/file.h"
#include "storage/log/footer_set.h"
#include "storage/log/log.h"
#include "storage/log/log_accounting.h"
#include "storage/log/log_space.h"
#include "storage/log/manifest.h"
#include "storage/log/segment.h"
#include "storage/log/segment_frame_scanner.h"
#include "tests/storage/log_fixture.h"

namespace lignum::storage::segmented_log_test {
namespace {

using jepsen::SimDisk;
using jepsen::Survival;

constexpr Offset kEverything{UINT64_MAX};

class Segmented : public ::testing::Test {
 protected:
  void SetUp() override { ASSERT_TRUE(world_.create() && world_.open()); }

  void flush() { ASSERT_TRUE(world_.flush().has_value()); }
  // Appends batches of `shard`, each flushed, until the log has rolled.
  void fill_segment(ShardKey shard) {
    const std::uint64_t before = world_.log().usage().segments;
    while (world_.log().usage().segments == before) {
      ASSERT_TRUE(world_.append_to(shard, 5000));
      flush();
    }
  }
  void trim(ShardKey shard, Offset start) {
    world_.model.starts[shard] = start;
    world_.log().set_shard_start(shard, start, Index(0));
  }
  bool clean() { return clean_log(world_.log(), world_.log().durable()).value_or(false); }
  // Expects open() to fail with a corruption error that names `file`, without modifying the disk.
  void expect_refused(const std::string& file) {
    const auto before = disk_.contents(file);
    const std::uint64_t calls = disk_.operations();
    const auto opened = world_.open();
    ASSERT_FALSE(opened.has_value());
    EXPECT_EQ(opened.error().code(), Errc::kCorrupt);
    EXPECT_THAT(opened.error().message(), ::testing::HasSubstr(file));
    EXPECT_EQ(disk_.operations(), calls);
    EXPECT_EQ(disk_.contents(file), before);
  }
  void expect_true(const Skip& skip) {
    const EntryHeader& last = world_.model.entries.at(skip.last.index).header;
    EXPECT_EQ(skip.last, last.id());
    EXPECT_EQ(skip.append_time, last.append_time);
    EXPECT_EQ(skip.chain_after, chain_after(last));
    EXPECT_EQ(skip.chain_before, world_.model.entries.at(skip.first).header.previous_chain);
  }
  // Returns an empty string if a power failure now would lose no acknowledged entry.
  std::string after_power_cut() {
    auto after = disk_.crash(1, {.data = Survival::kNone, .names = Survival::kNone});
    LogFixture next(after->root(), 1);
    next.model.starts = world_.model.starts;
    if (auto opened = next.open(); !opened) return opened.error().describe();
    return difference(next.log(), world_.model);
  }

  SimDisk disk_;
  LogFixture world_{disk_.root(), 3};
};

TEST_F(Segmented, SegmentIsNotCleanedBeforeItsSealIsDurable) {
  const std::uint64_t before = world_.log().usage().segments;
  Index flushed;
  while (true) {
    ASSERT_TRUE(world_.append_to(shard_key(0), 5000));
    if (world_.log().usage().segments > before) break;
    flush();
    flushed = world_.log().durable();
  }
  // The roll is staged; everything in the old segment is flushed, and now it is trimmed.
  ASSERT_EQ(world_.log().durable(), flushed);
  trim(shard_key(0), kEverything);
  EXPECT_EQ(world_.log().take_clean(flushed), nullptr);
  EXPECT_EQ(after_power_cut(), "");
  flush();
  EXPECT_TRUE(clean());
  EXPECT_EQ(after_power_cut(), "");
}

TEST_F(Segmented, CompactionAfterAPinnedSnapshotFreesNothing) {
  fill_segment(shard_key(0));
  const Index snapshot = world_.log().durable();
  fill_segment(shard_key(1));
  Log& log = world_.log();
  log.pin_above(snapshot);
  log.set_compacted(shard_key(0));
  log.set_shard_start(shard_key(0), world_.model.next.at(shard_key(0)), log.durable());
  log.purge_dead();
  EXPECT_FALSE(clean());
  log.pin_above(std::nullopt);
  EXPECT_TRUE(clean());
}

TEST_F(Segmented, TrimAfterAPinnedSnapshotIsPurged) {
  fill_segment(shard_key(0));
  const Offset start = world_.model.next.at(shard_key(0));
  fill_segment(shard_key(0));
  const Index snapshot = world_.log().durable();
  fill_segment(shard_key(1));
  Log& log = world_.log();
  log.pin_above(snapshot);
  world_.model.starts[shard_key(0)] = start;
  log.set_shard_start(shard_key(0), start, log.durable());
  // The first segment is dead, but the second has only one dead batch, which takes a purge.
  ASSERT_TRUE(clean());
  log.purge_dead();
  ASSERT_EQ(log.purge_backlog().segments, 1U);
  EXPECT_TRUE(clean());
  EXPECT_EQ(log.purge_backlog().segments, 0U);
}

TEST_F(Segmented, ScrubFindsACorruptFooterThatIsCached) {
  fill_segment(shard_key(0));
  const auto scrub = [this] {
    return world_.log().scrub(Index(), world_.log().durable(), 1 << 20)();
  };
  ASSERT_TRUE(scrub());
  // The footer is the last part of a sealed segment.
  const std::string file = segment_file_name(SegmentId(1));
  disk_.flip(file, content_end(disk_.contents(file), 0) - 1, 1);
  const auto found = scrub();
  ASSERT_FALSE(found);
  EXPECT_THAT(found.error().message(), ::testing::HasSubstr("the footer fails its checksum"));
}

TEST_F(Segmented, TheEntryBeforeAGapKeepsItsOwnTerm) {
  fill_segment(shard_key(0));
  world_.set_term(2);
  fill_segment(shard_key(1));
  world_.set_term(3);
  ASSERT_TRUE(world_.append_to(shard_key(0), 100));
  flush();
  const Index before = Index(world_.log().active_first_index().value() - 1);
  const LogId id = {.term = world_.model.entries.at(before).header.term, .index = before};
  ASSERT_EQ(id.term, Term(2));
  ASSERT_EQ(world_.log().id_at(before), id);
  // The middle segment is removed, and the one before it is kept.
  trim(shard_key(1), kEverything);
  ASSERT_TRUE(clean());
  EXPECT_EQ(world_.log().first_index(), before.next());
  EXPECT_EQ(world_.log().id_at(before), id);
  EXPECT_EQ(world_.log().id_at(Index(before.value() - 1)), std::nullopt);
}

TEST_F(Segmented, ADroppedShardIsForgottenWithItsLastEntry) {
  fill_segment(shard_key(0));
  trim(shard_key(0), kEverything);
  ASSERT_TRUE(clean());
  EXPECT_EQ(world_.log().starts_known(), 2U) << "the active segment holds an entry of it";
  fill_segment(shard_key(1));
  trim(shard_key(1), kEverything);
  ASSERT_TRUE(clean());
  EXPECT_EQ(world_.log().starts_known(), 2U) << "of the second one alone";
  // Set the start offset of the forgotten shard again.
  world_.log().set_shard_start(shard_key(0), kEverything, Index(0));
  EXPECT_EQ(difference(world_.log(), world_.model), "");
  EXPECT_EQ(after_power_cut(), "");
}

TEST_F(Segmented, TrimmedEntriesOfTheActiveSegmentAreNotLive) {
  ASSERT_TRUE(world_.append_to(shard_key(0), 5000));
  const std::uint64_t one = world_.log().usage().live_bytes;
  ASSERT_TRUE(world_.append_to(shard_key(0), 5000));
  const Offset end = world_.model.next.at(shard_key(0));
  flush();
  EXPECT_EQ(world_.log().usage().live_bytes, 2 * one);
  // One record of the second batch is kept, and with it the whole batch.
  trim(shard_key(0), Offset(end.value() - 1));
  EXPECT_EQ(world_.log().usage().live_bytes, one);
  trim(shard_key(0), end);
  EXPECT_EQ(world_.log().usage().live_bytes, 0U);
}

// The skip frames of every segment on `disk`.
std::vector<Skip> skips_on(const SimDisk& disk) {
  std::vector<Skip> skips;
  for (const SimDisk::FileInfo& file : disk.files()) {
    if (!file.path.ends_with(".seg")) continue;
    const std::vector<std::byte> bytes = disk.contents(file.path);
    const SegmentId id(std::stoull(file.path, nullptr, 16));
    for (std::size_t at = kFramesStart; at < bytes.size();) {
      const auto frame = decode_frame(Bytes(bytes).subspan(at), id, at);
      if (!frame) break;
      if (const auto* skip = std::get_if<Skip>(&frame->body)) skips.push_back(*skip);
      at += frame->bytes;
    }
  }
  return skips;
}

TEST_F(Segmented, SkipFrameRecordsExactLogPosition) {
  for (int i = 0; world_.log().usage().segments < 2; ++i) {
    world_.set_term(1 + static_cast<std::uint64_t>(i / 3));
    // A few entries of two shards are kept, among many trimmed entries of a third.
    const std::uint32_t shard = i % 7 == 3 ? 0 : i % 7 == 5 ? 1 : 2;
    ASSERT_TRUE(world_.append_to(shard_key(shard), 4000));
    flush();
  }
  // In the second round, the source segment contains skip frames from the first.
  for (const std::uint32_t shard : {2U, 1U}) {
    trim(shard_key(shard), kEverything);
    ASSERT_TRUE(clean());
    const std::vector<Skip> skips = skips_on(disk_);
    EXPECT_GE(skips.size(), 2U);
    for (const Skip& skip : skips) expect_true(skip);
    ASSERT_TRUE(world_.open().has_value());
    EXPECT_EQ(difference(world_.log(), world_.model), "");
  }
}

// Most batches are too small to be sampled, and their sizes and record counts vary.
TEST_F(Segmented, AccountsReadNoFileAndNeverOverstateLiveBytes) {
  const ShardKey shard = shard_key(0);
  Log& log = world_.log();
  for (std::size_t i = 0; log.usage().segments < 2; ++i) {
    ASSERT_TRUE(world_.append_to(shard, i % 50 == 0 ? 3000 : 64 + i % 90));
    flush();
  }
  disk_.fail({.op = jepsen::DiskOp::kRead, .span = jepsen::FaultSpan::kUntilCleared});
  std::uint64_t live = log.usage().live_bytes;
  for (const auto& [index, entry] : world_.model.entries) {
    EXPECT_EQ(log.id_at(index), entry.header.id());
    for (std::uint32_t record = 0; record < entry.header.record_count; ++record) {
      trim(shard, entry.header.base_offset + record);
      log.purge_dead();
      const LogUsage usage = log.usage();
      ASSERT_LE(usage.live_bytes, live);
      ASSERT_GE(usage.live_bytes + log_options().segment_bytes_max / 256, live);
      ASSERT_EQ(usage.unpurged_segments > 0, index > Index(1));
    }
    live -= frame_bytes(kEntryHeaderBytes, entry.payload.size());
  }
  EXPECT_EQ(disk_.faults_injected(), 0U);
}

TEST_F(Segmented, MemoryEstimateFollowsTheSealedSegments) {
  const auto memory = [this] { return world_.log().usage().memory_bytes; };
  EXPECT_EQ(memory(), 0U);
  fill_segment(shard_key(0));
  const std::uint64_t one = memory();
  EXPECT_GT(one, 0U);
  for (int i = 0; i < 3; ++i) fill_segment(shard_key(0));
  EXPECT_GT(memory(), 3 * one);
  trim(shard_key(0), kEverything);
  ASSERT_TRUE(clean());
  EXPECT_LT(memory(), 2 * one);
}

TEST_F(Segmented, LookupsReadNoFileAndKeepMoreFootersThanTheCache) {
  constexpr std::size_t kSealed = FooterCache::kFootersMax + 2;
  for (std::size_t i = 0; i < kSealed; ++i) fill_segment(shard_key(0));
  const Log& log = world_.log();
  FooterSet footers;
  for (std::size_t loads = 0; loads <= kSealed; ++loads) {
    if (loads > 0) footers.load();
    disk_.fail({.op = jepsen::DiskOp::kRead, .span = jepsen::FaultSpan::kUntilCleared});
    for (const auto& [index, entry] : world_.model.entries) {
      const EntryHeader& batch = entry.header;
      const auto offset = log.find_time(batch.shard, batch.append_time, footers);
      const auto time = log.append_time_at(batch.shard, batch.base_offset, footers);
      const Index next = log.index_at(batch.append_time, footers);
      if (footers.incomplete()) break;
      EXPECT_EQ(offset, batch.base_offset);
      EXPECT_EQ(time, batch.append_time);
      EXPECT_EQ(next, index.next());
    }
    EXPECT_EQ(disk_.faults_injected(), 0U);
    disk_.clear_faults();
    ASSERT_EQ(footers.incomplete(), loads < kSealed);
  }
}

class Cleaning : public Segmented {
 protected:
  void SetUp() override {
    Segmented::SetUp();
    // One segment is entirely trimmed, two keep a third of their entries, and one is active.
    fill_segment(shard_key(0));
    for (int i = 0; world_.log().usage().segments < 4; ++i) {
      ASSERT_TRUE(world_.append_to(shard_key(i % 3 == 0 ? 1 : 0), 5000));
      flush();
    }
    trim(shard_key(0), kEverything);
  }
  [[nodiscard]] std::vector<std::string> files() const {
    std::vector<std::string> paths;
    for (const SimDisk::FileInfo& file : disk_.files()) {
      if (file.path.ends_with(".seg")) paths.push_back(file.path);
    }
    return paths;
  }
};

TEST_F(Cleaning, OnAFullDiskFreesWhatNeedsNoCopy) {
  // Leave just enough space for the manifest.
  disk_.set_capacity(disk_.used_bytes() + 4 * kBlockBytes);
  EXPECT_FALSE(clean());
  EXPECT_EQ(world_.log().usage().segments, 3U);
  // The freed space is below the node's minimum, so it is not used for rewriting segments.
  EXPECT_FALSE(clean());
  disk_.set_capacity(disk_.used_bytes() + log_options().free_bytes_min);
  const std::uint64_t before = world_.log().usage().bytes;
  EXPECT_TRUE(clean());
  EXPECT_LT(world_.log().usage().bytes, before);
  EXPECT_EQ(after_power_cut(), "");
}

// The cleaner has used the spare file that was prepared for the next manifest.
TEST_F(Cleaning, MissingSpareManifestBlocksAppendsNotFlushes) {
  // Append enough for the next segment to be preallocated.
  for (int i = 0; i < 8; ++i) {
    ASSERT_TRUE(world_.append_to(shard_key(1), 5000));
    flush();
  }
  disk_.fail({.op = jepsen::DiskOp::kCreate,
              .error = Errc::kTooManyFiles,
              .span = jepsen::FaultSpan::kUntilCleared,
              .path_part = kManifestSpareName});
  // The deletion succeeds, but the rewrite that follows cannot be installed.
  ASSERT_FALSE(clean());
  ASSERT_EQ(world_.log().usage().segments, 3U);
  for (int i = 0; i < 100 && world_.append_to(shard_key(1), 5000); ++i) {
    ASSERT_TRUE(world_.flush().has_value());
  }
  ASSERT_TRUE(world_.log().prepare_error().has_value());
  EXPECT_EQ(world_.log().prepare_error()->code(), Errc::kTooManyFiles);
  disk_.clear_faults();
  ASSERT_TRUE(world_.append_to(shard_key(1), 5000));
  flush();
  EXPECT_EQ(after_power_cut(), "");
}

TEST_F(Cleaning, UnreadableSegmentDoesNotBlockOthers) {
  const std::string bad = segment_file_name(SegmentId(2));
  disk_.fail({.op = jepsen::DiskOp::kRead,
              .error = Errc::kIo,
              .span = jepsen::FaultSpan::kUntilCleared,
              .path_part = bad});
  const std::uint64_t before = world_.log().usage().bytes;
  EXPECT_FALSE(clean());
  EXPECT_TRUE(clean_log(world_.log(), world_.log().durable(), MonotonicTime(kSecond)));
  EXPECT_EQ(world_.log().usage().segments, 3U);
  const std::uint64_t left = world_.log().usage().bytes;
  EXPECT_LT(left + log_options().segment_bytes_min, before);
  // Only that segment is retried, and the failed attempt leaves no files.
  const std::vector<std::string> listed = files();
  EXPECT_THAT(listed, ::testing::Contains(bad));
  EXPECT_FALSE(clean());
  EXPECT_EQ(files(), listed);
  disk_.clear_faults();
  EXPECT_TRUE(clean());
  EXPECT_LT(world_.log().usage().bytes, left);
  EXPECT_EQ(after_power_cut(), "");
}

TEST_F(Cleaning, FailedManifestWriteLeavesNoCopies) {
  const std::vector<std::string> before = files();
  disk_.fail({.op = jepsen::DiskOp::kRename, .error = Errc::kIo});
  EXPECT_FALSE(clean());
  EXPECT_EQ(files(), before);
  EXPECT_EQ(difference(world_.log(), world_.model), "");
  EXPECT_TRUE(clean());
  EXPECT_EQ(after_power_cut(), "");
}

// The directory sync for the new manifest fails, so the disk may hold either manifest. The segments
// of both must be kept until recovery decides between them.
TEST_F(Cleaning, FailedManifestSyncKeepsBothSegmentSets) {
  // Each of the two copies takes one sync of the directory.
  disk_.fail({.op = jepsen::DiskOp::kSyncDirectory, .nth = 3, .error = Errc::kIo});
  EXPECT_FALSE(clean());
  const auto expect_intact = [this] {
    for (std::uint64_t seed = 1; seed <= 20; ++seed) {
      auto after = disk_.crash(seed, {});
      LogFixture next(after->root(), 1);
      next.model.starts = world_.model.starts;
      const auto opened = next.open();
      ASSERT_TRUE(opened.has_value()) << opened.error().describe();
      ASSERT_EQ(difference(next.log(), world_.model), "");
    }
  };
  expect_intact();
  // Recovery reads the new manifest and crashes at each of its calls.
  for (std::uint64_t call = 1;; ++call) {
    disk_.restart();
    disk_.crash_at(disk_.operations() + call);
    LogFixture dying(disk_.root(), 1);
    (void)dying.open();
    if (!disk_.crashed()) break;
    expect_intact();
  }
}

// Writes the entries of `world` to another disk, with the same sizes and segment numbers.
void copy_history(LogFixture& world, SimDisk& disk, const SegmentedLogOptions& options) {
  auto root = disk.root();
  ASSERT_TRUE(SegmentedLog::create(*root, options).has_value());
  auto opened = SegmentedLog::open(*root, options);
  ASSERT_TRUE(opened.has_value());
  for (const auto& [index, entry] : world.model.entries) {
    Entry copy = entry;
    copy.header.group = options.incarnation;
    copy.header.previous_chain = opened->log->position().chain;
    ASSERT_EQ(opened->log->space(entry.payload.size() + 200), SpaceStatus::kReady);
    opened->log->append({&copy, 1});
    auto job = opened->log->take_flush();
    ASSERT_TRUE(job->run().has_value());
    opened->log->complete_flush(std::move(job));
  }
}

TEST_F(Segmented, RejectsSegmentOfAnotherGroup) {
  fill_segment(shard_key(0));
  SimDisk other;
  SegmentedLogOptions options = log_options();
  options.group = GroupId(4);
  options.incarnation = GroupIncarnation(78);
  copy_history(world_, other, options);
  for (const std::uint64_t number : {1U, 2U}) {
    const std::string name = segment_file_name(SegmentId(number));
    const std::vector<std::byte> ours = disk_.contents(name);
    disk_.put(name, other.contents(name));
    expect_refused(name);
    disk_.put(name, ours);
    ASSERT_TRUE(world_.open().has_value());
  }
}

// The same group on another node, as when disks of two replicas are mixed up.
TEST_F(Segmented, RejectsSegmentOfAnotherNode) {
  fill_segment(shard_key(0));
  SimDisk other;
  SegmentedLogOptions options = log_options();
  options.node = NodeIncarnation(6);
  copy_history(world_, other, options);
  for (const std::uint64_t number : {1U, 2U}) {
    const std::string name = segment_file_name(SegmentId(number));
    const std::vector<std::byte> ours = disk_.contents(name);
    disk_.put(name, other.contents(name));
    expect_refused(name);
    disk_.put(name, ours);
    ASSERT_TRUE(world_.open().has_value());
  }
}

TEST_F(Segmented, RejectsSegmentWithWrongFileName) {
  fill_segment(shard_key(0));
  fill_segment(shard_key(0));
  disk_.put(segment_file_name(SegmentId(2)), disk_.contents(segment_file_name(SegmentId(1))));
  expect_refused(segment_file_name(SegmentId(2)));
}

TEST_F(Segmented, TruncatedBatchesReturnNeitherFromTheCacheNorAfterAPowerCut) {
  for (int i = 0; i < 4; ++i) ASSERT_TRUE(world_.append_to(shard_key(0), 300));
  ASSERT_TRUE(world_.truncate(2));
  flush();
  // The next append would clear a stale cache, because its offsets go backward.
  const auto cached =
      world_.log().read_cached(shard_key(0), {.from = Offset(), .below = Offset(UINT64_MAX)});
  EXPECT_LE(cached ? cached->size() : 0U, 2U);
  ASSERT_TRUE(world_.append_to(shard_key(0), 300));
  flush();
  EXPECT_EQ(difference(world_.log(), world_.model), "");
  EXPECT_EQ(after_power_cut(), "");
}

// The last of several writes is torn, and no later frame proves that it was flushed.
class TornEnd : public Segmented {
 protected:
  void SetUp() override {
    Segmented::SetUp();
    for (int i = 0; i < 4; ++i) {
      ASSERT_TRUE(world_.append_to(shard_key(0), 300));
      flush();
    }
    std::vector<std::byte> bytes = disk_.contents(active_);
    const std::size_t frame = frame_bytes(kEntryHeaderBytes, 300);
    last_at_ = kFramesStart + 3 * frame;
    bytes[last_at_ + kEnvelopeBytes] ^= std::byte{1};
    disk_.put(active_, bytes);
  }
  const std::string active_ = segment_file_name(SegmentId(1));
  std::uint64_t last_at_ = 0;
};

TEST_F(TornEnd, IsTruncatedAboveProvenDurableIndex) {
  world_.evidence = {.index = Index(3), .source = "the checkpoint"};
  ASSERT_TRUE(world_.open().has_value());
  EXPECT_EQ(world_.log().last().index, Index(3));
  ASSERT_TRUE(world_.report().torn.has_value());
  EXPECT_EQ(world_.report().torn->position, last_at_);
}

TEST_F(TornEnd, IsTruncatedIfOnlyThePayloadIsTorn) {
  std::vector<std::byte> bytes = disk_.contents(active_);
  // This repairs the header.
  bytes[last_at_ + kEnvelopeBytes] ^= std::byte{1};
  bytes[last_at_ + kEnvelopeBytes + kEntryHeaderBytes + 200] ^= std::byte{1};
  disk_.put(active_, bytes);
  ASSERT_TRUE(world_.open().has_value());
  EXPECT_EQ(world_.log().last().index, Index(3));
}

TEST_F(TornEnd, IsCorruptionIfEntryIsProvenDurable) {
  world_.evidence = {.index = Index(4), .source = "the checkpoint"};
  expect_refused(active_);
  const auto opened = world_.open();
  EXPECT_THAT(opened.error().message(),
              ::testing::HasSubstr("byte " + std::to_string(last_at_) +
                                   ": entry 4 fails its checksum, but the checkpoint proves"));
}

TEST_F(TornEnd, MissingDurableEntriesAreCorruption) {
  std::vector<std::byte> bytes = disk_.contents(active_);
  std::fill(bytes.begin() + static_cast<std::ptrdiff_t>(last_at_), bytes.end(), std::byte{0});
  disk_.put(active_, bytes);
  world_.evidence = {.index = Index(7), .source = "the snapshot file 5"};
  expect_refused(active_);
  EXPECT_THAT(
      world_.open().error().message(),
      ::testing::HasSubstr("entry 4 is missing, but the snapshot file 5 proves that entry 7"));
  world_.evidence = {.index = Index(3), .source = "the snapshot file 5"};
  EXPECT_TRUE(world_.open().has_value());
}

// Another object takes over the directory once the job in progress ends, so no further job may
// start.
TEST(SegmentedPreallocation, StartsNoJobAfterStop) {
  for (const bool stopped : {false, true}) {
    SimDisk disk;
    struct Job {
      MoveOnlyFunction<Result<void>()> work;
      MoveOnlyFunction<void(Result<void>)> done;
    };
    std::deque<Job> jobs;
    LogFixture world(disk.root(), 1);
    world.options.background = [&jobs](auto work, auto done) {
      jobs.push_back({.work = std::move(work), .done = std::move(done)});
    };
    ASSERT_TRUE(world.create() && world.open());
    while (jobs.empty()) ASSERT_TRUE(world.append(5000) && world.flush());
    if (stopped) world.log().stop_preparing();
    Job job = std::move(jobs.front());
    jobs.pop_front();
    job.done(job.work());
    EXPECT_EQ(jobs.empty(), stopped);
  }
}

}  // namespace
}  // namespace lignum::storage::segmented_log_test
