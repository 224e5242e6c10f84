// Tests the search for the last records of a merged order, on logs that consist only of timestamps.
// The search must be exact, and need few requests and short scans, however old the last record is.

#include "net/client/tail/tail_merge.h"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <utility>
#include <vector>

#include <gtest/gtest.h>

#include "raft/base/function.h"
#include "raft/base/random.h"
#include "raft/base/time.h"
#include "raft/base/types.h"

namespace lignum::net::tail_last_test {
namespace {

constexpr WallTime kNow{1'000'000 * kHour};

// The append times of each shard's records, indexed by offset.
using Logs = std::vector<std::vector<WallTime>>;
using Passes = CopyableFunction<bool(std::size_t shard, std::uint64_t offset)>;

bool everything(std::size_t /*shard*/, std::uint64_t /*offset*/) { return true; }

struct Found {
  std::vector<Offset> starts;
  std::uint64_t questions = 0;
  std::uint64_t scanned = 0;
};

std::vector<TailBounds> bounds(const Logs& logs, WallTime at) {
  std::vector<TailBounds> all;
  for (const std::vector<WallTime>& log : logs) {
    const auto first = std::ranges::lower_bound(log, at) - log.begin();
    all.push_back({.start = Offset(0),
                   .watermark = Offset(log.size()),
                   .at = Offset(static_cast<std::uint64_t>(first)),
                   .closed = kNow});
    if (!log.empty()) all.back().last_append = log.back();
  }
  return all;
}

struct Place {
  WallTime time;
  std::size_t shard;
  std::uint64_t offset;
  auto operator<=>(const Place&) const = default;
};

std::vector<Place> merged(const Logs& logs,
                          const CopyableFunction<std::uint64_t(std::size_t)>& from) {
  std::vector<Place> places;
  for (std::size_t shard = 0; shard < logs.size(); ++shard) {
    for (std::uint64_t offset = from(shard); offset < logs[shard].size(); ++offset) {
      places.push_back({.time = logs[shard][offset], .shard = shard, .offset = offset});
    }
  }
  std::ranges::sort(places);
  return places;
}

Found search(const Logs& logs, std::uint64_t count, const Passes& passes = everything) {
  LastRecordsSearch last(count, bounds(logs, WallTime()), kNow);
  Found found;
  while (true) {
    ++found.questions;
    if (found.questions > 1000) {
      ADD_FAILURE() << "the search does not terminate";
      return found;
    }
    if (last.on_window(bounds(logs, last.window_start())) ==
        LastRecordsSearch::Verdict::kRequestAgain) {
      continue;
    }
    for (const Place& place :
         merged(logs, [&](std::size_t shard) { return last.scan_start(shard).value(); })) {
      ++found.scanned;
      if (passes(place.shard, place.offset)) {
        last.on_record(place.shard, Offset(place.offset), WallTime());
      }
    }
    if (auto starts = last.on_scanned()) {
      found.starts = std::move(*starts);
      return found;
    }
  }
}

std::vector<Offset> by_looking_at_all(const Logs& logs, std::uint64_t count, const Passes& passes) {
  std::vector<Place> places = merged(logs, [](std::size_t) { return std::uint64_t{0}; });
  std::erase_if(places, [&](const Place& place) { return !passes(place.shard, place.offset); });
  const std::size_t kept = std::min<std::size_t>(count, places.size());
  std::vector<Offset> starts;
  for (const std::vector<WallTime>& log : logs) {
    starts.emplace_back(log.size());
  }
  for (std::size_t i = places.size() - kept; i < places.size(); ++i) {
    starts[places[i].shard] = std::min(starts[places[i].shard], Offset(places[i].offset));
  }
  return starts;
}

// Returns 10,000 records that span ten seconds and end `age` ago.
std::vector<WallTime> filled(Duration age) {
  std::vector<WallTime> log;
  for (int i = 0; i < 10'000; ++i) {
    log.push_back(kNow - age - 10 * kSecond + i * kMillisecond);
  }
  return log;
}

TEST(LastRecordsSearch, IdleStreamIsNotScannedInFull) {
  for (const Duration age : {Duration::zero(), kSecond, 40 * kSecond, kHour, 1000 * kHour}) {
    SCOPED_TRACE(to_micros(age));
    const Logs logs = {filled(age), {}, filled(age + kSecond)};
    for (const std::uint64_t count : {1U, 10U, 1000U}) {
      const Found found = search(logs, count);
      EXPECT_EQ(found.starts, by_looking_at_all(logs, count, everything));
      EXPECT_LE(found.questions, 10U);
      // At most four times the count plus a margin, or the records of one millisecond.
      EXPECT_LE(found.scanned, 4 * count + 200U);
    }
  }
}

TEST(LastRecordsSearch, SelectiveFilterSizesWindowByItsMatches) {
  const Logs logs = {filled(kHour), filled(kHour)};
  const Passes one_of_twenty = [](std::size_t, std::uint64_t offset) { return offset % 20 == 0; };
  const Found found = search(logs, 10, one_of_twenty);
  EXPECT_EQ(found.starts, by_looking_at_all(logs, 10, one_of_twenty));
  // The ten matches are among the last 200 records.
  EXPECT_LE(found.scanned, 3 * 200U);
  EXPECT_GE(found.scanned, 190U);
}

TEST(LastRecordsSearch, ScansEverythingAndEndsIfNothingMatches) {
  const Logs logs = {{kNow - kHour, kNow - Duration(10)}, {kNow - 2 * kHour}};
  const Found found = search(logs, 3, [](std::size_t, std::uint64_t) { return false; });
  EXPECT_EQ(found.starts, (std::vector{Offset(2), Offset(1)}));
  EXPECT_EQ(search({{}, {}}, 3).starts, (std::vector{Offset(0), Offset(0)}));
}

TEST(LastRecordsSearch, ManyShardsWithoutAMatchNeedFewRounds) {
  Logs logs;
  for (int shard = 0; shard < 1000; ++shard) logs.emplace_back(5, kNow - shard * kMinute);
  EXPECT_EQ(search(logs, 1, [](std::size_t, std::uint64_t) { return false; }).questions, 2U);
}

TEST(LastRecordsSearch, AgreesWithFullScan) {
  for (std::uint64_t seed = 1; seed <= 2000; ++seed) {
    SCOPED_TRACE(seed);
    Random random(seed);
    Logs logs(1 + random.below(4));
    for (std::vector<WallTime>& log : logs) {
      // Bursts separated by pauses of widely varying length. The records of a burst share a
      // timestamp.
      WallTime time =
          kNow -
          Duration(static_cast<std::int64_t>(random.below(std::uint64_t{1} << random.below(50))));
      for (std::uint64_t bursts = random.below(6); bursts > 0 && time <= kNow; --bursts) {
        log.insert(log.end(), 1 + random.below(40), time);
        time +=
            Duration(static_cast<std::int64_t>(random.below(std::uint64_t{1} << random.below(40))));
      }
    }
    const std::uint64_t one_of = 1 + random.below(8);
    const Passes passes = [&](std::size_t shard, std::uint64_t offset) {
      return (offset + shard) % one_of == 0;
    };
    const std::uint64_t count = 1 + random.below(30);
    EXPECT_EQ(search(logs, count, passes).starts, by_looking_at_all(logs, count, passes));
    ASSERT_FALSE(HasFailure());
  }
}

}  // namespace
}  // namespace lignum::net::tail_last_test
