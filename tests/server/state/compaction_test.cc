// Tests compaction without a node: the formats, the two passes of a job, and the replicated state.

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/routing/shard_moves.h"
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/random.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "server/group/compaction_queue.h"
#include "server/group/data/compaction/compaction_job.h"
#include "server/state/shard/compaction_state.h"
#include "server/state/shard/shard_state.h"
#include "storage/format/compacted_chunk.h"
#include "storage/format/compression.h"
#include "storage/format/frame_codec.h"
#include "storage/format/offset_set.h"
#include "storage/format/record_batch.h"
#include "storage/format/record_batch_builder.h"
#include "storage/format/record_batch_reader.h"
#include "tests/support/errc_of.h"

namespace lignum::server::compaction_test {
namespace {

using ::testing::ElementsAre;

constexpr ShardKey kShard{.stream = StreamId(7), .shard = ShardNumber(2)};

// Each character of `keys` is the key of one record. An uppercase one is a tombstone.
Entry keyed_batch(std::uint64_t base, std::string_view keys, Codec codec = Codec::kNone,
                  std::size_t value_bytes = 100) {
  BatchBuilder builder;
  const std::vector<std::byte> value(value_bytes);
  for (const char letter : keys) {
    const auto key = static_cast<std::byte>(letter | ' ');
    CHECK(builder
              .add({.timestamp = static_cast<TimeMs>(base + builder.record_count()),
                    .key = Bytes(&key, 1),
                    .value = letter < 'a' ? std::nullopt : std::optional<Bytes>(value),
                    .headers = {}})
              .has_value());
  }
  auto bytes = builder.build(std::nullopt, codec).value();
  patch_base_offset(bytes, Offset(base));
  return {.header = {.kind = EntryKind::kBatch,
                     .shard = kShard,
                     .base_offset = Offset(base),
                     .record_count = static_cast<std::uint32_t>(keys.size()),
                     .append_time = wall_time(static_cast<std::int64_t>(base) + 1)},
          .payload = Payload(std::move(bytes))};
}

std::vector<std::uint64_t> offsets_in(std::span<const Entry> batches) {
  std::vector<std::uint64_t> offsets;
  for (const Entry& batch : batches) {
    auto reader = BatchReader::open(batch.payload.bytes()).value();
    while (const auto* const record = reader.next().value()) {
      EXPECT_EQ(record->timestamp, static_cast<TimeMs>(record->offset.value()));
      offsets.push_back(record->offset.value());
    }
    EXPECT_EQ(batch.header.append_time, wall_time(reader.header().base_offset + 1));
    EXPECT_EQ(reader.header().base_offset + reader.header().last_offset_delta,
              static_cast<std::int64_t>(offsets.back()));
  }
  return offsets;
}

std::vector<Entry> unpacked(const std::vector<CompactedChunk>& chunks, Offset from = Offset()) {
  std::vector<Entry> batches;
  for (const CompactedChunk& chunk : chunks) {
    CHECK(unpack_chunk(Payload(chunk.bytes), kShard, from, batches).has_value());
  }
  return batches;
}

Offset end_of_batches(const std::vector<Entry>& batches) {
  return batches.back().header.base_offset + batches.back().header.record_count;
}

std::vector<CompactedChunk> compacted(const std::vector<Entry>& batches,
                                      Offset tombstones_below = Offset()) {
  CompactionJob job({.dirty_from = Offset(), .range = {.below = end_of_batches(batches)}});
  CHECK(job.scan(batches).has_value());
  job.begin_copy(Offset(), tombstones_below);
  return job.copy(batches).value().chunks;
}

TEST(CompactedBatch, KeepsOffsetsAndTimestampsWithEveryCodec) {
  for (const Codec codec :
       {Codec::kNone, Codec::kGzip, Codec::kSnappy, Codec::kLz4, Codec::kZstd}) {
    const auto result =
        compact_batch(keyed_batch(10, "abcdef", codec), [](const KeyedRecord& each) {
          return each.offset == Offset(11) || each.offset == Offset(13);
        }).value();
    ASSERT_TRUE(result.batch.has_value());
    const Entry batch = result.batch.value_or(Entry());
    EXPECT_THAT(offsets_in({&batch, 1}), ElementsAre(11, 13));
    EXPECT_EQ(std::pair(result.retained, result.removed), std::pair(2U, 4U));
    const BatchHeader header = parse_batch_header(batch.payload.bytes()).value();
    EXPECT_EQ(header.codec(), codec);
    EXPECT_EQ(header.max_timestamp, 13);
    EXPECT_EQ(batch.header.record_count, 6U);
    EXPECT_TRUE(has_offset_gaps(batch));
  }
}

TEST(CompactedChunk, OmitsBatchWhoseRecordsPrecedeTheRead) {
  const auto chunks = compacted({keyed_batch(0, "abb"), keyed_batch(3, "b")});
  EXPECT_THAT(offsets_in(unpacked(chunks)), ElementsAre(0, 3));
  EXPECT_THAT(offsets_in(unpacked(chunks, Offset(1))), ElementsAre(3));
}

TEST(CompactedChunk, CoversBillionsOfRemovedOffsets) {
  constexpr std::uint64_t kFar = 5'000'000'000;
  ChunkBuilder builder((Offset()));
  builder.add(keyed_batch(1, "a"), 1);
  builder.add(keyed_batch(kFar, "bc"), 2);
  builder.flush();
  const std::vector<CompactedChunk> chunks = builder.take();
  Offset end;
  for (const CompactedChunk& chunk : chunks) {
    EXPECT_EQ(std::exchange(end, chunk.from + chunk.offsets), chunk.from);
    EXPECT_EQ(parse_batch_header(chunk.bytes).value().offset_count(), chunk.offsets);
  }
  EXPECT_EQ(end, Offset(kFar + 2));
  EXPECT_THAT(offsets_in(unpacked(chunks)), ElementsAre(1, kFar, kFar + 1));
}

TEST(CompactedChunk, LargestBatchFitsIntoEntry) {
  const Entry large = keyed_batch(1, "bcdefghi", Codec::kNone, kRecordBytesMax - 20);
  ASSERT_GT(large.payload.size() + kBatchHeaderBytes, kBatchBytesMax);
  const auto chunks = compacted({keyed_batch(0, "a"), large});
  ASSERT_EQ(chunks.size(), 2U);
  EXPECT_LE(chunks.back().bytes.size(), storage::kPayloadBytesMax);
}

TEST(CompactedChunk, RejectsTruncatedChunkAndIsRejectedFromProducers) {
  const std::vector<std::byte> whole = compacted({keyed_batch(0, "ab")}).front().bytes;
  EXPECT_EQ(errc_of(validate_batch(whole)), Errc::kUnsupported);
  const BatchHeader header = parse_batch_header(whole).value();
  const Bytes body = Bytes(whole).subspan(kBatchHeaderBytes);
  std::vector<Entry> batches;
  for (std::size_t size = 1; size < body.size(); ++size) {
    const Payload cut(encode_batch(header, body.first(size)));
    EXPECT_EQ(errc_of(unpack_chunk(cut, kShard, Offset(), batches)), Errc::kCorrupt);
  }
}

TEST(CompactionJob, RemovesOnlyExpiredTombstonesAndNeverTheLastRecord) {
  const std::vector<Entry> batches = {keyed_batch(0, "abcA"), keyed_batch(4, "BdC")};
  EXPECT_THAT(offsets_in(unpacked(compacted(batches))), ElementsAre(3, 4, 5, 6));
  EXPECT_THAT(offsets_in(unpacked(compacted(batches, Offset(4)))), ElementsAre(4, 5, 6));
  EXPECT_THAT(offsets_in(unpacked(compacted(batches, Offset(7)))), ElementsAre(5, 6));
}

TEST(CompactionJob, EndsRangeBeforeBatchWithTooManyKeys) {
  const std::vector<Entry> batches = {keyed_batch(0, "abab"), keyed_batch(4, "a"),
                                      keyed_batch(5, "bcd")};
  CompactionJob job({.dirty_from = Offset(), .range = {.below = Offset(8)}, .keys_max = 3});
  ASSERT_TRUE(job.scan(batches));
  EXPECT_EQ(job.range().below, Offset(5));
  EXPECT_EQ(job.range().last_append, batches[1].header.append_time);
  job.begin_copy(Offset(), Offset());
  EXPECT_THAT(offsets_in(unpacked(job.copy(batches).value().chunks)), ElementsAre(3, 4));
}

TEST(KeyOffsetMap, FindsLastOffsetOfEachKeyWhileItGrows) {
  Random random(1, "keys");
  KeyOffsetMap map;
  std::map<Hash128, Offset> expected;
  for (Offset offset; offset < Offset(5000); offset = offset.next()) {
    // Many keys have the same first slot.
    const Hash128 key{.low = random.below(50) << 20U, .high = random.below(50)};
    map.put(key, expected[key] = offset);
  }
  EXPECT_EQ(map.size(), expected.size());
  for (const auto& [key, offset] : expected) EXPECT_EQ(map.find(key), offset);
  EXPECT_EQ(map.find({.low = 1, .high = 1}), std::nullopt);
}

class CompactionStateTest : public ::testing::Test {
 protected:
  CompactionStateTest() {
    command(encode_open_shard({.key = kShard, .start = Offset(), .chain = {}}));
    for (const Entry& batch : batches_) apply(batch);
  }

