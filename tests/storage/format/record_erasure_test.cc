// Tests sets of offsets, and the replacement of records by placeholders.

#include "storage/format/record_erasure.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <limits>
#include <optional>
#include <set>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/random.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "storage/format/byte_order.h"
#include "storage/format/checksums.h"
#include "storage/format/compacted_chunk.h"
#include "storage/format/compression.h"
#include "storage/format/offset_set.h"
#include "storage/format/record.h"
#include "storage/format/record_batch.h"
#include "storage/format/record_batch_builder.h"
#include "storage/format/record_batch_reader.h"
#include "storage/format/record_codec.h"
#include "tests/support/errc_of.h"

namespace lignum::record_erasure_test {
namespace {

using ::testing::ElementsAre;
using ::testing::Pair;

constexpr std::uint64_t kBase = 100;

OffsetSet range(std::uint64_t from, std::uint64_t to) {
  return OffsetSet(std::vector<OffsetRange>{{.from = Offset(from), .to = Offset(to)}});
}

Entry entry_of(BatchBuilder& builder, Codec codec) {
  Entry entry;
  entry.header.kind = EntryKind::kBatch;
  entry.header.base_offset = Offset(kBase);
  entry.header.record_count = builder.record_count();
  auto bytes = builder.build(ProducerInfo{.id = ProducerId(7), .base_sequence = 3}, codec);
  CHECK(bytes.has_value());
  patch_base_offset(*bytes, Offset(kBase));
  entry.header.payload_bytes = static_cast<std::uint32_t>(bytes->size());
  entry.header.payload_crc = crc32c(*bytes);
  entry.payload = Payload(*std::move(bytes));
  return entry;
}

// Each text is the key, the value and a header of one record.
Entry batch_of(const std::vector<std::string>& texts, Codec codec = Codec::kNone) {
  BatchBuilder builder;
  for (const std::string& text : texts) {
    const Bytes bytes = std::as_bytes(std::span(text));
    const HeaderView header{.key = text, .value = bytes};
    CHECK(builder.add({.timestamp = 5000 + builder.record_count(),
                       .key = bytes,
                       .value = bytes,
                       .headers = {&header, 1}}));
  }
  return entry_of(builder, codec);
}

std::string text_in(Bytes bytes) {
  std::string text(bytes.size(), '\0');
  std::ranges::copy(bytes, std::as_writable_bytes(std::span(text)).begin());
  return text;
}

std::vector<std::pair<std::uint64_t, std::string>> visible_records(const Entry& batch) {
  auto reader = BatchReader::open(batch.payload.bytes());
  CHECK(reader.has_value());
  std::vector<std::pair<std::uint64_t, std::string>> records;
  while (const RecordView* const record = reader->next().value()) {
    records.emplace_back(record->offset.value(), text_in(record->value.value_or(Bytes())));
  }
  return records;
}

TEST(OffsetSet, AgreesWithASetOfNumbers) {
  Random random(1, "offsets");
  for (int round = 0; round < 200; ++round) {
    OffsetSet set;
    std::set<std::uint64_t> model;
    for (int i = 0; i < 6; ++i) {
      const std::uint64_t from = random.below(40);
      const std::uint64_t to = from + random.below(5);
      set = set.with(range(from, to));
      for (std::uint64_t each = from; each < to; ++each) model.insert(each);
    }
    EXPECT_EQ(OffsetSet::decode(set.encode()).value(), set);
    const std::uint64_t from = random.below(40);
    const std::uint64_t to = from + random.below(8);
    const OffsetRange part{.from = Offset(from), .to = Offset(to)};
    const auto count = static_cast<std::uint64_t>(std::ranges::count_if(
        model, [&](std::uint64_t each) { return each >= from && each < to; }));
    EXPECT_EQ(set.count_in(part), count);
    EXPECT_EQ(set.overlaps(part), count > 0);
    EXPECT_EQ(set.includes(range(from, to)), count == to - from);
    EXPECT_EQ(set.within(part).count_in({.from = Offset(), .to = Offset(99)}), count);
  }
}

TEST(OffsetSet, RejectsMalformedNumbers) {
  constexpr std::uint64_t kMax = std::numeric_limits<std::uint64_t>::max();
  for (const std::vector<std::uint64_t>& numbers :
       std::vector<std::vector<std::uint64_t>>{{1}, {1, 0}, {kMax, 1}, {5, 1, kMax, 9}}) {
    EXPECT_EQ(errc_of(OffsetSet::decode(numbers)), Errc::kInvalidArgument);
  }
}

TEST(RecordErasure, RemovesKeyValueAndHeadersWithEveryCodec) {
  const std::string kept(200, 'k');
  for (const Codec codec :
       {Codec::kNone, Codec::kGzip, Codec::kSnappy, Codec::kLz4, Codec::kZstd}) {
    Entry batch = batch_of({"secret", kept, "secret", kept, "secret"}, codec);
    const EntryHeader before = batch.header;
    ASSERT_EQ(erase_records(batch, range(0, kBase + 1).with(range(kBase + 2, kBase + 3))), true);
    ASSERT_EQ(erase_records(batch, range(kBase + 4, kBase + 9)), true);
    EXPECT_THAT(visible_records(batch), ElementsAre(Pair(kBase + 1, kept), Pair(kBase + 3, kept)));

    const auto reader = BatchReader::open(batch.payload.bytes());
    EXPECT_FALSE(text_in(reader->remaining()).contains("secret"));
    EXPECT_EQ(reader->header().codec(), codec);
    EXPECT_EQ(reader->header().record_count, 5);
    EXPECT_EQ(reader->header().producer_id, 7);
    EXPECT_EQ(batch.header.payload_bytes, batch.payload.size());
    EXPECT_EQ(batch.header.payload_crc, crc32c(batch.payload.bytes()));
    EXPECT_EQ(batch.header.original, (EntryHeader::Original{.payload_bytes = before.payload_bytes,
                                                            .payload_crc = before.payload_crc}));
  }
}

TEST(RecordErasure, PlaceholderHasOffsetTimeAndHeader) {
  Entry batch = batch_of({"a", "b"});
  ASSERT_EQ(erase_records(batch, range(kBase + 1, kBase + 2)), true);
  RecordCursor records(batch.payload.bytes().subspan(kBatchHeaderBytes));
  RecordFields fields;
  ASSERT_EQ(parse_record(records, fields), std::nullopt);
  ASSERT_EQ(parse_record(records, fields), std::nullopt);
  EXPECT_EQ(fields.offset_delta, 1);
  EXPECT_EQ(fields.timestamp_delta, 1);
  EXPECT_FALSE(fields.key || fields.value);
  HeaderView header;
  ASSERT_EQ(parse_header(fields.headers, header), std::nullopt);
  EXPECT_EQ(header.key, kErasedHeader);
}

TEST(RecordErasure, ChangesNothingWithoutANewOffset) {
  Entry batch = batch_of({"a", "b"});
  EXPECT_EQ(erase_records(batch, range(0, kBase)), false);
  EXPECT_FALSE(has_erased_records(batch.payload.bytes()) || batch.header.original);
  EXPECT_EQ(erase_records(batch, range(kBase, kBase + 1)), true);
  EXPECT_EQ(erase_records(batch, range(kBase, kBase + 1)), false);
}

TEST(RecordErasure, KeepsARecordThatResemblesAPlaceholder) {
  BatchBuilder builder;
  const HeaderView header{.key = kErasedHeader, .value = Bytes()};
  const RecordInput record{.key = std::nullopt, .value = std::nullopt, .headers = {&header, 1}};
  ASSERT_TRUE(builder.add(record) && builder.add(record));
  Entry batch = entry_of(builder, Codec::kNone);
  ASSERT_EQ(erase_records(batch, range(kBase, kBase + 1)), true);
  EXPECT_THAT(visible_records(batch), ElementsAre(Pair(kBase + 1, "")));
}

TEST(RecordErasure, ProducersCannotSendPlaceholders) {
  Entry batch = batch_of({"a", "b"});
  ASSERT_EQ(erase_records(batch, range(kBase, kBase + 1)), true);
  const std::span<std::byte> bytes = batch.payload.unshare();
  clear_broker_fields(bytes);
  EXPECT_EQ(errc_of(validate_batch(bytes)), Errc::kUnsupported);
  store_be<std::uint16_t>(bytes, 21, 0);
  store_be<std::uint32_t>(bytes, 17, crc32c(Bytes(bytes).subspan(kBatchHashedFrom)));
  EXPECT_EQ(errc_of(validate_batch(bytes)), Errc::kInvalidArgument);
}

TEST(RecordErasure, FullBatchOfTinyRecordsStaysWithinTheLimit) {
  BatchBuilder builder;
  while (builder.add({.key = std::nullopt, .value = std::nullopt, .headers = {}})) {
  }
  Entry batch = entry_of(builder, Codec::kNone);
  ASSERT_EQ(erase_records(batch, range(kBase + 1, kBase + batch.header.record_count)), true);
  EXPECT_LE(batch.payload.size(), kBatchBytesMax);
  EXPECT_THAT(visible_records(batch), ElementsAre(Pair(kBase, "")));
}

TEST(RecordErasure, BatchStaysReadableIfItThenCompressesBeyondTheRatioLimit) {
  BatchBuilder builder({.batch_bytes_max = kDecompressedBytesMax});
  Random random(1, "noise");
  std::vector<std::byte> value(100'000);
  for (std::byte& byte : value) byte = static_cast<std::byte>(random.below(256));
  ASSERT_TRUE(builder.add({.key = std::nullopt, .value = value, .headers = {}}));
  value.assign(1'000'000, std::byte{0});
  for (int i = 0; i < 10; ++i) {
    ASSERT_TRUE(builder.add({.key = std::nullopt, .value = value, .headers = {}}));
  }
  Entry batch = entry_of(builder, Codec::kZstd);
  ASSERT_EQ(erase_records(batch, range(kBase, kBase + 1)), true);
  EXPECT_EQ(visible_records(batch).size(), 10U);
}

TEST(RecordErasure, BatchWithDistantRepetitionsCanBeErasedAndCompacted) {
  Random random(1, "noise");
  std::vector<std::byte> noise(3'000'000);
  for (std::byte& byte : noise) byte = static_cast<std::byte>(random.below(256));
  BatchBuilder builder({.batch_bytes_max = kDecompressedBytesMax});
  for (std::size_t i = 0; i < 24; ++i) {
    const Bytes value = Bytes(noise).subspan(i % 6 * 500'000, 500'000);
    ASSERT_TRUE(builder.add({.key = std::nullopt, .value = value, .headers = {}}));
  }
  // A producer would send these 12 MB in 3 MB, with `zstd --long`.
  Entry batch = entry_of(builder, Codec::kNone);
  const auto compacted =
      compact_batch(batch, [](const KeyedRecord& record) { return record.offset > Offset(kBase); });
  ASSERT_EQ(erase_records(batch, range(kBase, kBase + 1)), true);
  for (const Entry& rewritten : {batch, compacted.value().batch.value_or(Entry())}) {
    EXPECT_LE(rewritten.payload.size(), kBatchBytesMax);
    EXPECT_EQ(visible_records(rewritten).size(), 23U);
  }
}

TEST(RecordErasure, RecordsThatEveryCodecExpandsAreStoredWithoutOne) {
  const Bytes records = std::as_bytes(std::span("incompressible"));
  const auto stored = recompress(Codec::kGzip, records, records.size()).value();
  EXPECT_TRUE(stored && stored->codec == Codec::kNone);
}

}  // namespace
}  // namespace lignum::record_erasure_test
