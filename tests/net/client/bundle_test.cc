// Tests backup bundles: round trips of batches, and detection of corruption.

#include "net/backup/bundle.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <limits>
#include <utility>
#include <vector>

#include "net/proto/backup.pb.h"
#include "raft/base/payload.h"
#include "raft/base/random.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "storage/format/checksums.h"

namespace lignum::net::bundle_test {
namespace {

constexpr GroupId kGroup{3};

Entry make_entry(Random& random, std::size_t bytes_max, Offset base, WallTime time) {
  std::vector<std::byte> bytes(1 + random.below(bytes_max));
  // Half of the payloads are compressible.
  const bool plain = random.below(2) == 0;
  std::uint64_t state = random.below(1U << 30U);
  for (std::byte& byte : bytes) {
    state = state * 6364136223846793005U + 1442695040888963407U;
    byte = plain ? std::byte{'x'} : std::byte(state >> 56U);
  }
  Entry entry;
  entry.header.kind = EntryKind::kBatch;
  entry.header.shard = {.stream = StreamId(7), .shard = ShardNumber(2)};
  entry.header.base_offset = base;
  entry.header.record_count = 1 + static_cast<std::uint32_t>(random.below(5));
  entry.header.append_time = time;
  entry.header.level_mask = kLevelMaskAll;
  entry.header.event_time_min = std::numeric_limits<TimeMs>::min();
  entry.header.event_time_max = std::numeric_limits<TimeMs>::max();
  entry.header.payload_bytes = static_cast<std::uint32_t>(bytes.size());
  entry.header.payload_crc = crc32c(bytes);
  entry.payload = Payload(std::move(bytes));
  return entry;
}

std::vector<Entry> make_entries(std::size_t count, std::size_t bytes_max) {
  Random random(1, "bundle");
  std::vector<Entry> entries;
  std::vector<Offset> next(3);
  WallTime time = wall_time(1'700'000'000'000'000);
  for (std::size_t i = 0; i < count; ++i) {
    const std::size_t shard = random.below(next.size());
    time += Duration(1 + static_cast<std::int64_t>(random.below(1'000'000)));
    Entry entry = make_entry(random, bytes_max, next[shard], time);
    entry.header.shard.shard = ShardNumber(static_cast<std::uint32_t>(shard));
    next[shard] = entry.header.base_offset + entry.header.record_count;
    entries.push_back(std::move(entry));
  }
  return entries;
}

std::vector<std::byte> write(const std::vector<Entry>& entries) {
  BundleWriter writer(kGroup);
  for (const Entry& entry : entries) EXPECT_TRUE(writer.add(entry));
  return *writer.finish();
}

TEST(Bundle, RoundTripsBatches) {
  // Some batches are larger than a chunk.
  const std::vector<Entry> entries = make_entries(12, 2 * kBundleChunkBytes);
  const auto read = read_bundle(kGroup, write(entries));
  ASSERT_TRUE(read) << read.error().message();
  EXPECT_TRUE(std::ranges::equal(*read, entries, [](const Entry& left, const Entry& right) {
    return left.header == right.header &&
           std::ranges::equal(left.payload.bytes(), right.payload.bytes());
  }));
}

TEST(Bundle, DetectsEveryChangedByte) {
  const std::vector<std::byte> sound = write(make_entries(5, 100));
  ASSERT_TRUE(read_bundle(kGroup, sound));
  EXPECT_FALSE(read_bundle(GroupId(4), sound));
  for (std::size_t at = 0; at < sound.size(); ++at) {
    for (const std::byte change : {std::byte{1}, std::byte{0x80}, std::byte{0xFF}}) {
      std::vector<std::byte> changed = sound;
      changed[at] ^= change;
      EXPECT_FALSE(read_bundle(kGroup, changed)) << "byte " << at;
    }
    EXPECT_FALSE(read_bundle(kGroup, Bytes(sound).first(at))) << "only " << at << " bytes";
  }
}

TEST(Bundle, ReportsShardRangeAfterGap) {
  BundleWriter writer(kGroup);
  Random random(2, "bundle");
  EXPECT_TRUE(writer.empty());
  // Records 10 to 19 were deleted between two requests, so the earlier ones no longer count.
  for (const std::uint64_t base : {0U, 20U}) {
    Entry entry =
        make_entry(random, 10, Offset(base), wall_time(static_cast<std::int64_t>(base) + 1));
    entry.header.record_count = 10;
    ASSERT_TRUE(writer.add(entry));
  }
  const schema::BundleShard& shard = writer.shards().begin()->second;
  EXPECT_EQ(shard.first(), 20U);
  EXPECT_EQ(shard.end(), 30U);
  EXPECT_EQ(shard.bytes(), writer.bytes());
}

}  // namespace
}  // namespace lignum::net::bundle_test
