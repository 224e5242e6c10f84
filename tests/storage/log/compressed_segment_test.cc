// Tests compressed segments: reads return the original bytes or report corruption.

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <cstring>
#include <initializer_list>
#include <map>
#include <memory>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "jepsen/sim/env/sim_disk.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/random.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "storage/columns/column_cache.h"
#include "storage/columns/column_reader.h"
#include "storage/columns/file_head.h"
#include "storage/columns/key_extractor.h"
#include "storage/columns/read_only_file.h"
#include "storage/format/feature_level.h"
#include "storage/format/log_position.h"
#include "storage/format/record.h"
#include "storage/io/file.h"
#include "storage/log/corruption_map.h"
#include "storage/log/log.h"
#include "storage/log/log_accounting.h"
#include "storage/log/log_space.h"
#include "storage/log/manifest.h"
#include "storage/log/segment.h"
#include "storage/log/segment_frame_scanner.h"
#include "storage/log/segment_preallocator.h"
#include "storage/log/segment_remover.h"
#include "storage/log/segmented_log.h"
#include "storage/log/space_ledger.h"
#include "storage/log/staged_log.h"  // IWYU pragma: keep
#include "storage/verify/verify.h"
#include "storage/verify/verify_report.h"
#include "tests/storage/crash_images.h"
#include "tests/storage/log_fixture.h"
#include "tests/storage/verify/verify_fixture.h"
#include "tests/support/stress.h"

namespace lignum::storage::compressed_segment_test {
namespace {

using jepsen::DiskOp;
using jepsen::SimDisk;
using ::testing::ElementsAre;
using ::testing::IsEmpty;

const std::string kFirst = segment_file_name(SegmentId(1));

void enable_idle_jobs(LogFixture& world) {
  world.options.compress = true;
  world.options.search_keys.extract = [](const RecordView& /*record*/,
                                         columns::RecordKeys& /*keys*/) {};
}

// Stops at the first failure.
Result<void> run_idle_jobs(Log& log) {
  while (const auto job = log.take_idle(log.durable(), kAfterBackoff))
    TRY(finish_idle(log, *job, job->run()));
  return {};
}

// Returns the uncompressed bytes of the segment, and whether it is stored compressed.
std::pair<std::vector<std::byte>, bool> segment_on(SimDisk& disk, const std::string& name) {
  const auto file = open_segment(*disk.root(), name);
  if (!file) return {};
  std::vector<std::byte> bytes(*(*file)->size());
  EXPECT_EQ((*file)->read_at(0, bytes), bytes.size());
  return {bytes, columns_of(**file) != nullptr};
}

std::vector<std::string> files_ending(const SimDisk& disk, std::string_view suffix) {
  std::vector<std::string> names;
  for (const SimDisk::FileInfo& file : disk.files()) {
    if (file.path.ends_with(suffix)) names.push_back(file.path);
  }
  return names;
}

std::vector<std::string> unfinished_files(const SimDisk& disk) {
  std::vector<std::string> names = files_ending(disk, kUnfinishedSuffix);
  // The log preallocates its next manifest.
  std::erase(names, kManifestSpareName);
  return names;
}

// A log with one sealed segment that is worth compressing.
struct Sealed {
  explicit Sealed(std::uint64_t byte_values = 4, std::size_t segment_bytes = 128 << 10,
                  std::uint64_t payload_max = 3000) {
    enable_idle_jobs(world);
    world.byte_values = byte_values;
    world.options.segment_bytes_min = world.options.segment_bytes_max = segment_bytes;
    EXPECT_TRUE(world.create() && world.open());
    for (int i = 1; world.log().usage().segments < 2; ++i) {
      if (!world.append(world.random().below(payload_max)) || i % 8 == 0)
        EXPECT_TRUE(world.flush());
    }
    EXPECT_TRUE(world.flush());
    plain = disk.contents(kFirst);
  }
  void disable_compression() {
    world.options.compress = false;
    EXPECT_TRUE(world.open());
  }
  // Returns an empty string if the log on `other` has all entries, or else what is wrong.
  [[nodiscard]] std::string difference_on(SimDisk& other) const {
    LogFixture after(other.root(), 1);
    after.options = world.options;
    const auto opened = after.open();
    return opened ? difference(after.log(), world.model) : opened.error().describe();
  }

