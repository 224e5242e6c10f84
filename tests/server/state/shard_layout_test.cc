// Tests where ShardLayout places an offset or an append time.

#include "server/state/shard/shard_layout.h"

#include <gtest/gtest.h>

#include <cstdint>
#include <string>

#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/state/shard/shard_state.h"
#include "server/state/shard/shard_state_codec.h"

namespace lignum::server::shard_layout_test {
namespace {

// Has the offsets below 6. The record at offset N was appended at the time N.
Shard shard_with(std::uint64_t start, std::uint64_t offloaded, std::uint64_t compacted) {
  const auto time_before = [](std::uint64_t end) {
    return wall_time(static_cast<std::int64_t>(end) - 1);
  };
  Shard shard;
  shard.start = Offset(start);
  shard.next = Offset(6);
  shard.local_start = Offset(offloaded);
  shard.last_offloaded = time_before(offloaded);
  if (compacted == 0) return shard;
  shard.compaction = {
      .current = {.below = Offset(compacted), .last_append = time_before(compacted)}};
  return shard;
}

// Returns a letter for the source of each offset up to the watermark.
std::string sources_of(const Shard& shard) {
  const ShardLayout layout = shard.layout();
  std::string letters;
  for (Offset offset; offset <= shard.next; offset = offset.next()) {
    const ShardSource source = layout.source_of(offset);
    EXPECT_EQ(layout.source_of(wall_time(static_cast<std::int64_t>(offset.value()))), source);
    letters += "LCT"[static_cast<int>(source)];
  }
  for (const ShardSource prefix : {ShardSource::kCompactedLog, ShardSource::kTier}) {
    const bool used = layout.source_of(shard.start) == prefix;
    EXPECT_EQ(layout.uses(prefix), used);
    EXPECT_EQ(layout.range_of(prefix).to, used ? layout.log_start() : shard.start);
  }
  return letters;
}

TEST(ShardLayout, DeletedOffsetsHaveTheSourceOfTheFirstRetainedRecord) {
  EXPECT_EQ(sources_of(shard_with(2, 0, 0)), "LLLLLLL");
  EXPECT_EQ(sources_of(shard_with(2, 4, 0)), "TTTTLLL");
  EXPECT_EQ(sources_of(shard_with(2, 0, 4)), "CCCCLLL");
  EXPECT_EQ(sources_of(shard_with(0, 6, 0)), "TTTTTTL");
}

TEST(ShardLayout, PrefixWithoutRetainedRecordsDoesNotCount) {
  EXPECT_EQ(sources_of(shard_with(4, 3, 0)), "LLLLLLL");
  EXPECT_EQ(sources_of(shard_with(2, 0, 2)), "LLLLLLL");
  EXPECT_EQ(sources_of(shard_with(2, 2, 4)), "CCCCLLL");
}

TEST(ShardLayout, StoredStateWithAnInvalidLayoutIsCorrupt) {
  for (const Shard& invalid : {shard_with(7, 0, 0), shard_with(0, 7, 0), shard_with(0, 0, 7),
                               shard_with(3, 0, 2), shard_with(0, 2, 4)}) {
    Shard shard;
    const auto decoded = decode_shard_record(encode_shard_record(invalid), shard);
    ASSERT_FALSE(decoded);
    EXPECT_EQ(decoded.error().code(), Errc::kCorrupt);
  }
}

}  // namespace
}  // namespace lignum::server::shard_layout_test