  void apply(Entry entry) {
    entry.header.append_time = now_ += kSecond;
    ASSERT_TRUE(state_.apply(entry));
  }
  void command(Payload payload) {
    apply({.header = {.kind = EntryKind::kCommand}, .payload = std::move(payload)});
  }
  void begin() { command(encode_begin_compaction(kShard, {.below = Offset(5)}, Offset())); }
  void copy() {
    for (CompactedChunk& chunk : compacted(batches_)) {
      apply({.header = {.kind = EntryKind::kBatch,
                        .shard = net::compacted_log_of(kShard),
                        .record_count = chunk.offsets},
             .payload = Payload(std::move(chunk.bytes))});
    }
  }
  [[nodiscard]] const Shard& shard() const { return *state_.find(kShard); }

  const std::vector<Entry> batches_ = {keyed_batch(0, "aba"), keyed_batch(3, "bc")};
  ShardState state_;
  WallTime now_;
};

TEST_F(CompactionStateTest, EndsOnlyAfterWholeRangeIsCopied) {
  begin();
  command(encode_end_compaction(kShard, Offset()));
  EXPECT_EQ(shard().layout().log_start(), Offset(0));
  copy();
  command(encode_end_compaction(kShard, Offset(1)));
  EXPECT_EQ(shard().layout().log_start(), Offset(0));
  command(encode_end_compaction(kShard, Offset()));
  EXPECT_EQ(shard().layout().log_start(), Offset(5));
  EXPECT_EQ(shard().start, Offset(0));
  EXPECT_EQ(shard().compaction.value_or(CompactionState()).current.records, 3U);
  EXPECT_EQ(state_.newest_batch(), now_);
}

TEST_F(CompactionStateTest, IgnoresRepeatedCommandsTrimsAndErasures) {
  begin();
  copy();
  begin();
  EXPECT_EQ(state_.compaction_position(kShard), Offset(5));
  command(encode_end_compaction(kShard, Offset()));
  const auto before = state_.shards();
  begin();
  command(encode_end_compaction(kShard, Offset()));
  command(encode_trim_shard(kShard, Offset(5)));
  command(encode_trim_shard(net::compacted_log_of(kShard), Offset(5)));
  command(encode_erase_records(
      kShard, OffsetSet(std::vector<OffsetRange>{{.from = Offset(), .to = Offset(5)}})));
  EXPECT_TRUE(state_.shards() == before);
}

TEST_F(CompactionStateTest, SurvivesCheckpointAtEveryStep) {
  std::map<std::string, std::string> saved;
  const auto check = [&] {
    for (const auto& write : state_.take_changes()) saved[write.key] = write.value.value_or("");
    ShardState loaded;
    for (const auto& [key, value] : saved) ASSERT_TRUE(loaded.restore(key, value));
    EXPECT_TRUE(loaded.shards() == state_.shards());
    EXPECT_EQ(loaded.newest_batch(), state_.newest_batch());
  };
  begin();
  check();
  copy();
  check();
  command(encode_end_compaction(kShard, Offset()));
  check();
}

TEST(CompactionState, TombstonesExpireNeitherEarlyNorNeverIfCompactionsAreFrequent) {
  constexpr std::int64_t kRetention = 1000;
  CompactionState state;
  for (std::int64_t second = 1; second <= 5 * kRetention; ++second) {
    const Offset expired = state.tombstones_expired_by(WallTime((second - kRetention) * kSecond));
    const std::int64_t age = second - static_cast<std::int64_t>(expired.value());
    ASSERT_TRUE(expired == Offset() || age >= kRetention) << second;
    ASSERT_LE(age, kRetention + kRetention / 8) << second;
    state.begin({.below = Offset(static_cast<std::uint64_t>(second)), .has_new_tombstones = true},
                expired);
    state.end(WallTime(second * kSecond));
    ASSERT_LE(state.tombstones.size(), CompactionState::kTombstoneRangesMax);
  }
}

TEST(CompactionQueue, ServesGroupsInOrderAndDropsSilentOnes) {
  CompactionQueue queue;
  const MonotonicTime now;
  EXPECT_TRUE(queue.try_acquire(GroupId(1), now));
  EXPECT_FALSE(queue.try_acquire(GroupId(2), now));
  queue.release(GroupId(1));
  EXPECT_FALSE(queue.try_acquire(GroupId(1), now + kSecond));
  EXPECT_TRUE(queue.try_acquire(GroupId(1), now + kSecond + CompactionQueue::kLease));
}

}  // namespace
}  // namespace lignum::server::compaction_test
