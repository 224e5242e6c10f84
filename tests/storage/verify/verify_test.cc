// Tests the offline verifier: it reports nothing for intact data, locates corruption precisely, and
// never writes.

#include "storage/verify/verify.h"
#include "raft/base/time.h"
#include "raft/entry.h"
#include "storage/format/byte_order.h"
#include "storage/format/checksums.h"
#include "storage/format/frame_codec.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <map>
#include <memory>
#include <set>
#include <span>
#include <string>
#include <utility>
#include <vector>

#include "jepsen/sim/env/sim_disk.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/types.h"
#include "storage/io/file.h"
#include "storage/log/log_space.h"
#include "storage/log/manifest.h"
#include "storage/log/segmented_log.h"
#include "storage/node/hard_state_block.h"
#include "storage/node/hard_state_file.h"
#include "storage/verify/verify_report.h"
#include "tests/storage/log_fixture.h"
#include "tests/storage/verify/verify_fixture.h"

namespace lignum::storage::verify_test {
namespace {

using jepsen::SimDisk;
using ::testing::HasSubstr;
using ::testing::IsEmpty;
using ::testing::IsSupersetOf;
using ::testing::StartsWith;

std::vector<std::string> texts(const Seen& seen) {
  std::vector<std::string> lines;
  lines.reserve(seen.findings.size());
  for (const Finding& finding : seen.findings) {
    lines.push_back(finding.path + " " + std::to_string(finding.byte) + ": " + finding.what);
  }
  return lines;
}

// Expects every byte of every file to be in exactly one range.
void expect_covered(const SimDisk& disk, const Seen& seen) {
  std::uint64_t files = 0;
  for (const SimDisk::FileInfo& file : disk.files()) {
    ++files;
    ASSERT_TRUE(seen.maps.contains(file.path)) << file.path;
    std::uint64_t at = 0;
    for (const ByteRange& range : seen.maps.at(file.path)) {
      EXPECT_EQ(range.begin, at) << file.path;
      EXPECT_LT(range.begin, range.end) << file.path;
      at = range.end;
    }
    EXPECT_EQ(at, file.bytes) << file.path;
  }
  EXPECT_EQ(seen.maps.size(), files);
}

std::set<ByteUse> uses(const Seen& seen) {
  std::set<ByteUse> found;
  for (const auto& [path, map] : seen.maps) {
    for (const ByteRange& range : map) found.insert(range.use);
  }
  return found;
}

// Returns the first range with the given use.
ByteRange range_of(const Seen& seen, const std::string& path, ByteUse use) {
  for (const ByteRange& range : seen.maps.at(path)) {
    if (range.use == use) return range;
  }
  ADD_FAILURE() << path << " has no " << byte_use_name(use);
  return {};
}

TEST(VerifyTest, IntactDirectoryHasNoFindings) {
  VerifyFixture world;
  world.fill();
  world.mark();
  world.write_snapshot_file(Index(20));
  world.write_snapshot_file(Index(40));
  Seen seen;
  const VerifyTotals totals = world.scrub(seen);
  EXPECT_THAT(texts(seen), IsEmpty());
  expect_covered(world.disk(), seen);
  EXPECT_EQ(totals.groups, 4U);
  EXPECT_EQ(totals.snapshot_files, 2U);
  EXPECT_EQ(totals.entries, world.log().log().last().index.value());
  EXPECT_GE(totals.segments, 6U);
  EXPECT_EQ(totals.unread_bytes(), 0U);
  EXPECT_THAT(uses(seen), IsSupersetOf({ByteUse::kHeader, ByteUse::kEntries, ByteUse::kSyncMarkers,
                                        ByteUse::kFooter, ByteUse::kManifest, ByteUse::kHardState,
                                        ByteUse::kIdentity, ByteUse::kSnapshotFile,
                                        ByteUse::kPadding, ByteUse::kZeroTail}));
}

TEST(VerifyTest, NothingIsWritten) {
  VerifyFixture world;
  world.fill();
  world.write_snapshot_file(Index(20));
  // Add corruption and orphan files that startup would repair or remove.
  world.disk().flip("identity", 5, 1);
  world.disk().flip("hard-state", 8200, 1);
  world.disk().flip("groups/3/manifest", 20, 1);
  world.disk().put("groups/3/00000000000000ff.seg", Bytes());
  world.disk().put("identity.tmp", Bytes());
  std::map<std::string, std::vector<std::byte>> before;
  for (const auto& file : world.disk().files()) {
    before[file.path] = world.disk().contents(file.path);
  }
  const std::uint64_t calls = world.disk().operations();
  Seen seen;
  EXPECT_GT(world.scrub(seen).count(FindingKind::kCorruption), 0U);
  EXPECT_EQ(world.disk().operations(), calls);
  for (const auto& file : world.disk().files()) {
    EXPECT_EQ(world.disk().contents(file.path), before.at(file.path)) << file.path;
  }
  EXPECT_EQ(world.disk().files().size(), before.size());
}

TEST(VerifyTest, RecognizesTruncatedEntriesAndSkips) {
  VerifyFixture world;
  world.fill();
  for (int i = 0; i < 4; ++i) world.log().append(300);
  ASSERT_TRUE(world.log().truncate(2).has_value());
  world.log().append(300);
  ASSERT_TRUE(world.log().flush().has_value());
  world.write_snapshot_file(Index(30));
  world.write_snapshot_file(world.log().log().durable());
  for (const ByteUse use : {ByteUse::kCutOff, ByteUse::kSkips}) {
    Seen seen;
    world.scrub(seen);
    EXPECT_THAT(texts(seen), IsEmpty());
    expect_covered(world.disk(), seen);
    EXPECT_TRUE(uses(seen).contains(use)) << byte_use_name(use);
    // Trim two of the three shards, so that the segments are rewritten without them.
    SegmentedLog& log = world.log().log();
    for (std::uint32_t shard = 0; shard < 2; ++shard) {
      log.set_shard_start(shard_key(shard), Offset(UINT64_MAX), Index(0));
    }
    ASSERT_TRUE(clean_log(log, log.durable()));
  }
}

TEST(VerifyTest, ReportsFileAndPositionOfFlippedByte) {
  VerifyFixture world;
  world.fill();
  world.mark();
  world.write_snapshot_file(Index(20));
  Seen intact;
  world.scrub(intact);
  for (const auto& [path, map] : intact.maps) {
    std::set<ByteUse> done;
    for (const ByteRange& range : map) {
      if (is_never_read(range.use) || !done.insert(range.use).second) continue;
      for (const std::uint64_t byte : {range.begin, (range.begin + range.end) / 2, range.end - 1}) {
        const auto corrupted = world.disk().clone();
        corrupted->flip(path, byte, 0x10);
        Seen seen;
        const VerifyTotals totals = VerifyFixture::scrub(*corrupted, seen);
        const Finding* finding = seen.naming(path, byte);
        ASSERT_NE(finding, nullptr)
            << path << " byte " << byte << ": " << ::testing::PrintToString(texts(seen));
        EXPECT_FALSE(finding->meaning.empty());
        expect_covered(*corrupted, seen);
        // Changes in the last sync marker or after it may be the result of a crash.
        if (range.use == ByteUse::kZeroTail || range.use == ByteUse::kSyncMarkers) continue;
        EXPECT_EQ(finding->kind, FindingKind::kCorruption) << path << " byte " << byte;
        EXPECT_GT(totals.count(FindingKind::kCorruption), 0U);
      }
    }
  }
}

TEST(VerifyTest, TornTailIsNotCorruption) {
  VerifyFixture world;
  world.fill();
  Seen intact;
  world.scrub(intact);
  // The last frame, with no sync marker after it.
  const std::string active = std::string(kWorldLog) + "/" +
                             segment_file_name(SegmentId(world.log().log().usage().segments));
  const std::uint64_t byte = range_of(intact, active, ByteUse::kEntries).end - 20;
  const auto corrupted = world.disk().clone();
  corrupted->flip(active, byte, 1);
  Seen seen;
  const VerifyTotals totals = VerifyFixture::scrub(*corrupted, seen);
  EXPECT_EQ(totals.count(FindingKind::kCorruption), 0U) << ::testing::PrintToString(texts(seen));
  EXPECT_EQ(totals.count(FindingKind::kTorn), 1U);
  ASSERT_NE(seen.naming(active, byte), nullptr);
  EXPECT_EQ(seen.naming(active)->kind, FindingKind::kTorn);
  // Recovery must agree.
  LogFixture next(std::move(*(*corrupted->root()->open_directory("groups"))->open_directory("3")),
                  1);
  ASSERT_TRUE(next.open().has_value());
  ASSERT_TRUE(next.report().torn.has_value());
  EXPECT_EQ(next.report().torn->position, seen.naming(active)->byte);
  EXPECT_EQ(next.report().torn->bytes, seen.naming(active)->bytes);
}

TEST(VerifyTest, FlushedCorruptTailIsNotATornWrite) {
  VerifyFixture world;
  world.fill();
  world.mark();
  Seen intact;
  world.scrub(intact);
  const std::string active = std::string(kWorldLog) + "/" +
                             segment_file_name(SegmentId(world.log().log().usage().segments));
  const std::uint64_t byte = range_of(intact, active, ByteUse::kEntries).end - 20;
  world.disk().flip(active, byte, 1);
  Seen seen;
  ASSERT_EQ(world.scrub(seen).count(FindingKind::kCorruption), 1U);
  ASSERT_NE(seen.naming(active, byte), nullptr);
  EXPECT_THAT(seen.naming(active, byte)->what, HasSubstr("payload"));
  EXPECT_THAT(seen.naming(active, byte)->meaning, StartsWith("not a torn write"));
}

TEST(VerifyTest, DistinguishesTornHeaderFromCorruptHeader) {
  for (const int flushes : {0, 1, 2}) {
    VerifyFixture world;
    for (int i = 0; i < flushes; ++i) {
      world.log().append(300);
      ASSERT_TRUE(world.log().flush().has_value());
    }
    const std::string path = std::string(kWorldLog) + "/" + segment_file_name(SegmentId(1));
    std::vector<std::byte> file = world.disk().contents(path);
    std::fill_n(file.begin(), kFramesStart, std::byte{0});
    world.disk().put(path, file);
    Seen seen;
    const VerifyTotals totals = world.scrub(seen);
    // The second frame proves that the first frame, and hence the header, was flushed.
    EXPECT_EQ(totals.count(FindingKind::kTorn), flushes == 1 ? 1U : 0U);
    EXPECT_EQ(totals.count(FindingKind::kCorruption), flushes == 2 ? 1U : 0U);
    expect_covered(world.disk(), seen);
  }
}

// The frame checksum cannot detect bytes that changed before it was computed.

TEST(VerifyTest, ChecksRecordBatchChecksum) {
  VerifyFixture world;
  SegmentedLog& log = world.log().log();
  ASSERT_EQ(log.space(1000), SpaceStatus::kReady);
  std::vector<std::byte> bytes(200, std::byte{3});
  Entry entry;
  entry.header = {.group = kLogIncarnation,
                  .index = log.last().index.next(),
                  .term = Term(1),
                  .kind = EntryKind::kBatch,
                  .shard = shard_key(0),
                  .record_count = 1,
                  .append_time = wall_time(7),
                  .previous_chain = log.position().chain};
  shape_batch(bytes, entry.header);
  bytes[100] = std::byte{4};
  entry.header.payload_bytes = 200;
  entry.header.payload_crc = crc32c(bytes);
  entry.payload = Payload(std::move(bytes));
  log.append({&entry, 1});
  ASSERT_TRUE(world.log().flush().has_value());
  Seen seen;
  ASSERT_EQ(world.scrub(seen).count(FindingKind::kCorruption), 1U);
  EXPECT_THAT(seen.findings.front().what, HasSubstr("its record batch is corrupt"));
}

TEST(VerifyTest, ReplacedEntryBreaksHashChain) {
  VerifyFixture world;
  world.fill();
  const SegmentId id(1);
  const std::string path = std::string(kWorldLog) + "/" + segment_file_name(id);
  std::vector<std::byte> file = world.disk().contents(path);
  const std::span<std::byte> bytes = std::span(file).subspan(kFramesStart);
  const auto frame = decode_frame(bytes, id, kFramesStart);
  ASSERT_TRUE(frame.has_value());
  Entry entry;
  entry.header = std::get<EntryHeader>(frame->body);
  entry.header.append_time += Duration(1);
  const Bytes payload = Bytes(bytes).subspan(frame->payload_at(), entry.header.payload_bytes);
  entry.payload = Payload(std::vector<std::byte>(payload.begin(), payload.end()));
  encode_entry(frame->envelope, entry, bytes);
  world.disk().put(path, file);
  Seen seen;
  ASSERT_GE(world.scrub(seen).count(FindingKind::kCorruption), 1U);
  EXPECT_EQ(seen.findings.front().byte, kFramesStart + frame->bytes);
  EXPECT_THAT(seen.findings.front().what, HasSubstr("entry 2 does not continue the log"));
}

TEST(VerifyTest, ReportsFooterThatDoesNotMatchEntries) {
  VerifyFixture world;
  world.fill();
  Seen intact;
  world.scrub(intact);
  const std::string path = std::string(kWorldLog) + "/" + segment_file_name(SegmentId(1));
  const ByteRange range = range_of(intact, path, ByteUse::kFooter);
  std::vector<std::byte> file = world.disk().contents(path);
  const auto footer = std::span(file).subspan(range.begin, range.end - range.begin);
  // Change the last append time and recompute the checksum.
  footer.back() ^= std::byte{1};
  store_le<std::uint32_t>(footer, 4, crc32c(Bytes(footer).subspan(8)));
  world.disk().put(path, file);
  Seen seen;
  ASSERT_EQ(world.scrub(seen).count(FindingKind::kCorruption), 1U);
  EXPECT_THAT(seen.findings.front().what, HasSubstr("does not match the entries"));
}

TEST(VerifyTest, ReportsMissingFiles) {
  for (const std::string path :
       {"identity", "hard-state", "groups/3/manifest", "groups/3/0000000000000002.seg"}) {
    VerifyFixture world;
    world.fill();
    world.disk().erase(path);
    Seen seen;
    const VerifyTotals totals = world.scrub(seen);
    ASSERT_NE(seen.naming(path), nullptr) << path;
    EXPECT_EQ(seen.naming(path)->kind, FindingKind::kCorruption);
    EXPECT_THAT(seen.naming(path)->what, HasSubstr("missing"));
    EXPECT_GT(totals.count(FindingKind::kCorruption), 0U);
    expect_covered(world.disk(), seen);
  }
}

TEST(VerifyTest, ReportsMissingGroup) {
  for (const std::uint32_t number : {1U, kWorldGroup}) {
    VerifyFixture world;
    world.write_snapshot_file(Index(0));
    const std::string path = "groups/" + std::to_string(number);
    for (const auto& file : world.disk().files()) {
      if (file.path.starts_with(path + "/")) world.disk().erase(file.path);
    }
    ASSERT_TRUE((*world.disk().root()->open_directory("groups"))
                    ->remove(std::to_string(number))
                    .has_value());
    Seen seen;
    ASSERT_EQ(world.scrub(seen).count(FindingKind::kCorruption), 1U);
    ASSERT_EQ(seen.findings.size(), 1U);
    EXPECT_THAT(seen.findings.front().path, StartsWith("groups"));
    expect_covered(world.disk(), seen);
  }
}

TEST(VerifyTest, ReportsTruncatedFileAtItsEnd) {
  VerifyFixture world;
  world.fill();
  const std::string path = "groups/3/0000000000000001.seg";
  for (const std::uint64_t length : {std::uint64_t{0}, std::uint64_t{100}, std::uint64_t{50000}}) {
    const auto corrupted = world.disk().clone();
    corrupted->truncate(path, length);
    Seen seen;
    VerifyFixture::scrub(*corrupted, seen);
    ASSERT_NE(seen.naming(path), nullptr);
    EXPECT_EQ(seen.naming(path)->byte, length);
    expect_covered(*corrupted, seen);
  }
}

TEST(VerifyTest, ADirectoryInUseIsRefused) {
  VerifyFixture world;
  const auto root = world.disk().root();
  const auto lock = root->lock();
  ASSERT_TRUE(lock.has_value());
  Seen seen;
  const auto totals = verify_data_directory(*world.disk().root(), {}, seen);
  ASSERT_FALSE(totals.has_value());
  EXPECT_EQ(totals.error().code(), Errc::kLocked);
  EXPECT_THAT(seen.maps, IsEmpty());
}

TEST(VerifyTest, RejectsNonDataDirectory) {
  SimDisk disk;
  Seen seen;
  const auto totals = verify_data_directory(*disk.root(), {}, seen);
  ASSERT_FALSE(totals.has_value());
  EXPECT_EQ(totals.error().code(), Errc::kNotFound);
}

TEST(VerifyTest, OrphanAndUnknownFilesAreNotCorruption) {
  VerifyFixture world;
  world.fill();
  const std::vector<std::byte> some(5000, std::byte{7});
  const std::vector<std::string> left = {"groups/3/00000000000000ff.seg", "groups/3/notes.txt",
                                         "identity.tmp", "shopping-list"};
  for (const std::string& path : left) world.disk().put(path, some);
  Seen seen;
  const VerifyTotals totals = world.scrub(seen);
  EXPECT_EQ(totals.count(FindingKind::kCorruption), 0U);
  EXPECT_EQ(totals.count(FindingKind::kOrphan), left.size());
  for (const std::string& path : left) EXPECT_NE(seen.naming(path), nullptr) << path;
  EXPECT_EQ(totals.unread_bytes(), some.size() * left.size());
  expect_covered(world.disk(), seen);
}

TEST(VerifyTest, ScrubPositionIsNoOrphan) {
  VerifyFixture world;
  world.fill();
  world.write_snapshot_file(Index(5));
  world.disk().put("snapshots/3/scrub-position", std::vector<std::byte>(8, std::byte{1}));
  Seen seen;
  EXPECT_EQ(world.scrub(seen).count(FindingKind::kOrphan), 0U);
}

// After the switch to a snapshot, this file may be the only state that the log continues from.
TEST(VerifyTest, WarnsAgainstRemovingStagedSnapshotFile) {
  VerifyFixture world;
  world.fill();
  world.write_snapshot_file(Index(5));
  const auto files = world.disk().files();
  const auto snapshot_file = std::ranges::find_if(files, [](const SimDisk::FileInfo& file) {
    return file.path.starts_with("snapshots/3/snapshot-");
  });
  ASSERT_NE(snapshot_file, files.end());
  world.disk().put("snapshots/3/snapshot.part", world.disk().contents(snapshot_file->path));
  Seen seen;
  EXPECT_EQ(world.scrub(seen).count(FindingKind::kOrphan), 1U);
  const Finding* const finding = seen.naming("snapshots/3/snapshot.part");
  ASSERT_NE(finding, nullptr);
  EXPECT_THAT(finding->what, HasSubstr("not yet installed"));
  EXPECT_THAT(finding->meaning, HasSubstr("do not remove"));
}

TEST(VerifyTest, ReportsLogThatEndsBeforeSnapshot) {
  VerifyFixture world;
  world.fill();
  world.write_snapshot_file(Index(1000));
  Seen seen;
  world.scrub(seen);
  ASSERT_NE(seen.naming("snapshots/3"), nullptr);
  EXPECT_THAT(seen.naming("snapshots/3")->what, HasSubstr("entries are missing"));
}

// The first segment of the log still starts after entry 0, with a skip frame.
TEST(VerifyTest, ReportsCleanedLogWithoutSnapshotFile) {
  for (const bool directory : {true, false}) {
    VerifyFixture world;
    world.fill();
    world.write_snapshot_file(world.log().log().durable());
    SegmentedLog& log = world.log().log();
    log.set_shard_start(shard_key(0), Offset(UINT64_MAX), Index(0));
    ASSERT_TRUE(clean_log(log, log.durable()));
    ASSERT_GT(log.first_index(), Index(1));
    Seen intact;
    EXPECT_EQ(world.scrub(intact).count(FindingKind::kCorruption), 0U);
    for (const auto& file : world.disk().files()) {
      if (file.path.starts_with("snapshots/")) world.disk().erase(file.path);
    }
    if (!directory) {
      ASSERT_TRUE((*world.disk().root()->open_directory("snapshots"))->remove("3").has_value());
    }
    Seen seen;
    EXPECT_EQ(world.scrub(seen).count(FindingKind::kCorruption), 1U);
    const Finding* const finding = seen.naming("snapshots/3");
    ASSERT_NE(finding, nullptr);
    EXPECT_THAT(finding->what, HasSubstr("the log begins after entry " +
                                         std::to_string(log.first_index().value() - 1)));
  }
}

TEST(VerifyTest, ReportsLogOfAnotherGroup) {
  VerifyFixture world;
  world.fill();
  for (const auto& file : world.disk().files()) {
    if (!file.path.starts_with("groups/2/")) continue;
    world.disk().put("groups/1/" + file.path.substr(9), world.disk().contents(file.path));
  }
  Seen seen;
  world.scrub(seen);
  ASSERT_NE(seen.naming("groups/1/manifest"), nullptr);
  EXPECT_THAT(seen.naming("groups/1/manifest")->what, StartsWith("it belongs to group 2"));
}

TEST(VerifyTest, ReportsSegmentWithWrongFileName) {
  VerifyFixture world;
  world.fill();
  const std::string path = "groups/3/0000000000000001.seg";
  world.disk().put(path, world.disk().contents("groups/3/0000000000000002.seg"));
  Seen seen;
  world.scrub(seen);
  ASSERT_NE(seen.naming(path), nullptr);
  EXPECT_THAT(seen.naming(path)->what, StartsWith("this is segment 0000000000000002 of group 3"));
  expect_covered(world.disk(), seen);
}

TEST(VerifyTest, ReportsUnreadableBlocksAndContinues) {
  VerifyFixture world;
  world.fill();
  const std::string path = "groups/3/0000000000000001.seg";
  world.disk().fail({.op = jepsen::DiskOp::kRead,
                     .nth = 1,
                     .error = Errc::kIo,
                     .span = jepsen::FaultSpan::kUntilCleared,
                     .path_part = path});
  Seen seen;
  world.scrub(seen);
  ASSERT_NE(seen.naming(path), nullptr);
  EXPECT_EQ(seen.naming(path)->byte, 0U);
  EXPECT_THAT(seen.naming(path)->what, StartsWith("read error"));
  expect_covered(world.disk(), seen);
}

// All blocks of a small file are unreadable. The file may be intact, and replacing it could lose
// votes.
TEST(VerifyTest, UnreadableSmallFilesAreUncheckedNotLost) {
  VerifyFixture world;
  world.fill();
  for (const std::string path : {"identity", "hard-state", "groups/3/manifest"}) {
    world.disk().fail(
        {.op = jepsen::DiskOp::kRead, .span = jepsen::FaultSpan::kUntilCleared, .path_part = path});
    Seen seen;
    EXPECT_GT(world.scrub(seen).count(FindingKind::kUnchecked), 0U);
    world.disk().clear_faults();
    std::size_t unchecked = 0;
    for (const Finding& finding : seen.findings) {
      if (finding.path != path) continue;
      EXPECT_THAT(finding.what,
                  testing::AnyOf(StartsWith("could not be read: "), StartsWith("read error: ")));
      EXPECT_THAT(finding.meaning, testing::Not(HasSubstr("restore")));
      if (finding.kind == FindingKind::kUnchecked) ++unchecked;
    }
    EXPECT_EQ(unchecked, 1U) << path;
    expect_covered(world.disk(), seen);
  }
}

TEST(VerifyTest, VoteInUnreadableBlocksIsUncheckedNotLost) {
  VerifyFixture world;
  for (std::size_t copy = 0; copy < kHardStateSlotCopies; ++copy) {
    world.disk().fail({.op = jepsen::DiskOp::kRead,
                       .span = jepsen::FaultSpan::kUntilCleared,
                       .path_part = kHardStateFileName,
                       .byte = hard_state_position(GroupId(1), 1, copy)});
  }
  Seen seen;
  EXPECT_EQ(world.scrub(seen).count(FindingKind::kUnchecked), 1U);
  EXPECT_THAT(
      texts(seen),
      testing::Contains(HasSubstr("the newest vote of group 1 may be in unreadable blocks")));
  expect_covered(world.disk(), seen);
}

TEST(VerifyTest, DatabaseIsVerifiedByItsOwnChecker) {
  VerifyFixture world;
  ASSERT_TRUE(world.disk().root()->open_directory("state").has_value());
  world.disk().put("state/000005.ldb", std::vector<std::byte>(10));
  for (const Errc code : {Errc::kCorrupt, Errc::kTooLarge}) {
    Seen seen;
    const VerifierOptions options{
        .check_database = [code](Directory&) -> Result<void> { return fail(code, "as told"); }};
    const auto totals = verify_data_directory(*world.disk().root(), options, seen);
    ASSERT_TRUE(totals.has_value());
    ASSERT_NE(seen.naming("state"), nullptr);
    EXPECT_EQ(seen.naming("state")->kind,
              code == Errc::kCorrupt ? FindingKind::kCorruption : FindingKind::kUnchecked);
    EXPECT_EQ(seen.use_of("state/000005.ldb", 3), ByteUse::kDatabase);
  }
}

}  // namespace
}  // namespace lignum::storage::verify_test
