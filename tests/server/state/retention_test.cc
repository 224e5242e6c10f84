// Tests the trim point for age-based and size-based retention.

#include "server/state/shard/retention.h"

#include <gtest/gtest.h>

#include <cstdint>
#include <limits>
#include <optional>
#include <utility>
#include <vector>

#include "raft/base/random.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/state/shard/shard_state.h"

namespace lignum::server::retention_test {
namespace {

constexpr WallTime at_ms(std::int64_t ms) { return WallTime(ms * kMillisecond); }

struct Batch {
  std::uint64_t base = 0;
  std::uint64_t records = 0;
  WallTime time{};
  std::uint64_t bytes = 0;
};

// The batches of one shard, as a log would report them.
class Batches {
 public:
  explicit Batches(std::vector<Batch> batches) : batches_(std::move(batches)) {
    shard.start = Offset(batches_.front().base);
    shard.next = Offset(batches_.back().base + batches_.back().records);
  }

  [[nodiscard]] std::optional<Offset> decide(WallTime now) const {
    RetentionView view;
    view.appended_before = [now](std::int64_t age_ms) {
      return age_ms <= to_millis(now) ? std::optional(now - age_ms * kMillisecond - Duration(1))
                                      : std::nullopt;
    };
    view.first_after = [this](WallTime time) {
      for (const Batch& batch : batches_) {
        if (batch.time > time) return Offset(batch.base);
      }
      return shard.next;
    };
    return retention_start(shard, age_limit_start(shard, view).value(), fitting);
  }

  Shard shard;
  // The first offset that fits into the size of the stream.
  Offset fitting;

 private:
  std::vector<Batch> batches_;
};

Batches three() {
  return Batches({{.base = 10, .records = 5, .time = at_ms(1'000), .bytes = 100},
                  {.base = 15, .records = 5, .time = at_ms(2'000), .bytes = 200},
                  {.base = 20, .records = 5, .time = at_ms(3'000), .bytes = 300}});
}

TEST(Retention, KeepsEverythingByDefault) {
  EXPECT_EQ(three().decide(at_ms(1'000'000'000)), std::nullopt);
}

TEST(Retention, DropsExpiredBatches) {
  Batches batches = three();
  batches.shard.retention_ms = 1'500;
  EXPECT_EQ(batches.decide(at_ms(2'500)), std::nullopt);
  EXPECT_EQ(batches.decide(at_ms(2'501)), Offset(15));
  EXPECT_EQ(batches.decide(at_ms(3'501)), Offset(20));
  EXPECT_EQ(batches.decide(at_ms(9'000)), Offset(25)) << "all of it";
}

TEST(Retention, AnAgeBeyondTheClockKeepsEverything) {
  Batches batches = three();
  batches.shard.retention_ms = std::numeric_limits<std::int64_t>::max();
  EXPECT_EQ(batches.decide(at_ms(4'000)), std::nullopt);
}

TEST(Retention, TheStricterOfBothWins) {
  Batches batches = three();
  batches.shard.retention_ms = 1'500;
  batches.fitting = Offset(20);
  EXPECT_EQ(batches.decide(at_ms(2'501)), Offset(20));
  batches.fitting = Offset(15);
  EXPECT_EQ(batches.decide(at_ms(3'600)), Offset(20));
}

TEST(Retention, EmptyShardIsNotTrimmed) {
  Batches batches = three();
  batches.shard.start = batches.shard.next;
  batches.shard.retention_ms = 0;
  EXPECT_EQ(batches.decide(at_ms(9'000)), std::nullopt);
}

TEST(Retention, NeverGoesBackwardsNorBeyondTheEnd) {
  Random random(1, "retention");
  for (int round = 0; round < 2000; ++round) {
    std::vector<Batch> all;
    std::uint64_t base = random.below(100);
    WallTime time = at_ms(1'000);
    const std::uint64_t count = 1 + random.below(12);
    for (std::uint64_t i = 0; i < count; ++i) {
      all.push_back({.base = base,
                     .records = 1 + random.below(9),
                     .time = time,
                     .bytes = 61 + random.below(500)});
      base += all.back().records;
      time += Duration(static_cast<std::int64_t>(1 + random.below(50'000)));
    }
    Batches batches(all);
    batches.shard.start = Offset(all.front().base + random.below(all.front().records));
    const bool by_age = random.chance(1, 2);
    batches.shard.retention_ms = by_age ? static_cast<std::int64_t>(random.below(400)) : -1;
    batches.fitting = Offset(random.below(base + 1));
    const WallTime now = time + Duration(static_cast<std::int64_t>(random.below(400'000)));
    const auto start = batches.decide(now);
    if (start) {
      EXPECT_GT(*start, batches.shard.start);
      EXPECT_LE(*start, batches.shard.next);
    }
    // No expired batch is retained.
    const Offset kept = start.value_or(batches.shard.start);
    for (const Batch& batch : all) {
      const bool stays = batch.base + batch.records > kept.value();
      const bool old = by_age && batch.time < now - batches.shard.retention_ms * kMillisecond;
      EXPECT_FALSE(stays && old);
    }
  }
}

}  // namespace
}  // namespace lignum::server::retention_test