  SimDisk disk;
  LogFixture world{disk.root(), 1};
  std::vector<std::byte> plain;
};

TEST(CompressedSegmentTest, ShardsOfASmallSegmentShareABlock) {
  // Each of the three shards has about 40 KiB, which would end a block of a large segment.
  Sealed log;
  ASSERT_TRUE(run_idle_jobs(log.world.log()));
  ASSERT_EQ(segment_on(log.disk, kFirst), std::pair(log.plain, true));
  const auto file = columns_of(*open_segment(*log.disk.root(), kFirst).value());
  EXPECT_EQ(file->head().blocks.size(), 1U);
}

TEST(CompressedSegmentTest, HasTheVersionThatTheFeatureLevelAllows) {
  for (const auto& [level, version] : {std::pair(kFirstFeatureLevel, columns::FileVersion::k1),
                                       std::pair(kSplitFieldsLevel, columns::FileVersion::k2)}) {
    Sealed log;
    log.world.options.feature_level = [level] { return level; };
    ASSERT_TRUE(log.world.open());
    ASSERT_TRUE(run_idle_jobs(log.world.log()));
    ASSERT_EQ(segment_on(log.disk, kFirst), std::pair(log.plain, true));
    EXPECT_EQ(columns_of(*open_segment(*log.disk.root(), kFirst).value())->header().version,
              version);
  }
}

TEST(CompressedSegmentTest, PreservesBytesAndPositions) {
  // Several blocks, with many small batches of three shards.
  Sealed log(4, (9 << 19) + 4096, 900);
  const LogUsage before = log.world.log().usage();
  EXPECT_EQ(before.waiting_segments, 1U);
  ASSERT_TRUE(run_idle_jobs(log.world.log()));
  EXPECT_EQ(segment_on(log.disk, kFirst), std::pair(log.plain, true));
  const auto file = open_segment(*log.disk.root(), kFirst);
  Random random(2);
  for (int i = 0; i < 300; ++i) {
    const std::size_t at = random.below(log.plain.size());
    std::vector<std::byte> some(random.below(i % 10 == 0 ? 1'500'000 : 3000));
    some.resize(*(*file)->read_at(at, some));
    ASSERT_TRUE(some.empty() || std::memcmp(some.data(), &log.plain[at], some.size()) == 0) << at;
  }
  EXPECT_EQ(difference_by_index(log.world.log(), log.world.model), "");
  for (std::uint32_t shard = 0; shard < LogFixture::kShards; ++shard) {
    EXPECT_EQ(difference_of_shard(log.world.log(), log.world.model, shard_key(shard), 30'000), "");
  }
  // Retention must not depend on whether a replica has compressed its segments.
  const LogUsage after = log.world.log().usage();
  EXPECT_EQ(after.bytes, before.bytes);
  EXPECT_EQ(after.live_bytes, before.live_bytes);
  EXPECT_EQ(after.disk_bytes, before.disk_bytes - log.plain.size() +
                                  log.disk.contents(kFirst).size() + after.search_index_bytes);
  // difference() also reads one batch at a time. Without the cache that a node has, each of those
  // thousands of reads would decompress a block.
  log.world.options.column_cache = std::make_shared<columns::ColumnCache>(16 << 20);
  ASSERT_TRUE(log.world.open());
  EXPECT_EQ(difference(log.world.log(), log.world.model), "");
  EXPECT_EQ(log.world.log().usage().disk_bytes, after.disk_bytes);
  EXPECT_EQ(log.world.log().take_idle(log.world.log().durable(), MonotonicTime(kSecond)), nullptr);
}

TEST(CompressedSegmentTest, IncompressibleSegmentIsLeftAlone) {
  Sealed log(256, 1 << 20, 30'000);
  ASSERT_TRUE(run_idle_jobs(log.world.log()));
  EXPECT_EQ(log.disk.contents(kFirst), log.plain);
  EXPECT_EQ(log.world.log().usage().waiting_segments, 0U);
  // The disk limit must count it at once after a restart.
  ASSERT_TRUE(log.world.open());
  EXPECT_EQ(log.world.log().usage().accounts.backlog, 0U);
}

TEST(CompressedSegmentTest, WaitsWhileEntriesMayBeTruncated) {
  Sealed log;
  EXPECT_EQ(log.world.log().take_idle(Index(3), {}), nullptr);
}

TEST(CompressedSegmentTest, RetriesAfterLowDiskSpace) {
  Sealed log;
  log.disk.set_capacity(log.disk.used_bytes() + log.world.options.free_bytes_min / 2);
  EXPECT_EQ(run_idle_jobs(log.world.log()).error().code(), Errc::kNoSpace);
  log.disk.set_capacity(std::uint64_t{1} << 40);
  ASSERT_TRUE(run_idle_jobs(log.world.log()));
  EXPECT_TRUE(segment_on(log.disk, kFirst).second);
}

// Seals a segment for each element of `kept`. That many batches of shard 0 begin it, and shard 1
// fills the rest.
void seal_segments(LogFixture& world, std::initializer_list<int> kept) {
  for (const int batches : kept) {
    const std::uint64_t segments = world.log().usage().segments;
    for (int i = 0; world.log().usage().segments == segments; ++i) {
      world.append_to(shard_key(i < batches ? 0 : 1), 3000);
      ASSERT_TRUE(world.flush());
    }
  }
}

// A compressed log in which the segments after the first are due for a rewrite.
struct Sparse : Sealed {
  Sparse(std::initializer_list<int> kept) : Sealed(1) {
    seal_segments(world, kept);
    EXPECT_TRUE(run_idle_jobs(log));
    log.set_shard_start(shard_key(1), world.model.starts[shard_key(1)] = Offset(1'000'000),
                        Index(0));
    EXPECT_EQ(log.take_clean(log.durable()), nullptr);
  }
  Result<void> run_one_job() {
    const auto job = log.take_idle(log.durable(), kAfterBackoff);
    return job ? finish_idle(log, *job, job->run()) : fail(Errc::kNotFound, "no job");
  }
  void run_cleaning_jobs() {
    while (auto job = log.take_clean(log.durable())) {
      ASSERT_TRUE(job->run());
      log.complete_clean(std::move(job), true);
    }
  }

  SegmentedLog& log = world.log();
};

TEST(RewriteTest, CopyEntersTheLogCompressed) {
  Sparse fixture({12});
  const LogUsage before = fixture.log.usage();
  ASSERT_TRUE(fixture.run_one_job());
  EXPECT_GT(fixture.world.options.ledger->reserved_bytes(), 0U);
  fixture.run_cleaning_jobs();
  const LogUsage after = fixture.log.usage();
  EXPECT_LT(after.bytes, before.bytes);
  EXPECT_LE(after.disk_bytes, before.disk_bytes);
  EXPECT_EQ(after.accounts.backlog, 0U);
  EXPECT_EQ(after.accounts.total(), fixture.log.disk_bytes());
  EXPECT_EQ(fixture.world.options.ledger->reserved_bytes(), 0U);
  EXPECT_EQ(fixture.difference_on(*fixture.disk.clone()), "");
}

TEST(RewriteTest, RunsOnADiskThatAppendsHaveFilled) {
  Sparse fixture({12, 12, 12});
  // Without the margin, only the work space is left for the rewrites.
  fixture.world.options.free_bytes_min = 0;
  ASSERT_TRUE(fixture.world.open());
  fixture.world.byte_values = 256;
  fixture.disk.set_capacity(fixture.disk.used_bytes() + (512 << 10) + (40 << 10));
  while (fixture.world.append_to(shard_key(0), 3000)) ASSERT_TRUE(fixture.world.flush());
  Log& log = fixture.world.log();
  ASSERT_TRUE(clean_log(log, log.durable()));
  EXPECT_EQ(log.usage().wasteful_segments, 0U);
}

TEST(RewriteTest, FailingSegmentBacksOffAlone) {
  Sparse fixture({1, 12, 12});
  fixture.disk.fail({.op = DiskOp::kOpen,
                     .span = jepsen::FaultSpan::kUntilCleared,
                     .path_part = segment_file_name(SegmentId(2))});
  ASSERT_FALSE(fixture.run_one_job());
  ASSERT_TRUE(clean_log(fixture.log, fixture.log.durable(), MonotonicTime(kSecond)));
  EXPECT_EQ(fixture.log.usage().wasteful_segments, 1U);
  fixture.disk.clear_faults();
  ASSERT_TRUE(clean_log(fixture.log, fixture.log.durable()));
  EXPECT_EQ(fixture.log.usage().wasteful_segments, 0U);
}

TEST(RewriteTest, TakesTurnsWithCompression) {
  Sparse fixture({12, 12, 12, 12});
  seal_segments(fixture.world, {100, 100, 100, 100});
  const LogUsage before = fixture.log.usage();
  for (int i = 0; i < 4; ++i) {
    ASSERT_TRUE(fixture.run_one_job());
    fixture.run_cleaning_jobs();
  }
  EXPECT_EQ(fixture.log.usage().wasteful_segments, before.wasteful_segments - 2);
  EXPECT_EQ(fixture.log.usage().waiting_segments, before.waiting_segments - 2);
}

TEST(RewriteTest, PurgeYieldsWhileAppendsWaitForCompression) {
  Sparse fixture({12, 12, 30, 30, 30});
  fixture.log.purge_dead();
  const auto rewrites_at = [&](Duration since_last) {
    fixture.run_cleaning_jobs();
    const auto job = fixture.log.take_idle(fixture.log.durable(), MonotonicTime(since_last));
    return job && finish_idle(fixture.log, *job, job->run()) &&
           fixture.log.has_rewrite_to_install();
  };
  fixture.world.options.ledger->set_credit(0);
  ASSERT_EQ(fixture.log.usage().wasteful_segments, 2U);
  EXPECT_TRUE(rewrites_at(kSecond));
  EXPECT_TRUE(rewrites_at(kSecond));
  // The other segments are mostly live.
  EXPECT_FALSE(rewrites_at(kSecond));
  EXPECT_TRUE(rewrites_at(kMinute));
  EXPECT_FALSE(rewrites_at(kSecond));
  fixture.world.options.ledger->set_credit(1);
  EXPECT_TRUE(rewrites_at(kSecond));
}

TEST(RewriteTest, CopyOfADeletedSegmentIsDiscarded) {
  Sparse fixture({12});
  const auto job = fixture.log.take_idle(fixture.log.durable(), {});
  const Result<void> outcome = job->run();
  for (const std::uint32_t shard : {0U, 2U})
    fixture.log.set_shard_start(shard_key(shard), Offset(1'000'000), Index(0));
  fixture.run_cleaning_jobs();
  ASSERT_TRUE(finish_idle(fixture.log, *job, outcome));
  EXPECT_FALSE(fixture.log.has_rewrite_to_install());
  EXPECT_EQ(fixture.log.usage().segments, 1U);
  EXPECT_THAT(unfinished_files(fixture.disk), IsEmpty());
}

TEST(RewriteTest, PowerFailureAtAnyCallLosesNothing) {
  for (std::uint64_t call = 1;; ++call) {
    Sparse fixture({12});
    fixture.disk.crash_at(fixture.disk.operations() + call);
    static_cast<void>(clean_log(fixture.log, fixture.log.durable()));
    for_each_crash_image(fixture.disk, [&](const std::unique_ptr<SimDisk>& after) {
      EXPECT_EQ(fixture.difference_on(*after), "") << "call " << call;
      EXPECT_THAT(unfinished_files(*after), IsEmpty());
    });
    if (fixture.disk.crashed() && !HasFailure()) continue;
    EXPECT_GT(call, 15U);
    break;
  }
}

TEST(SpaceLedgerTest, FollowerStoresWhatALeaderWouldRefuse) {
  Sealed log;
  log.disk.set_capacity(log.disk.used_bytes() + log.world.options.free_bytes_min);
  while (log.world.append_to(shard_key(0), 3000)) ASSERT_TRUE(log.world.flush());
  ASSERT_EQ(log.world.log().space(4000), SpaceStatus::kNoSpace);
  log.world.log().expect(4000, SpaceUse::kReplicated);
  EXPECT_EQ(log.world.log().space(4000), SpaceStatus::kReady);
}

TEST(SpaceLedgerTest, LargeAppendKeepsTheSegmentForTrimsUntilItHasItsOwn) {
  const Sealed log;
  SimDisk disk;
  const auto directory = disk.root();
  const LogFiles files{.directory = *directory,
                       .options = log.world.options,
                       .manifest = ManifestFile::create(*directory, {}).value()};
  const std::size_t segment = files.options.segment_bytes_min;
  disk.set_capacity(disk.used_bytes() + files.options.free_bytes_min + 2 * segment);
  SpareSegments spares(files);
  ASSERT_EQ(spares.space(100, {.use = SpaceUse::kTrims}), SpaceStatus::kReady);
  EXPECT_EQ(spares.space(segment, {}), SpaceStatus::kNoSpace);
  EXPECT_TRUE(spares.ready());

  disk.set_capacity(disk.used_bytes() + files.options.free_bytes_min + 20 * segment);
  spares.retry({});
  EXPECT_GT(spares.ready_bytes(), segment);
  EXPECT_EQ(files_ending(disk, ".seg").size(), 1U);
}

TEST(SegmentRemoverTest, MissingFileIsNoFailureEvenWithAReader) {
  SimDisk disk;
  const auto directory = disk.root();
  const std::vector<SegmentPtr> owners(
      2, std::make_shared<Segment>(SegmentOwner(), SegmentRecord(), *directory));
  SegmentRemover remover(*directory);
  remover.remove(owners.front());
  EXPECT_EQ(remover.failed(), 0U);
}

TEST(SpaceLedgerTest, FurtherJobsLeaveTheWorkSpaceAndRoomForAppends) {
  SimDisk disk({.capacity_bytes = 1000});
  const auto directory = disk.root();
  const SegmentedLogOptions options{.segment_bytes_max = 100, .free_bytes_min = 20};
  const auto jobs_max = [&](std::uint64_t free) {
    return options.ledger->jobs_max(options.space(), free);
  };
  EXPECT_EQ(jobs_max(0), 1U);
  EXPECT_EQ(jobs_max(819), 1U);
  EXPECT_EQ(jobs_max(820), 2U);
  EXPECT_EQ(jobs_max(3220), 8U);
  // Both jobs take all that one may need, and a new segment still fits.
  Reservation jobs = options.reservation(SpaceUse::kRewrite);
  Reservation records = options.reservation(SpaceUse::kRecords);
  disk.set_capacity(disk.used_bytes() + 820);
  ASSERT_TRUE(jobs.ensure(*directory, 400));
  EXPECT_TRUE(records.ensure(*directory, 100));
  // The file system still reports the promised bytes as free.
  EXPECT_EQ(jobs_max(820), 1U);
}

TEST(SpaceLedgerTest, SpaceIsPromisedOnlyOnce) {
  SimDisk disk({.capacity_bytes = 1000});
  const auto directory = disk.root();
  const SegmentedLogOptions options{.segment_bytes_max = 100, .free_bytes_min = 20};
  Reservation first = options.reservation(SpaceUse::kRecords);
  Reservation second = options.reservation(SpaceUse::kRecords);
  Reservation rewrite = options.reservation(SpaceUse::kRewrite);
  ASSERT_TRUE(first.ensure(*directory, 700));
  EXPECT_FALSE(second.ensure(*directory, 81));
  // The work space is for this, so the appends lose nothing by it.
  EXPECT_TRUE(rewrite.ensure(*directory, 200));
  EXPECT_TRUE(second.ensure(*directory, 80));
  EXPECT_EQ(options.ledger->reserved_bytes(), 980U);
}

TEST(CompressedSegmentTest, ScrubFindsAFooterThatWasCorruptBeforeCompression) {
  Sealed log;
  log.disk.flip(kFirst, content_end(log.plain, 0) - 1, 1);
  Log& opened = log.world.log();
  ASSERT_TRUE(run_idle_jobs(opened));
  ASSERT_TRUE(segment_on(log.disk, kFirst).second);
  const auto found = opened.scrub(Index(), opened.durable(), 1)();
  ASSERT_FALSE(found);
  EXPECT_EQ(found.error().code(), Errc::kCorrupt);
}

TEST(CompressedSegmentTest, CorruptSegmentIsNotCompressed) {
  Sealed log;
  log.world.options.search_keys = {};
  ASSERT_TRUE(log.world.open());
  log.disk.flip(kFirst, 20'000, 1);
  EXPECT_EQ(run_idle_jobs(log.world.log()).error().code(), Errc::kCorrupt);
  EXPECT_FALSE(segment_on(log.disk, kFirst).second);
  EXPECT_EQ(log.world.log().take_idle(log.world.log().durable(), MonotonicTime(kSecond)), nullptr);
}

TEST(CompressedSegmentTest, APowerFailureAtAnyCallLosesNothing) {
  std::map<bool, int> compressed;
  for (std::uint64_t call = 1;; ++call) {
    Sealed log;
    const std::uint64_t before = log.disk.operations();
    log.disk.crash_at(before + call);
    const bool done = run_idle_jobs(log.world.log()).has_value();
    for_each_crash_image(log.disk, [&](const std::unique_ptr<SimDisk>& after) {
      const auto [bytes, segment_is_compressed] = segment_on(*after, kFirst);
      ++compressed[segment_is_compressed];
      EXPECT_EQ(bytes, log.plain) << "call " << call;
      EXPECT_EQ(log.difference_on(*after), "") << "call " << call;
      EXPECT_THAT(unfinished_files(*after), IsEmpty());
    });
    if (done || HasFailure()) break;
  }
  EXPECT_GT(compressed[true], 0);
  EXPECT_GT(compressed[false], 0);
}

TEST(CompressedSegmentTest, ErrorAtAnyCallKeepsSegmentAndNoTempFile) {
  for (const DiskOp op : {DiskOp::kAnyChange, DiskOp::kRead, DiskOp::kOpen}) {
    for (std::uint64_t nth = 1;; ++nth) {
      Sealed log;
      log.disk.fail({.op = op, .nth = nth});
      static_cast<void>(run_idle_jobs(log.world.log()));
      if (log.disk.faults_injected() == 0) break;
      ASSERT_EQ(segment_on(log.disk, kFirst).first, log.plain) << nth;
      ASSERT_THAT(unfinished_files(log.disk), IsEmpty()) << nth;
    }
  }
}

TEST(CompressedSegmentTest, ACopyThatCannotBeReadBackDoesNotReplaceTheSegment) {
  Sealed log;
  log.disk.fail({.op = DiskOp::kRead,
                 .span = jepsen::FaultSpan::kUntilCleared,
                 .path_part = std::string(kUnfinishedSuffix),
                 .byte = kBlockBytes + 100});
  EXPECT_FALSE(run_idle_jobs(log.world.log()));
  EXPECT_EQ(log.disk.contents(kFirst), log.plain);
}

TEST(CompressedSegmentTest, DetectsEveryFlippedByte) {
  Sealed log(1, 128 << 10, 6000);
  ASSERT_TRUE(run_idle_jobs(log.world.log()));
  const std::size_t size = log.disk.contents(kFirst).size();
  const std::size_t stride = full_stress() ? 1 : kSanitized ? 61 : 7;
  std::map<bool, int> harmless;
  for (std::size_t byte = 0; byte < size; byte += stride) {
    const auto disk = log.disk.clone();
    disk->flip(kFirst, byte, 0x10);
    const auto file = open_segment(*disk->root(), kFirst);
    ASSERT_NE(columns_of(**file), nullptr) << byte;
    const auto found = columns_of(**file)->check();
    ASSERT_EQ(found->size(), 1U) << byte;
    ASSERT_LT(byte - found->front().position, found->front().bytes);
    const bool same = segment_on(*disk, kFirst).first == log.plain;
    ++harmless[same];
    const auto corruption_map = CorruptionMap::make(*disk->root(), log.world.options, {});
    ASSERT_EQ(corruption_map->intact(), same) << byte;
    const std::string wrong = log.difference_on(*disk);
    ASSERT_TRUE(same ? wrong.empty() : wrong.contains("checksum")) << byte << ": " << wrong;
  }
  EXPECT_GT(harmless[true], 0);
  EXPECT_GT(harmless[false], 0);
}

TEST(CompressedSegmentTest, ToleratesOneUnreadableHeader) {
  Sealed log;
  ASSERT_TRUE(run_idle_jobs(log.world.log()));
  log.disk.fail({.op = DiskOp::kRead,
                 .span = jepsen::FaultSpan::kUntilCleared,
                 .path_part = kFirst,
                 .byte = 2});
  EXPECT_EQ(segment_on(log.disk, kFirst), std::pair(log.plain, true));
}

// The segment is removed after its job is taken, after it has run, or after it has published its
// file.
TEST(CompressedSegmentTest, SegmentRemovedDuringJobLeavesNoFiles) {
  for (int round = 0; round < 12; ++round) {
    SCOPED_TRACE(round);
    Sealed sealed;
    if (round % 2 == 1) sealed.disable_compression();
    Log& log = sealed.world.log();
    auto job = log.take_idle(log.durable(), {});
    const auto remove_segment = [&](int step) {
      if (step != round / 2 % 3) return;
      if (round < 6) {
        for (const auto& [shard, end] : sealed.world.model.next) {
          log.set_shard_start(shard, end, Index(0));
        }
        auto clean = log.take_clean(log.durable());
        ASSERT_TRUE(clean->run());
        return log.complete_clean(std::move(clean), true);
      }
      // A snapshot replaces the entire log.
      auto stage = log.begin_stage({});
      log.extend(*stage);
      const RetainedItem hole{.skip_to = LogPosition{.id = {.term = Term(2), .index = Index(900)},
                                                     .chain = {},
                                                     .append_time = wall_time(1'000'000)},
                              .entry = {}};
      ASSERT_TRUE(stage->add({&hole, 1}) && stage->finish());
      auto restore = log.take_restore(std::move(stage));
      ASSERT_TRUE(restore->run());
      log.complete_flush(std::move(restore));
    };
    remove_segment(0);
    Result<void> outcome = job->run();
    remove_segment(1);
    if (outcome) outcome = job->publish();
    remove_segment(2);
    EXPECT_TRUE(log.complete_idle(*job, outcome, {}));
    for (const auto& file : sealed.disk.files())
      EXPECT_FALSE(file.path.starts_with(kFirst.substr(0, 16))) << file.path;
  }
}

TEST(CompressedSegmentTest, ReplacesTheSeparateSearchIndex) {
  Sealed log;
  log.disable_compression();
  ASSERT_TRUE(run_idle_jobs(log.world.log()));
  ASSERT_THAT(files_ending(log.disk, kSearchIndexSuffix),
              ElementsAre(search_index_file_name(SegmentId(1))));
  enable_idle_jobs(log.world);
  ASSERT_TRUE(log.world.open() && run_idle_jobs(log.world.log()));
  EXPECT_EQ(segment_on(log.disk, kFirst), std::pair(log.plain, true));
  EXPECT_THAT(files_ending(log.disk, kSearchIndexSuffix), IsEmpty());
  EXPECT_EQ(log.world.log().usage().search_index_bytes, 0U);
}

TEST(CompressedSegmentTest, ScrubFindsCorruptionThatTheCacheHides) {
  Sealed log;
  log.world.options.column_cache = std::make_shared<columns::ColumnCache>(16 << 20);
  ASSERT_TRUE(log.world.open() && run_idle_jobs(log.world.log()));
  Log& opened = log.world.log();
  const auto scrub = [&opened] { return opened.scrub(Index(), opened.durable(), 1)(); };
  const std::vector<std::byte> intact = log.disk.contents(kFirst);
  EXPECT_EQ(scrub().value().bytes, intact.size());
  // The second copy of the header.
  log.disk.flip(kFirst, intact.size() - 1, 1);
  EXPECT_TRUE(scrub());
  ASSERT_TRUE(run_idle_jobs(opened));
  EXPECT_TRUE(log.disk.contents(kFirst) == intact);

  ASSERT_EQ(difference(log.world.log(), log.world.model), "");
  const auto file = columns_of(*open_segment(*log.disk.root(), kFirst).value());
  log.disk.flip(kFirst, file->header().body().position + file->head().blocks.at(0).header.position,
                1);
  EXPECT_EQ(difference(log.world.log(), log.world.model), "");
  EXPECT_EQ(scrub().error().code(), Errc::kCorrupt);
}

// A log whose active segment has grown to 4 MiB, and is more than half full.
struct Grown {
  Grown() {
    world.options.segment_bytes_min = 256 << 10;
    world.options.segment_bytes_max = 16 << 20;
    world.options.seal_after = kHour;
    EXPECT_TRUE(world.create() && world.open());
    while (world.log().usage().live_bytes < (4 << 20)) append();
    EXPECT_EQ(world.log().usage().segments, 3U);
  }
  void append() { EXPECT_TRUE(world.append_to(shard_key(0), 20'000) && world.flush()); }
  // Returns the size of the new active segment, or 0 if the old one was not sealed.
  std::uint64_t roll_at(WallTime now) {
    const LogUsage before = world.log().usage();
    for (int tick = 0; tick < 2; ++tick) {
      if (world.log().roll_if_stale(now) && world.log().stage_sync_marker()) {
        EXPECT_TRUE(world.flush());
      }
    }
    return world.log().usage().disk_bytes - before.disk_bytes;
  }

  SimDisk disk;
  LogFixture world{disk.root(), 1};
};

TEST(StaleSegmentTest, QuietSegmentIsFollowedByOneOfTheMinimumSize) {
  Grown log;
  const WallTime last = log.world.log().position().append_time;
  EXPECT_EQ(log.roll_at(last + kHour - kSecond), 0U);
  ASSERT_TRUE(log.world.open());
  EXPECT_EQ(log.roll_at(last + kHour - kSecond), 0U);
  log.append();
  EXPECT_EQ(log.roll_at(last + kHour + kSecond), log.world.options.segment_bytes_min);
  log.append();
  EXPECT_EQ(log.roll_at(last + 9 * kHour), 0U);
  EXPECT_EQ(difference(log.world.log(), log.world.model), "");
}

TEST(StaleSegmentTest, KeepsTheSpareThatALargeEntryWaitsFor) {
  Grown log;
  Log& opened = log.world.log();
  const WallTime now = opened.position().append_time + 2 * kHour;
  const auto tick = [&] {
    EXPECT_EQ(opened.space(3 << 20), SpaceStatus::kReady);
    const std::uint64_t steps = opened.preparation_steps();
    static_cast<void>(opened.roll_if_stale(now));
    return opened.preparation_steps() - steps;
  };
  tick();
  EXPECT_GT(tick(), 0U);
  EXPECT_EQ(tick(), 0U);
}

TEST(StaleSegmentTest, FollowerThatCatchesUpKeepsItsSegment) {
  Grown log;
  for (int i = 0; i < 3; ++i) {
    log.append();
    EXPECT_FALSE(log.world.log().roll_if_stale(log.world.log().position().append_time + 9 * kHour));
  }
}

TEST(StaleSegmentTest, OldSegmentInUseIsFollowedByOneOfItsUsedSize) {
  Grown log;
  log.world.options.seal_after = 4 * kSecond;
  ASSERT_TRUE(log.world.open());
  // Makes the segment begin more than eight seconds before its last batch.
  log.world.time_step = 9 * kSecond;
  log.append();
  const std::uint64_t bytes = log.roll_at(log.world.log().position().append_time);
  EXPECT_GT(bytes, 2U << 20U);
  EXPECT_LT(bytes, 4U << 20U);
}

TEST(CompressedSegmentTest, OpenRemovesOrphanSearchIndexes) {
  Sealed log;
  log.disable_compression();
  ASSERT_TRUE(run_idle_jobs(log.world.log()));
  log.disk.put(search_index_file_name(SegmentId(77)), log.plain);
  ASSERT_TRUE(log.world.open());
  EXPECT_THAT(files_ending(log.disk, kSearchIndexSuffix),
              ElementsAre(search_index_file_name(SegmentId(1))));
}

TEST(CompressedSegmentTest, CleanerCopiesFromCompressedSegment) {
  Sealed log;
  ASSERT_TRUE(run_idle_jobs(log.world.log()));
  for (int i = 0; i < 10 && !segment_on(log.disk, kFirst).first.empty(); ++i) {
    ASSERT_TRUE(log.world.trim_and_clean());
  }
  EXPECT_THAT(files_ending(log.disk, kSearchIndexSuffix), IsEmpty());
  ASSERT_TRUE(run_idle_jobs(log.world.log()));
  EXPECT_EQ(difference(log.world.log(), log.world.model), "");
}

TEST(CompressedSegmentTest, VerifyChecksCompressedSegments) {
  VerifyFixture world;
  enable_idle_jobs(world.log());
  world.log().byte_values = 4;
  ASSERT_TRUE(world.log().open());
  world.fill();
  const auto scrub = [&world](Seen& seen) {
    VerifierOptions options;
    ignore_database(options);
    return *verify_data_directory(*world.disk().root(), options, seen);
  };
  Seen before;
  const std::uint64_t records = scrub(before).records;
  ASSERT_TRUE(run_idle_jobs(world.log().log()));
  Seen compressed;
  const VerifyTotals totals = scrub(compressed);
  EXPECT_EQ(compressed.findings.size(), before.findings.size());
  EXPECT_EQ(totals.records, records);
  const std::string path = std::string(kWorldLog) + "/" + kFirst;
  const auto file = columns::ColumnReader::open(
      std::make_unique<columns::MemoryFile>(Payload(world.disk().contents(path))));
  ASSERT_TRUE(file);
  const std::uint64_t byte =
      (*file)->header().body().position + (*file)->head().blocks.at(0).header.position;
  EXPECT_EQ(compressed.use_of(path, byte), ByteUse::kCompressed);
  world.disk().flip(path, byte, 1);
  Seen corrupt;
  static_cast<void>(scrub(corrupt));
  EXPECT_TRUE(std::ranges::any_of(corrupt.findings, [](const Finding& finding) {
    return finding.what.starts_with("after decompression: ");
  }));
  EXPECT_EQ(corrupt.use_of(path, byte), ByteUse::kCorrupt);
  EXPECT_NE(corrupt.naming(path, byte), nullptr);
}

}  // namespace
}  // namespace lignum::storage::compressed_segment_test
