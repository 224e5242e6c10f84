// Tests the search by time in the compacted range of a shard.

#include "server/group/data/read/compacted_log_reader.h"

#include <gtest/gtest.h>

#include <cstdint>
#include <expected>
#include <optional>
#include <utility>

#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "server/group/requests.h"
#include "server/state/shard/compaction_state.h"

namespace lignum::server::compacted_log_reader_test {
namespace {

// The shard had this many batches of one record each.
constexpr std::uint64_t kRecords = 8;

WallTime time_of(std::uint64_t offset) {
  return WallTime() + static_cast<std::int64_t>(offset + 1) * kSecond;
}

// Bit N of `kept` is set if compaction has kept the record at offset N.
std::uint64_t first_kept(unsigned kept, std::uint64_t offset) {
  while ((kept >> offset & 1U) == 0) ++offset;
  return offset;
}

TimePosition find(unsigned kept, const OffsetsRequest& request) {
  const auto read = [kept](const ReadRequest& wanted, Reply<ReadOutcome> reply) {
    const std::uint64_t offset = first_kept(kept, wanted.from.value());
    ReadOutcome outcome;
    EntryHeader& header = outcome.batches.emplace_back().header;
    header.base_offset = Offset(offset);
    header.record_count = 1;
    header.append_time = time_of(offset);
    reply(std::move(outcome));
  };
  const ShardBounds bounds{.next = Offset(kRecords),
                           .compacted = CompactedRange{.below = Offset(kRecords)}};
  TimePosition position;
  find_compacted(read, request, bounds, [&](const std::expected<TimePosition, Refusal>& found) {
    position = found.value();
  });
  return position;
}

// The last record of a compacted range always remains.
constexpr unsigned kOnlyLastKept = 1U << (kRecords - 1);
constexpr unsigned kAllKept = (1U << kRecords) - 1;

TEST(FindCompacted, TimeIsALowerBoundForReplicasThatStillHaveEveryRecord) {
  for (unsigned kept = kOnlyLastKept; kept <= kAllKept; ++kept) {
    for (std::uint64_t wanted = 0; wanted < kRecords; ++wanted) {
      SCOPED_TRACE(::testing::Message() << "kept " << kept << ", time of offset " << wanted);
      const TimePosition found = find(kept, {.at = time_of(wanted)});
      const std::uint64_t offset = found.offset.value();
      ASSERT_EQ(first_kept(kept, offset), first_kept(kept, wanted));
      ASSERT_LE(found.time.value_or(WallTime::max()), time_of(offset));
      if (first_kept(kept, offset) == offset) ASSERT_EQ(found.time, time_of(offset));
    }
  }
}

TEST(FindCompacted, TimeAtAnOffsetIsThatOfTheNextRecordThatRemains) {
  for (unsigned kept = kOnlyLastKept; kept <= kAllKept; ++kept) {
    for (std::uint64_t from = 0; from < kRecords; ++from) {
      ASSERT_EQ(find(kept, {.from = Offset(from)}).time, time_of(first_kept(kept, from)));
    }
  }
}

}  // namespace
}  // namespace lignum::server::compacted_log_reader_test
