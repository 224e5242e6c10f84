// Tests that a column file returns the bytes of its segment, and how it behaves if it is corrupt.

#include "storage/columns/column_file.h"

#include <fmt/format.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <limits>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <utility>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/random.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "storage/columns/block_header.h"
#include "storage/columns/column_cache.h"
#include "storage/columns/column_copy.h"
#include "storage/columns/column_reader.h"
#include "storage/columns/column_writer.h"
#include "storage/columns/file_head.h"
#include "storage/columns/frame_page.h"
#include "storage/columns/part_codec.h"
#include "storage/columns/read_only_file.h"
#include "storage/columns/search/column_search.h"
#include "storage/format/byte_order.h"
#include "storage/format/checksums.h"
#include "storage/format/compression.h"
#include "storage/format/frame_codec.h"
#include "storage/format/offset_set.h"
#include "storage/format/record_batch.h"
#include "storage/format/segment_index.h"
#include "storage/io/file.h"
#include "storage/query/query.h"
#include "tests/storage/columns/forged_file.h"
#include "tests/storage/columns/random_records.h"
#include "tests/storage/columns/search_oracle.h"
#include "tests/storage/columns/segment_builder.h"
#include "tests/support/stress.h"

namespace lignum::columns::column_file_test {
namespace {

using fixture::build_batch;
using fixture::convert;
using fixture::default_options;
using fixture::must;
using fixture::open_bytes;
using fixture::PlainSegment;
using fixture::RandomRecords;
using fixture::SegmentBuilder;
using fixture::shard_number;
using fixture::TestRecord;

std::string contents_of(const storage::File& file) {
  return std::string(text_of(must(read_range(file, {.bytes = must(file.size())})).bytes()));
}

// Converts the segment, and checks that it reads back unchanged.
std::shared_ptr<const ColumnReader> round_trip(
    const PlainSegment& segment, const ColumnWriterOptions& options = default_options()) {
  auto reader = must(open_bytes(convert(segment, options)));
  const Result<void> verified = verify_column_file(ColumnFile(reader), MemoryFile(segment.bytes),
                                                   [] { return Result<void>(); });
  EXPECT_TRUE(verified) << verified.error().message();
  return reader;
}

std::size_t plain_batches(const ColumnReader& reader) {
  std::size_t count = 0;
  for (std::size_t block = 0; block < reader.head().blocks.size(); ++block) {
    const auto opened = must(reader.open_block(block));
    for (const BlockBatch& batch : opened->header().batches)
      count += batch.plain_bytes != 0 ? 1 : 0;
  }
  return count;
}

// Sets the length and the checksum of a batch that was edited.
std::vector<std::byte> resealed(std::vector<std::byte> batch) {
  store_be<std::int32_t>(batch, 8, static_cast<std::int32_t>(batch.size() - 12));
  store_be<std::uint32_t>(batch, 17, crc32c(Bytes(batch).subspan(kBatchHashedFrom)));
  return batch;
}

PlainSegment segment_of(std::vector<std::byte> batch) {
  SegmentBuilder builder;
  builder.add_batch(shard_number(0), std::move(batch));
  return builder.seal();
}

std::vector<TestRecord> numbered_records(std::size_t count) {
  std::vector<TestRecord> records(count);
  for (std::size_t i = 0; i < count; ++i) records[i].value = "took " + std::to_string(i) + " ms";
  return records;
}

// ---------------------------------------------------------------- the same bytes

ColumnWriterOptions with_keys_of_records(ColumnWriterOptions options) {
  options.extractor.extract_piece = nullptr;
  return options;
}

TEST(ColumnFile, CopyKeepsItsVersionAndItsRecords) {
  SegmentBuilder builder;
  builder.add_records(shard_number(0),
                      std::vector<TestRecord>{{.value = R"({"c":2})",
                                               .headers = {{.key = "a", .value = R"({"b":1})"}}}});
  const PlainSegment segment = builder.seal();
  for (const FileVersion version : {FileVersion::k1, FileVersion::k2}) {
    ColumnWriterOptions options = default_options();
    options.version = version;
    fixture::OutputFile out;
    ASSERT_TRUE(copy_column_file(*round_trip(segment, options),
                                 {.group = GroupId(1),
                                  .incarnation = SegmentBuilder::kGroup,
                                  .segment = SegmentBuilder::kSegment,
                                  .node = SegmentBuilder::kNode},
                                 options.key, out));
    const auto copy = must(open_bytes(out.bytes));
    EXPECT_EQ(copy->header().version, version);
    EXPECT_EQ(contents_of(ColumnFile(copy)), text_of(segment.bytes.bytes()));
  }
}

// As a shipper on Kubernetes sends them: all members follow from the pod.
PlainSegment records_of_pods(std::size_t count, std::uint64_t pods) {
  Random random(1);
  std::vector<TestRecord> records(count);
  for (TestRecord& record : records) {
    const std::uint64_t pod = random.below(pods);
    record.value = fmt::format(R"({{"id":"{}"}})", pod % 2);
    record.headers = {
        {.key = "a",
         .value = fmt::format(R"({{"app":"a{}","host":"h{}","ip":"10.0.0.{}","pod":"p{}"}})",
                              pod % 12, pod % 7, pod, pod)}};
  }
  SegmentBuilder builder;
  builder.add_records(shard_number(0), records);
  return builder.seal();
}

TEST(ColumnFile, SplittingAnObjectThatRepeatsDoesNotEnlargeTheFile) {
  const PlainSegment segment = records_of_pods(10'000, 60);
  ColumnWriterOptions options = default_options();
  const std::uint64_t split = round_trip(segment, options)->header().body_bytes;
  options.version = FileVersion::k1;
  EXPECT_LE(split, round_trip(segment, options)->header().body_bytes);
}

TEST(ColumnFile, MappedCodesWithAWrongSourceAreCorrupt) {
  const Payload original = Payload::copy_of(convert(records_of_pods(80, 4)));
  // Mapped codes begin with 32, the column of the source, and its lowest code. These are zigzag
  // numbers. Column 2 is mapped itself.
  for (const auto& [position, value] : {std::pair(1U, 40), std::pair(1U, 2), std::pair(2U, 2)}) {
    const auto edit = [&](std::vector<std::byte>& part) {
      if (part[0] == std::byte{64}) part[position] = static_cast<std::byte>(2 * value);
    };
    const auto reader = must(open_bytes(fixture::FileForger(original, edit).forge()));
    const auto block = must(reader->open_block(0));
    const auto record = block->record(0);
    ASSERT_FALSE(record) << position << ' ' << value;
    EXPECT_TRUE(record.error().message().contains("of template codes")) << record.error().message();
  }
}

// Release 1.0.0 cannot read them, so they would prevent a rollback.
TEST(ColumnFile, OnlyVersion2HasMappedCodes) {
  // The fields are not nested, so both versions have the same columns.
  Random random(1);
  std::vector<TestRecord> records(500);
  for (TestRecord& record : records) {
    const std::uint64_t pod = random.below(30);
    record.headers = {{.key = "pod", .value = fmt::format("p{}", pod)},
                      {.key = "host", .value = fmt::format("h{}", pod % 7)}};
  }
  SegmentBuilder builder;
  builder.add_records(shard_number(0), records);
  const PlainSegment segment = builder.seal();
  for (const FileVersion version : {FileVersion::k1, FileVersion::k2}) {
    ColumnWriterOptions options = default_options();
    options.version = version;
    bool mapped = false;
    const auto inspect = [&](std::vector<std::byte>& part) { mapped |= part[0] == std::byte{64}; };
    const Payload file = Payload::copy_of(convert(segment, options));
    EXPECT_FALSE(fixture::FileForger(file, inspect).forge().empty());
    EXPECT_EQ(mapped, version == FileVersion::k2);
  }
}

TEST(ColumnFile, FilterReportsCorruptCountsAndOpensTheBlock) {
  std::vector<std::byte> stored = convert(records_of_pods(80, 4));
  const auto intact = must(open_bytes(stored));
  stored[intact->header().body().position + intact->head().counts.position] ^= std::byte{1};
  const auto reader = must(open_bytes(stored));
  ColumnSearch search(reader, must(query::Query::parse("a.pod=p1")));
  const ScopedRun run{.run = &reader->head().runs.front()};
  EXPECT_FALSE(must(search.select({&run, 1})).rows.empty());
  EXPECT_TRUE(search.stats().skipped_corruption);
}

TEST(ColumnFile, ForgedMappedCodesDoNotCrashTheReader) {
  const Payload original = Payload::copy_of(convert(records_of_pods(80, 4)));
  for (std::size_t target = 0, seen = 1; target < seen; target += kSanitized ? 7 : 1) {
    seen = 0;
    const auto edit = [&](std::vector<std::byte>& part) {
      if (target >= seen && target - seen < part.size()) part[target - seen] ^= std::byte{2};
      seen += part.size();
    };
    const auto reader = open_bytes(fixture::FileForger(original, edit).forge());
    if (reader) fixture::exercise(*reader);
  }
}

TEST(BlockKeys, EqualTheKeysOfAllRandomRecords) {
  for (std::uint64_t seed = 0; seed < 60; ++seed) {
    const PlainSegment segment = RandomRecords(seed).segment(150);
    ColumnWriterOptions options = default_options();
    if (seed % 2 == 0) options.block_bytes = 500;
    if (seed % 3 == 0) options.dictionary.listed_values_max = 0;
    if (seed % 5 == 0) options.dictionary.columns_max = 3;
    if (seed % 7 == 0) options.dictionary.column_templates_bytes_max = 300;
    EXPECT_TRUE(convert(segment, options) == convert(segment, with_keys_of_records(options)))
        << seed;
  }
}

TEST(BlockKeys, IncludeKeysThatDependOnNeighboringPieces) {
  ColumnWriterOptions options = default_options();
  options.dictionary.listed_values_max = 0;
  for (const char* text :
       {"10.0.0.1:80.123456", "v1:22,123456", "1.1.1.1.1.1.1.1.1.1.1.1.1.1.1.1.1.2.3.4.5.6.7.8",
        "[1e7]", R"({"a":1e7})", R"({"a":"x\nword"})", "{\"stra\u00dfe\":1}", "wo\x1b[1mrd"}) {
    SegmentBuilder builder;
    builder.add_records(shard_number(0), std::vector<TestRecord>{{.value = text}});
    builder.add_records(shard_number(1),
                        std::vector<TestRecord>{{.headers = {{.key = "a", .value = text}}}});
    const PlainSegment segment = builder.seal();
    options.block_bytes = 1;
    EXPECT_TRUE(convert(segment, options) == convert(segment, with_keys_of_records(options)))
        << text;
  }
}

TEST(BlockKeys, ExamineOnlyRecordsWithEscapesAsAWhole) {
  std::vector<TestRecord> records(100);
  for (std::size_t i = 0; i < records.size(); ++i) {
    records[i] = {.value = fmt::format(R"({{"msg":"took {} ms{}"}})", i, i == 70 ? "\\n" : ""),
                  .headers = {{.key = "__ns", .value = "123456"}}};
  }
  SegmentBuilder builder;
  builder.add_records(shard_number(0), records);
  std::vector<Offset> examined;
  ColumnWriterOptions options = default_options();
  options.extractor.extract = [&](const auto& record, auto&) { examined.push_back(record.offset); };
  round_trip(builder.seal(), options);
  EXPECT_EQ(examined, std::vector{Offset(70)});
}

TEST(ColumnFile, KeepsABatchWithErasedRecordsPlainAndUnsearchable) {
  SegmentBuilder builder;
  builder.erase(OffsetSet(std::vector<OffsetRange>{{.from = Offset(12), .to = Offset(14)}}));
  for (int i = 0; i < 3; ++i) builder.add_records(shard_number(0), numbered_records(10));
  const auto reader = round_trip(builder.seal());
  EXPECT_EQ(plain_batches(*reader), 1U);
  for (const columns::Run& run : reader->head().runs) {
    EXPECT_EQ(run.searchable, run.first != Offset(10));
  }
}

TEST(ColumnFile, ReturnsTheSameBytesForRandomSegments) {
  for (std::uint64_t seed = 1; seed <= (full_stress() ? 2000U : 100U); ++seed) {
    SCOPED_TRACE(seed);
    RandomRecords records(seed);
    Random& random = records.random();
    const PlainSegment segment = records.segment(300);
    const auto reader = round_trip(segment, fixture::random_options(random));
    const ColumnFile file(reader, random.below(10'000));
    for (int i = 0; i < 20; ++i) {
      const std::size_t position = random.below(segment.bytes.size() + 10);
      std::vector<std::byte> out(random.below(3000), std::byte{0xAA});
      out.resize(must(file.read_at(position, out)));
      ASSERT_EQ(text_of(out), text_of(segment.bytes.bytes())
                                  .substr(std::min(position, segment.bytes.size()), out.size()));
    }
  }
}

TEST(ColumnFile, StoresOnlyCompressedBatchesPlain) {
  for (std::uint64_t seed = 1; seed <= 20; ++seed) {
    const PlainSegment segment = RandomRecords(seed).segment(500);
    const auto compressed = std::ranges::count_if(segment.batches, [](const Entry& batch) {
      return must(parse_batch_header(batch.payload.bytes())).attributes != 0;
    });
    const auto reader = round_trip(segment);
    EXPECT_EQ(plain_batches(*reader), static_cast<std::size_t>(compressed)) << seed;
    EXPECT_TRUE(std::ranges::all_of(reader->head().runs, &columns::Run::searchable));
    EXPECT_NE(reader->head().footer.range.bytes, 0U);
  }
}

TEST(ColumnFile, KeepsABatchWithAPaddedVarintPlainAndSearchable) {
  std::vector<std::byte> batch = build_batch(numbered_records(1));
  batch[kBatchHeaderBytes] |= std::byte{0x80};
  batch.insert(batch.begin() + kBatchHeaderBytes + 1, std::byte{0});
  const auto reader = round_trip(segment_of(resealed(batch)));
  EXPECT_EQ(plain_batches(*reader), 1U);
  ColumnSearch search(reader, must(query::Query::parse("took")));
  EXPECT_EQ(must(fixture::find_offsets(search, reader->head().runs.at(0))).size(), 1U);
}

TEST(ColumnFile, RebuildsABatchWithoutAMaxTimestamp) {
  std::vector<std::byte> batch = build_batch(numbered_records(3));
  store_be<std::int64_t>(batch, 35, -1);
  EXPECT_EQ(plain_batches(*round_trip(segment_of(resealed(batch)))), 0U);
}

TEST(ColumnFile, ReturnsTheSameBytesIfAnyByteOfABatchIsChanged) {
  const std::vector<TestRecord> records = {
      {.key = "k", .value = R"({"a":1,"b":"x 2"})", .headers = {{.key = "level", .value = "9"}}},
      {.time = 5, .value = "took 12 ms", .headers = {{.key = "h", .value = std::nullopt}}}};
  const std::vector<std::byte> original = build_batch(records);
  SegmentBuilder builder;
  for (std::size_t at = 0; at < original.size(); ++at) {
    for (const unsigned bits : {0x01U, 0x02U, 0x80U, 0xFFU}) {
      std::vector<std::byte> batch = original;
      batch[at] ^= static_cast<std::byte>(bits);
      builder.add_batch(shard_number(0), resealed(batch));
      builder.add_batch(shard_number(1), batch);
    }
    builder.add_batch(shard_number(2),
                      {original.begin(), original.begin() + static_cast<long>(at)});
  }
  round_trip(builder.seal());
}

TEST(ColumnFile, ReturnsTheSameBytesForExtremeRecords) {
  constexpr TimeMs kLatest = std::numeric_limits<TimeMs>::max();
  Random random(1);
  std::string noise(900'000, '\0');
  for (char& c : noise) c = static_cast<char>(random.next());
  TestRecord wide{.time = kLatest, .value = "{"};
  for (std::size_t i = 0; i < kRecordHeadersMax; ++i) {
    wide.headers.push_back({.key = "h" + std::to_string(i), .value = std::to_string(i)});
    *wide.value += "\"m" + std::to_string(i) + "\":1" + (i + 1 < kRecordHeadersMax ? "," : "}");
  }
  SegmentBuilder builder;
  builder.add_records(shard_number(0), std::vector<TestRecord>{{.time = -kLatest, .value = noise}});
  builder.add_records(shard_number(0), std::vector<TestRecord>{wide, {.time = kLatest}});
  builder.add_records(shard_number(1),
                      std::vector<TestRecord>{{.value = std::string(99'999, '7')}});
  builder.add_command(bytes_of(noise));
  EXPECT_EQ(plain_batches(*round_trip(builder.seal(1 << 20))), 0U);
}

TEST(ColumnFile, ReturnsTheSameBytesForManyContextsAndFrames) {
  SegmentBuilder builder;
  for (std::uint32_t i = 0; i < 2 * kPageFramesMax + 1; ++i) {
    const std::string word = {static_cast<char>('a' + i % 26), static_cast<char>('a' + i / 26 % 26),
                              static_cast<char>('a' + i / 676)};
    builder.add_records(shard_number(i % 50),
                        std::vector<TestRecord>{{.value = fmt::format("{0} 1 {0} 1.5 x1", word)}});
  }
  const auto reader = round_trip(builder.seal());
  EXPECT_EQ(reader->head().frame_pages.size(), 3U);
  EXPECT_EQ(plain_batches(*reader), 0U);
}

TEST(ColumnFile, KeepsWhatRemainsAfterATruncationButDoesNotSearchIt) {
  SegmentBuilder builder;
  builder.add_records(shard_number(0), numbered_records(10));
  builder.truncate_here();
  builder.add_records(shard_number(0), numbered_records(10));
  const auto reader = round_trip(builder.seal());
  ASSERT_EQ(reader->head().runs.size(), 1U);
  EXPECT_EQ(reader->head().runs[0].end, Offset(10));
}

TEST(ColumnFile, StartsARunAtAGapAndKeepsRepeatedOffsets) {
  SegmentBuilder builder;
  for (const std::uint64_t offset : {0U, 20U, 20U, 5U, 30U}) {
    builder.next_offset(shard_number(0)) = Offset(offset);
    builder.add_records(shard_number(0), numbered_records(10));
  }
  const auto reader = round_trip(builder.seal());
  const auto runs = reader->head().runs_of(shard_number(0), Offset(10));
  ASSERT_EQ(runs.size(), 1U);
  EXPECT_EQ(runs[0].first, Offset(20));
  EXPECT_EQ(runs[0].end, Offset(40));
}

TEST(ColumnFile, ConvertsASegmentWithoutFrames) { round_trip(SegmentBuilder().seal(8192)); }

TEST(ColumnFile, ReturnsTheSameBytesIfTheBodyWasSpilled) {
  Random random(1);
  SegmentBuilder builder;
  for (int batch = 0; batch < 40; ++batch) {
    std::vector<TestRecord> records(1);
    std::string noise(100'000, ' ');
    for (char& byte : noise) byte = static_cast<char>(random.below(256));
    records[0].value = noise;
    builder.add_records(shard_number(0), records);
  }
  EXPECT_GT(round_trip(builder.seal())->stored_bytes(), 3U << 20U);
}

// ---------------------------------------------------------------- reading ahead

// Counts the bytes that are read from it.
class CountingFile final : public ReadOnlyFile {
 public:
  CountingFile(Payload content, std::uint64_t& bytes) : file_(std::move(content)), bytes_(bytes) {}
  Result<std::size_t> read_at(std::uint64_t position, std::span<std::byte> out) const override {
    bytes_ += out.size();
    return file_.read_at(position, out);
  }
  Result<std::uint64_t> size() const override { return file_.size(); }

 private:
  MemoryFile file_;
  std::uint64_t& bytes_;
};

TEST(ColumnFile, ReadersShareFramePagesWithinAQuarterOfTheCache) {
  SegmentBuilder builder;
  for (std::uint32_t batch = 0; batch < 100; ++batch) {
    builder.add_records(shard_number(batch), numbered_records(1));
  }
  const Payload stored(convert(builder.seal()));
  const auto cache = std::make_shared<ColumnCache>(1 << 20);
  for (const bool is_first : {true, false}) {
    std::uint64_t bytes = 0;
    const ColumnFile file(
        must(ColumnReader::open(std::make_unique<CountingFile>(stored, bytes), cache)));
    bytes = 0;
    static_cast<void>(must(read_range(file, {.position = storage::kFramesStart, .bytes = 1})));
    EXPECT_EQ(bytes > 0, is_first);
  }
  const auto header = must(ColumnReader::open(std::make_unique<MemoryFile>(stored)))->header();
  const FramePagePtr frames = cache->find_page(header, 0);
  for (std::size_t page = 1; page < 1000; ++page) cache->insert_page(header, page, frames);
  EXPECT_NE(cache->find(header), nullptr);
  EXPECT_LT(cache->bytes(), cache->bytes_max() / 3);
}

// A follower reads like this: in the order of the log, and with a new object for each read.
TEST(ColumnFile, DecodesEachBlockAboutOncePerWindowAcrossReads) {
  constexpr std::size_t kReadBytes = 8 << 10;
  SegmentBuilder builder;
  for (std::uint32_t batch = 0; batch < 2000; ++batch) {
    builder.add_records(shard_number(batch % 20), numbered_records(40));
  }
  const PlainSegment segment = builder.seal();
  const Payload stored(convert(segment));
  const auto bytes_read = [&](std::size_t cache_bytes) {
    const auto cache = std::make_shared<ColumnCache>(cache_bytes);
    std::uint64_t total = 0;
    for (std::size_t at = 0; at + kReadBytes <= segment.layout.frames_end; at += kReadBytes) {
      std::uint64_t bytes = 0;
      const ColumnFile file(
          must(ColumnReader::open(std::make_unique<CountingFile>(stored, bytes), cache)));
      // Loads the frame page, so that only blocks are counted.
      static_cast<void>(must(read_range(file, {.position = storage::kFramesStart, .bytes = 1})));
      bytes = 0;
      EXPECT_TRUE(text_of(must(read_range(file, {.position = at, .bytes = kReadBytes})).bytes()) ==
                  text_of(segment.bytes.bytes()).substr(at, kReadBytes));
      total += bytes;
    }
    EXPECT_LE(cache->bytes(), cache_bytes);
    return total;
  };
  // With the first cache, a window is half of the segment. Without a cache, each of the 100 batches
  // of a block would decode the block.
  EXPECT_LT(8 * bytes_read(segment.bytes.size()), bytes_read(0));
}

TEST(ColumnWriter, StopsIndexingCompressedBatchesAtTheLimit) {
  SegmentBuilder builder;
  for (int i = 0; i < 3; ++i) {
    builder.add_batch(shard_number(0), build_batch(numbered_records(100), Codec::kZstd));
  }
  ColumnWriterOptions options = default_options();
  options.decompressed_bytes_max = 1;
  const auto reader = round_trip(builder.seal(), options);
  ASSERT_EQ(reader->head().runs.size(), 2U);
  EXPECT_TRUE(reader->head().runs[0].searchable);
  EXPECT_FALSE(reader->head().runs[1].searchable);
}

TEST(ColumnWriter, RefusesASegmentWithAnyCorruptByteInItsFrames) {
  const PlainSegment segment = segment_of(build_batch(numbered_records(2)));
  for (std::size_t at = storage::kFramesStart; at < segment.layout.frames_end; ++at) {
    Payload bytes = segment.bytes;
    bytes.unshare()[at] ^= std::byte{4};
    fixture::OutputFile out;
    const auto written =
        write_column_file(MemoryFile(bytes), segment.layout, default_options(), out);
    ASSERT_FALSE(written) << at;
    EXPECT_EQ(written.error().code(), Errc::kCorrupt);
  }
}

TEST(ColumnWriter, ReturnsTheErrorOfACancellation) {
  const PlainSegment segment = RandomRecords(1).segment(50);
  ColumnWriterOptions options = default_options();
  options.check_cancelled = []() -> Result<void> { return fail(Errc::kShuttingDown, "closing"); };
  fixture::OutputFile out;
  const auto written = write_column_file(MemoryFile(segment.bytes), segment.layout, options, out);
  ASSERT_FALSE(written);
  EXPECT_EQ(written.error().code(), Errc::kShuttingDown);
}

// ---------------------------------------------------------------- corruption

class CorruptColumnFile : public testing::Test {
 protected:
  CorruptColumnFile() {
    ColumnWriterOptions options = default_options();
    options.block_bytes = 2000;
    stored_ = convert(segment_, options);
    header_ = decode_file_header(Bytes(stored_).first(kFileHeaderBytes)).value_or(FileHeader());
  }

  // True if each byte that the file returns is the right one or zero.
  [[nodiscard]] bool is_right_or_zero(const std::string& contents) const {
    return std::ranges::equal(
        contents, text_of(segment_.bytes.bytes()),
        [](char actual, char right) { return actual == right || actual == 0; });
  }
  [[nodiscard]] bool is_intact(const std::string& contents) const {
    return contents == text_of(segment_.bytes.bytes());
  }

  const PlainSegment segment_ = RandomRecords(5).segment(60);
  std::vector<std::byte> stored_;
  FileHeader header_;
};

TEST_F(CorruptColumnFile, EveryFlippedByteIsReportedAndNeverServed) {
  const query::Query query = must(query::Query::parse("error OR host=web1 OR 10.0.0.1"));
  const auto intact = must(open_bytes(stored_));
  std::vector<std::vector<Offset>> expected;
  for (const columns::Run& run : intact->head().runs) {
    ColumnSearch search(intact, query);
    expected.push_back(must(fixture::find_offsets(search, run)));
  }
  for (std::size_t at = 0; at < stored_.size(); at += full_stress() ? 1 : 23) {
    std::vector<std::byte> bytes = stored_;
    bytes[at] ^= std::byte{1} << (at % 8);
    const auto reader = must(open_bytes(std::move(bytes)));
    const std::vector<FileRange> reported = must(reader->check());
    ASSERT_TRUE(reported.size() == 1 && reported[0].position <= at && at < reported[0].end()) << at;
    const std::string contents = contents_of(ColumnFile(reader));
    const bool in_body = reported[0] == header_.body();
    ASSERT_TRUE(in_body ? is_right_or_zero(contents) : is_intact(contents)) << at;
    ColumnSearch search(reader, query);
    for (std::size_t run = 0; run < expected.size(); ++run) {
      const auto found = fixture::find_offsets(search, reader->head().runs[run]);
      ASSERT_TRUE(found ? *found == expected[run]
                        : in_body && found.error().code() == Errc::kCorrupt)
          << at;
    }
  }
}

TEST_F(CorruptColumnFile, CorruptBlockAffectsOnlyThePayloadsOfItsBatches) {
  const Head head = must(open_bytes(stored_))->head();
  stored_[header_.body().position + head.blocks.at(1).header.position] ^= std::byte{1};
  std::string expected(text_of(segment_.bytes.bytes()));
  for (const auto& [shard, batches] : segment_.index.shards()) {
    for (const storage::ShardEntry& batch : batches) {
      if (head.runs_of(shard, batch.base).front().block != 1) continue;
      constexpr std::size_t kPayloadAt = storage::kEnvelopeBytes + storage::kEntryHeaderBytes;
      std::fill_n(&expected[batch.position + kPayloadAt], batch.bytes - kPayloadAt, '\0');
    }
  }
  EXPECT_FALSE(is_intact(expected));
  const ColumnFile file(must(open_bytes(stored_)));
  EXPECT_TRUE(contents_of(file) == expected);
  EXPECT_FALSE(verify_column_file(file, MemoryFile(segment_.bytes), [] { return Result<void>(); }));
}

TEST_F(CorruptColumnFile, TruncatedFileIsRefusedOrReadsAsZeros) {
  for (std::size_t size = 0; size < stored_.size(); size += 37) {
    const auto reader = open_bytes({stored_.data(), stored_.data() + size});
    ASSERT_EQ(reader.has_value(), size >= header_.first_metadata().end());
    if (!reader) continue;
    EXPECT_FALSE(must((*reader)->check()).empty());
    ASSERT_TRUE(is_right_or_zero(contents_of(ColumnFile(*reader)))) << size;
  }
}

// Fails every read that touches a range.
class UnreadableFile final : public ReadOnlyFile {
 public:
  UnreadableFile(Bytes content, FileRange unreadable)
      : content_(Payload::copy_of(content)), unreadable_(unreadable) {}

  Result<std::size_t> read_at(std::uint64_t position, std::span<std::byte> out) const override {
    ++reads_;
    if (position < unreadable_.end() && position + out.size() > unreadable_.position) {
      return fail(Errc::kIo, "unreadable");
    }
    return content_.read_at(position, out);
  }
  Result<std::uint64_t> size() const override { return content_.size(); }
  [[nodiscard]] std::size_t reads() const { return reads_; }

 private:
  const MemoryFile content_;
  const FileRange unreadable_;
  mutable std::size_t reads_ = 0;
};

TEST(ReadsOfABlock, CommonFieldAndWholeRecordTakeOneEach) {
  std::vector<fixture::TestRecord> records(100);
  for (std::size_t i = 0; i < records.size(); ++i) {
    records[i].value = fmt::format(R"({{"app":"web","n{}":{}}})", i % 2, i);
  }
  fixture::SegmentBuilder builder;
  builder.add_records(fixture::shard_number(0), records);
  auto owned =
      std::make_unique<UnreadableFile>(convert(builder.seal(), default_options()), FileRange());
  const UnreadableFile& file = *owned;
  ColumnSearch search(must(ColumnReader::open(std::move(owned))), must(query::Query::parse("*")));
  const auto all = must(search.select(fixture::runs_by_block(search.reader()).at(0)));
  const std::size_t before = file.reads();
  EXPECT_EQ(must(all.block->text("app", all.rows))[7], "web");
  EXPECT_EQ(file.reads(), before + 1);
  EXPECT_EQ(text_of(must(all.block->record(7)).value), R"({"app":"web","n1":7})");
  EXPECT_EQ(file.reads(), before + 2);
}

TEST_F(CorruptColumnFile, UnreadableFirstCopyIsReplacedByTheSecond) {
  const FileRange front{.position = 0, .bytes = header_.body().position};
  const auto reader = must(ColumnReader::open(std::make_unique<UnreadableFile>(stored_, front)));
  EXPECT_TRUE(is_intact(contents_of(ColumnFile(reader))));
}

TEST_F(CorruptColumnFile, ReadErrorInABlockIsNotTurnedIntoZeros) {
  const auto reader =
      must(ColumnReader::open(std::make_unique<UnreadableFile>(stored_, header_.body())));
  const auto bytes = read_range(ColumnFile(reader), {.bytes = segment_.bytes.size()});
  ASSERT_FALSE(bytes);
  EXPECT_EQ(bytes.error().code(), Errc::kIo);
}

TEST_F(CorruptColumnFile, OtherVersionIsRecognizedAndRefused) {
  header_.version = FileVersion{3};
  std::ranges::copy(encode_file_header(header_), stored_.begin());
  EXPECT_TRUE(must(is_column_file(MemoryFile(Payload::copy_of(stored_)))));
  EXPECT_FALSE(must(is_column_file(MemoryFile(segment_.bytes))));
  const auto reader = open_bytes(stored_);
  ASSERT_FALSE(reader);
  EXPECT_EQ(reader.error().code(), Errc::kUnsupported);
}

TEST_F(CorruptColumnFile, ForgedPartsWithValidChecksumsDoNotCrashTheReader) {
  const Payload original = Payload::copy_of(stored_);
  std::size_t total_bytes = 0;
  const auto measure = [&](const std::vector<std::byte>& part) { total_bytes += part.size(); };
  ASSERT_TRUE(is_intact(
      contents_of(ColumnFile(must(open_bytes(fixture::FileForger(original, measure).forge()))))));
  Random random(1);
  for (std::size_t target = 0; target < total_bytes; target += full_stress() ? 1 : 29) {
    std::size_t seen = 0;
    const auto edit = [&](std::vector<std::byte>& part) {
      if (target >= seen && target - seen < part.size()) {
        part[target - seen] ^= static_cast<std::byte>(random.chance(1, 2) ? 2 : random.next());
      }
      seen += part.size();
    };
    const auto reader = open_bytes(fixture::FileForger(original, edit).forge());
    if (reader) fixture::exercise(*reader);
  }
}

}  // namespace
}  // namespace lignum::columns::column_file_test
