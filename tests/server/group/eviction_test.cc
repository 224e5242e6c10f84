// Tests the disk limit on simulated nodes: what is evicted, and above all what is not.

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <variant>
#include <vector>

#include "net/peer/peer_message.h"
#include "net/peer/snapshot_messages.h"
#include "net/proto/client.pb.h"
#include "net/routing/stream_route.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/messages.h"
#include "server/base/env.h"
#include "server/base/stream_validation.h"
#include "server/group/data/retention/log_maintenance.h"
#include "server/group/data/retention/trimmer.h"
#include "server/group/disk_limit.h"
#include "server/group/host/group_files.h"
#include "server/group/node_resources.h"
#include "server/group/router.h"
#include "server/group/trim_cause.h"
#include "server/service/call.h"
#include "server/state/meta/stream_config.h"
#include "storage/columns/search/filter_keys.h"
#include "storage/io/file.h"
#include "tests/server/group/eviction_fixture.h"
#include "tests/server/move_fixture.h"
#include "tests/server/sim_cluster.h"
#include "tests/server/sim_node.h"

namespace lignum::server::testing::eviction_test {
namespace {

using ::testing::HasSubstr;

TEST_F(EvictionTest, NothingIsEvictedWithoutLimitOrBelowIt) {
  serve();
  create("app", 0);
  append("app", 500);
  advance(kRound);
  set_limit(2 * kLimit);
  advance(kRound);
  EXPECT_GT(used(), kLimit);
  EXPECT_EQ(start("app"), 0U);
}

TEST_F(EvictionTest, SegmentsForNewRecordsEvictNothing) {
  serve();
  create("app", 0);
  append("app", 100);
  limit().set({.limit = (usage().segments - 1) * kSegment, .capacity = 100 * kLimit});
  advance(kRound);
  EXPECT_EQ(start("app"), 0U);
  EXPECT_EQ(used(), limit().status().limit);
  append("app", 30);
  advance(kRound);
  EXPECT_GT(start("app"), 0U);
}

TEST_F(EvictionTest, OldestRecordsOfAllGroupsGoFirst) {
  serve(1, 2);
  create("app", 0, 2);
  ASSERT_NE(route("app").shards.at(0), route("app").shards.at(1));
  append("app", 100, 1);
  advance(kSecond);
  append("app", 220, 0);
  advance(kSecond);
  append("app", 150, 1);
  set_limit(kLimit);
  advance(kRound);
  expect_near_limit();
  // The segment in which the two parts of shard 1 meet is newer than all of shard 0.
  EXPECT_THAT(start("app", 1), ::testing::AllOf(::testing::Gt(75U), ::testing::Le(100U)));
  EXPECT_THAT(start("app", 0), ::testing::AllOf(::testing::Gt(0U), ::testing::Lt(220U)));
  EXPECT_EQ(trimmed(TrimCause::Kind::kDiskLimit), start("app", 0) + start("app", 1));
  EXPECT_GT(logged("exceeded limits.disk"), 0);
}

// Every segment stays 75% live, which the cleaner would not rewrite below the limit.
TEST_F(EvictionTest, ProtectedRecordsStayAndDoNotPinEvictedOnes) {
  serve();
  create("orders", kNever);
  create("app", 0);
  for (int i = 0; i < 100; ++i) {
    append("orders", 3);
    append("app", 1);
  }
  set_limit(kLimit);
  advance(kRound);
  expect_near_limit();
  EXPECT_EQ(start("orders"), 0U);
  EXPECT_GT(start("app"), 0U);
  EXPECT_LT(start("app"), 100U);
}

TEST_F(EvictionTest, WarnsWhileNothingIsEvictableAndKeepsAppending) {
  serve();
  create("orders", kNever);
  set_limit(kLimit);
  append("orders", 450);
  advance(kMinute);
  EXPECT_EQ(start("orders"), 0U);
  EXPECT_THAT(limit().status().warning, HasSubstr("nothing more can be evicted"));
  EXPECT_EQ(logged("nothing more can be evicted"), 1);

  ASSERT_TRUE(set_policy("orders", 0).response.has_change_stream());
  advance(kRound);
  expect_near_limit();
  EXPECT_EQ(logged("within limits.disk again"), 1);
}

// The horizon passes the records of `young`, so only the leader's check protects them.
TEST_F(EvictionTest, MinimumAgeCountsInConfirmedTime) {
  serve();
  create("young", 60'000);
  create("app", 0);
  append("young", 400);
  append("app", 100);
  set_limit(kLimit);
  advance(kRound);
  cluster->node(0).world.now.wall += 24 * kHour;
  advance(45 * kSecond);
  EXPECT_GT(start("app"), 0U);
  EXPECT_EQ(start("young"), 0U);
  EXPECT_THAT(limit().status().warning, HasSubstr("below their minimum age"));

  advance(10 * kSecond + kRound);
  EXPECT_GT(start("young"), 0U);
  expect_near_limit();
}

TEST_F(EvictionTest, HorizonDoesNotAdvanceWhileCleanerIsBehind) {
  serve();
  create("app", 0);
  append("app", 500);
  cluster->node(0).world.slow(Pool::kBackground, kHour);
  set_limit(kLimit);
  advance(kSecond);
  const std::uint64_t evicted = start("app");
  EXPECT_GT(evicted, 0U);
  advance(kMinute);
  EXPECT_GT(used(), kLimit);
  EXPECT_EQ(start("app"), evicted);

  // Nor after a restart, which forgets all but the trims.
  restart();
  set_limit(kLimit);
  advance(kRound);
  EXPECT_EQ(start("app"), evicted);
  EXPECT_EQ(route("app").evict_after_ms, 0);
  expect_near_limit();
}

TEST_F(EvictionTest, ForeignFileThatFillsDiskEvictsNothing) {
  serve();
  create("app", 0);
  append("app", 250);
  const auto& disk = cluster->cell(0).disk;
  const std::uint64_t capacity = 20 * kLimit;
  disk->set_capacity(capacity);
  limit().set({.limit = kLimit, .capacity = capacity});
  auto file = disk->root()->open("foreign", storage::OpenMode::kCreate);
  ASSERT_TRUE(file.value()->resize(disk->free_bytes() - kSegment));
  Errc refusal{};
  for (int i = 0; i < 60 && refusal == Errc{}; ++i) refusal = try_append("app");
  EXPECT_EQ(refusal, Errc::kNoSpace);
  advance(kMinute);
  EXPECT_EQ(start("app"), 0U);
}

// The trims that fit into the reserve of the active segment free less than a tenth of any segment.
// Every segment must be copied.
TEST_F(EvictionTest, FullDiskRecoversOnceRecordsAreOldEnough) {
  constexpr std::uint32_t kShards = 800;
  record_bytes = 1000;
  serve();
  create("orders", kNever);
  create("app", 30'000, kShards);
  set_limit(kLimit);
  cluster->cell(0).disk->set_capacity(64 * kSegment + 2 * kLimit);
  std::uint32_t appended = 0;
  while (try_append("app", appended * 497 % kShards) == Errc{}) {
    if (++appended % 3 == 0) try_append("orders");
  }
  ASSERT_GT(appended, kShards);
  advance(30 * kSecond + kRound);
  expect_near_limit();
  EXPECT_EQ(try_append("app"), Errc{});
  EXPECT_EQ(start("orders"), 0U);
}

TEST_F(EvictionTest, SlowCompressionPacesAppends) {
  enable_compression();
  for (const std::size_t distance : {0U, 1U}) {
    SCOPED_TRACE(distance == 0 ? "leader" : "follower");
    clients.reset();
    serve(3);
    create("app", 0);
    const std::size_t slow = (leader() + distance) % 3;
    const Term term = cluster->status_of(slow, kGroup).term;
    cluster->node(slow).world.slow(Pool::kIdle, 3 * kSecond);
    set_limit(kLimit / 2, slow);
    for (int i = 0; i < 450; ++i) {
      append("app", 1);
      advance(10 * kMillisecond);
      // A follower admits a message of 1 MiB at once, and prepares a segment for the next one.
      ASSERT_LE(used(slow), kLimit / 2 + (3 + 6 * distance) * kSegment);
    }
    advance(kMinute);
    EXPECT_EQ(logged("slowing appends", slow), 1);
    EXPECT_EQ(start("app"), 0U);
    EXPECT_EQ(cluster->status_of(slow, kGroup).term, term);
    EXPECT_EQ(cluster->status_of(slow, kGroup).applied,
              cluster->status_of(leader(), kGroup).applied);
  }
}

TEST_F(EvictionTest, SlowCompressionDoesNotFillADiskWithoutLimit) {
  enable_compression();
  store.segment_bytes_min = kSegment / 2;
  serve();
  create("app", kNever);
  cluster->node(0).world.slow(Pool::kIdle, kSecond);
  const auto& disk = cluster->cell(0).disk;
  disk->set_capacity(disk->used_bytes() + store.free_bytes_min + 12 * kSegment);
  for (int i = 0; i < 600 && !HasFailure(); ++i) {
    append("app", 1);
    advance(10 * kMillisecond);
  }
}

TEST_F(EvictionTest, SlowCompressionWarnsAndEvictsNothing) {
  enable_compression();
  serve();
  create("app", 0);
  cluster->node(0).world.slow(Pool::kIdle, kHour);
  append("app", 1000);
  set_limit(kLimit);
  advance(kRound);
  EXPECT_GT(used(), 2 * kLimit);
  EXPECT_EQ(limit().status().warning, "");
  advance(DiskLimit::kExcessDelay);
  EXPECT_THAT(limit().status().warning, HasSubstr("not compressed yet"));
  EXPECT_EQ(logged("not compressed yet"), 1);

  cluster->node(0).world.slow(Pool::kIdle, Duration::zero());
  advance(kRound);
  EXPECT_EQ(start("app"), 0U);
  EXPECT_EQ(limit().status().warning, "");
  EXPECT_EQ(logged("within limits.disk again"), 1);
}

TEST_F(EvictionTest, OnlyALongAndLastingBacklogIsAProblem) {
  const auto is_listed = [this] {
    wire::Request request;
    request.mutable_stat();
    const ServiceReply reply = ask_meta(request);
    EXPECT_TRUE(reply.response.has_stat());
    return std::ranges::any_of(reply.response.stat().problems(), [](const auto& problem) {
      return problem.code() == "compression_behind";
    });
  };
  const auto delay_jobs = [this](Duration time) { cluster->node(0).world.slow(Pool::kIdle, time); };
  constexpr Duration kAlmost = LogMaintenance::kBehindAfter - kMinute;
  enable_compression();
  serve();
  create("app", kNever);
  delay_jobs(kHour);
  append("app", 50);
  advance(kAlmost + 2 * kMinute);
  EXPECT_GT(usage().waiting_segments, 0U);
  EXPECT_FALSE(is_listed());

  append("app", 150);
  advance(kAlmost);
  EXPECT_FALSE(is_listed());
  advance(2 * kMinute);
  EXPECT_TRUE(is_listed());

  delay_jobs(Duration::zero());
  advance(kMinute);
  EXPECT_FALSE(is_listed());
  // The next burst gets the whole period again.
  delay_jobs(kHour);
  append("app", 150);
  advance(kMinute);
  EXPECT_FALSE(is_listed());
}

TEST_F(EvictionTest, RecordsThatDoNotFitOnceCompressedAreEvicted) {
  enable_compression();
  random_bytes = record_bytes / 2;
  serve();
  create("app", 0);
  set_limit(kLimit);
  append("app", 1000);
  advance(2 * kRound);
  EXPECT_THAT(start("app"), ::testing::AllOf(::testing::Gt(0U), ::testing::Lt(400U)));
  expect_near_limit();
}

TEST_F(EvictionTest, DiskThatIsFullOfPlainSegmentsIsCompressed) {
  enable_compression();
  serve();
  create("app", 0);
  cluster->node(0).world.slow(Pool::kIdle, kHour);
  cluster->cell(0).disk->set_capacity(64 * kSegment + 2 * kLimit);
  ASSERT_NO_FATAL_FAILURE(fill_disk("app"));
  set_limit(kLimit);
  cluster->node(0).world.slow(Pool::kIdle, Duration::zero());
  advance(kRound);
  EXPECT_EQ(try_append("app"), Errc{});
  EXPECT_EQ(start("app"), 0U);
}

// After a restart, the node does not know which segments are incompressible. There is no room for
// their search indexes, which must not keep it from finding out.
TEST_F(EvictionTest, DiskThatIsFullOfIncompressibleSegmentsRecoversAfterRestart) {
  enable_compression();
  store.search_keys = columns::key_extractor();
  random_bytes = record_bytes = 43'000;
  serve();
  create("app", 0);
  cluster->cell(0).disk->set_capacity(64 * kSegment + 2 * kLimit);
  ASSERT_NO_FATAL_FAILURE(fill_disk("app"));
  restart();
  set_limit(kLimit);
  advance(2 * kRound);
  expect_near_limit();
  EXPECT_EQ(try_append("app"), Errc{});
}

TEST_F(EvictionTest, PurgeOfErasedRecordsEvictsNothing) {
  enable_compression();
  serve();
  create("app", 0);
  append("app", 1000);
  advance(kRound);
  set_limit(kLimit);
  for (std::uint64_t offset = 0; offset < 1000; offset += 20) erase("app", offset);
  expect_cleaning_waits_for_compression();
  EXPECT_EQ(start("app"), 0U);
}

// Every start purges the deleted records, here from all segments.
TEST_F(EvictionTest, RestartEvictsNothingEvenIfCompressionWasTurnedOff) {
  for (const bool compress : {true, false}) {
    SCOPED_TRACE(compress);
    clients.reset();
    enable_compression();
    serve();
    create("app", 0);
    create("debug", kNever);
    interleave("app", 9, "debug", 1);
    trim("debug", 120);
    cluster->cell(0).purge_interval = 24 * kHour;
    store.compress = compress;
    restart();
    set_limit(kLimit);
    expect_cleaning_waits_for_compression();
    EXPECT_EQ(start("app"), 0U);
  }
}

TEST_F(EvictionTest, SnapshotNeedsOnlyTheCompressedSizeAndEvictsNothing) {
  enable_compression();
  serve(3);
  create("app", 0);
  const std::size_t away = (leader() + 1) % 3;
  cluster->kill(away);
  append("app", 1000);
  // The leader cannot replicate a rewritten entry, so it has to send a snapshot.
  erase("app", 0);
  advance(3 * kRound);
  restart(away);
  // The records take 40 segments without compression.
  const auto& disk = cluster->cell(away).disk;
  disk->set_capacity(disk->used_bytes() + 2 * store.free_bytes_min + 8 * kSegment);
  set_limit(kLimit, away);
  advance(kRound);
  ASSERT_EQ(logged("is installed", away), 1);
  EXPECT_LT(used(away), kLimit);
  EXPECT_EQ(start("app"), 0U);
}

TEST_F(EvictionTest, LogThatAwaitsASnapshotEvictsNothingFromOtherGroups) {
  serve(3, 2);
  create("orders", kNever);
  create("app", 0, 2);
  const GroupId behind = route("orders").shards.at(0);
  const std::uint32_t shard = route("app").shards.at(0) == behind ? 1 : 0;
  ASSERT_NE(route("app").shards.at(shard), behind);
  append("orders", 250);
  advance(kSecond);
  const std::size_t away = (leader(behind) + 1) % 3;
  cluster->kill(away);
  advance(kRound);
  trim("orders", 250);
  append("app", 200, shard);
  // The leader cannot replicate a rewritten entry, so it has to send a snapshot.
  append("orders", 2);
  erase("orders", 250);
  advance(3 * kRound);
  cluster->on_deliver([behind](const net::PeerMessage& message) {
    return message.group != behind || !std::holds_alternative<net::SnapshotLogChunk>(message.body);
  });
  restart(away);
  advance(4 * kSecond);
  set_limit(kLimit, away);
  advance(3 * kSecond);
  ASSERT_GT(used(away), kLimit);
  cluster->on_deliver(nullptr);
  advance(kRound);
  EXPECT_GT(logged("is installed", away), 0);
  EXPECT_EQ(start("app", shard), 0U);
}

TEST_F(EvictionTest, FullFollowerEvictsNothingBetweenTwoSnapshotAttempts) {
  serve(3, 2);
  create("orders", kNever);
  create("app", 0, 2);
  const GroupId behind = route("orders").shards.at(0);
  const std::uint32_t shard = route("app").shards.at(0) == behind ? 1 : 0;
  append("orders", 250);
  append("app", 200, shard);
  const std::size_t full = fill_follower(behind);
  // The first transfer times out, and no later offer arrives.
  bool begun = false;
  cluster->on_deliver([&begun](const net::PeerMessage& message) {
    const bool is_chunk = std::holds_alternative<net::SnapshotLogChunk>(message.body);
    begun = begun || is_chunk;
    return !is_chunk && (!begun || !std::holds_alternative<net::SnapshotOffer>(message.body));
  });
  append("orders", 100);
  trim("orders", 350);
  advance(kMinute);
  ASSERT_GT(logged("the next segment cannot be prepared", full), 0);
  ASSERT_GT(logged("timed out waiting for the next chunk", full), 0);
  set_limit(kLimit, full);
  advance(kRound);
  EXPECT_GT(used(full), kLimit);
  EXPECT_EQ(start("app", shard), 0U);
  cluster->on_deliver(nullptr);
}

// The leader still has every entry that the follower lacks, and the trim is the last of them.
TEST_F(EvictionTest, FullFollowerLearnsOfATrimThatItCannotStore) {
  store.free_bytes_min = kSegment;
  serve(3);
  create("app", 0);
  create("orders", kNever);
  append("app", 100);
  append("orders", 350);
  append("app", 30);
  const std::size_t full = fill_follower();
  append("app", 100);
  trim("orders", 350);
  set_limit(kLimit, full);
  advance(kSecond);
  ASSERT_GT(used(full), kLimit);
  ASSERT_FALSE(caught_up(full));
  advance(kMinute);
  EXPECT_TRUE(caught_up(full));
  EXPECT_EQ(start("app"), 0U);
}

TEST_F(EvictionTest, FullFollowerWithTooManyLiveRecordsEvictsAndCatchesUp) {
  store.free_bytes_min = kSegment;
  serve(3);
  create("app", 0);
  append("app", 600);
  const std::size_t full = fill_follower();
  append("app", 100);
  set_limit(kLimit, full);
  advance(kRound);
  ASSERT_FALSE(caught_up(full));
  EXPECT_EQ(start("app"), 0U);
  advance(5 * kMinute);
  EXPECT_TRUE(caught_up(full));
  expect_near_limit(full);
}

TEST_F(EvictionTest, LogThatAwaitsEntriesEvictsNothingFromOtherGroups) {
  serve(3, 2);
  create("orders", kNever);
  create("app", 0, 2);
  const GroupId behind = route("orders").shards.at(0);
  const std::uint32_t shard = route("app").shards.at(0) == behind ? 1 : 0;
  append("orders", 250);
  advance(kRound);
  const std::size_t slow = (leader(behind) + 1) % 3;
  bool hears_leader = true;
  cluster->on_deliver([&](const net::PeerMessage& message) {
    const auto* const sent = std::get_if<raft::Message>(&message.body);
    return message.group != behind || message.to().node.value() != slow + 1 ||
           (hears_leader && sent != nullptr &&
            !std::holds_alternative<raft::AppendEntries>(sent->body));
  });
  trim("orders", 250);
  append("app", 200, shard);
  set_limit(kLimit, slow);
  advance(kRound);
  ASSERT_GT(used(slow), kLimit);
  EXPECT_EQ(limit(slow).status().warning, "");
  advance(DiskLimit::kExcessDelay);
  EXPECT_THAT(limit(slow).status().warning, HasSubstr("lag behind their leaders"));
  EXPECT_EQ(start("app", shard), 0U);

  // The same holds if the node exceeds its limit again during an election.
  set_limit(2 * kLimit, slow);
  advance(2 * kRound);
  hears_leader = false;
  advance(4 * kSecond);
  set_limit(kLimit, slow);
  advance(4 * kSecond);
  EXPECT_EQ(start("app", shard), 0U);
  // The log of a group that stays without a leader does count.
  advance(2 * kRound);
  EXPECT_GT(start("app", shard), 0U);
}

TEST_F(EvictionTest, RestartedFollowerFindsOldTrimsWhileEntriesAreInFlight) {
  serve(3);
  create("app", kNever);
  append("app", 10);
  trim("app", 10);
  advance(kRound);
  const std::size_t busy = (leader() + 1) % 3;
  Index commit_max = cluster->status_of(busy, kGroup).log_last;
  cluster->on_deliver([&](net::PeerMessage& message) {
    auto* const sent = std::get_if<raft::Message>(&message.body);
    if (sent == nullptr || message.group != kGroup || sent->to.node.value() != busy + 1)
      return true;
    if (auto* const entries = std::get_if<raft::AppendEntries>(&sent->body))
      entries->commit = std::min(entries->commit, commit_max);
    if (auto* const heartbeat = std::get_if<raft::Heartbeat>(&sent->body))
      heartbeat->commit = std::min(heartbeat->commit, commit_max);
    return true;
  });
  append("app", 1);
  // The checkpoint of this stop includes the trim, which is therefore not replayed.
  ASSERT_TRUE(cluster->stop(busy));
  restart(busy);
  const Index at_startup = cluster->status_of(busy, kGroup).log_last;
  advance(kRound);
  create("new", kNever);
  append("new", 2);
  commit_max = at_startup;
  advance(kRound);
  // The follower has not opened the new shard yet, and must not take it for a dropped one.
  EXPECT_EQ(usage(busy).live_bytes / record_bytes, 3U);
}

TEST_F(EvictionTest, CopyOfACompactionEvictsNothing) {
  serve();
  create("app", 0);
  create("table", kNever);
  append("app", 130);
  append("table", 150);
  set_limit(kLimit);
  cluster->node(0).world.slow(Pool::kRead, 500 * kMillisecond);
  wire::Request request = change_request("table");
  for (const auto& [name, value] :
       {std::pair("cleanup.policy", "compact"), std::pair("max.compaction.lag.ms", "100")}) {
    wire::ConfigEntry& entry = *request.mutable_change_stream()->add_config();
    entry.set_name(name);
    entry.set_value(value);
  }
  ASSERT_TRUE(ask_meta(request).response.has_change_stream());
  std::uint64_t peak = 0;
  for (int i = 0; i < 200; ++i) {
    advance(100 * kMillisecond);
    if (usage().accounts.temporary > 0) peak = std::max(peak, used());
  }
  EXPECT_GT(peak, kLimit + kSegment);
  EXPECT_LE(used(), kLimit);
  EXPECT_EQ(start("app"), 0U);
}

TEST_F(EvictionTest, LargeActiveSegmentFromBeforeTheLimitEvictsNothing) {
  enable_compression();
  store.segment_bytes_max = 4 * DiskLimit::kSegmentBytesMin;
  serve();
  create("app", 0);
  append("app", 1000);
  advance(kRound);
  set_limit(3 * DiskLimit::kSegmentBytesMin);
  advance(kRound);
  ASSERT_GT(used(), 3 * DiskLimit::kSegmentBytesMin);
  EXPECT_EQ(start("app"), 0U);
}

TEST_F(EvictionTest, CleaningWithoutLimitDoesNotExpandTheLog) {
  enable_compression();
  serve();
  create("app", kNever);
  create("debug", kNever);
  interleave("app", 1, "debug", 2);
  cluster->node(0).world.slow(Pool::kIdle, kHour);
  trim("debug", 800);
  expect_cleaning_waits_for_compression();
}

TEST_F(EvictionTest, EvictionDoesNotExpandTheLog) {
  enable_compression();
  serve();
  create("orders", kNever);
  create("app", 0);
  for (int i = 0; i < 150; ++i) {
    append("orders", 1);
    append("app", 2);
  }
  set_limit(kLimit);
  advance(kRound);
  const std::uint64_t compressed = used();
  ASSERT_LT(compressed, kLimit / 2);
  cluster->node(0).world.slow(Pool::kIdle, kHour);
  set_limit(1);
  advance(kRound);
  EXPECT_GT(start("app"), 250U);
  EXPECT_LT(used(), compressed + kSegment);

  cluster->node(0).world.slow(Pool::kIdle, Duration::zero());
  advance(kMinute);
  EXPECT_LE(used(), compressed);
  EXPECT_EQ(cluster->status_of(0, kGroup).usage.wasteful_segments, 0U);
}

TEST_F(EvictionTest, FollowerAboveItsLimitDecidesForIdleGroup) {
  serve(3);
  create("app", 0);
  append("app", 500);
  const std::size_t follower = (leader() + 1) % 3;
  // Its first snapshot file comes after the entries that the leader writes for its own.
  cluster->node(follower).world.slow(Pool::kBackground, 10 * kSecond);
  set_limit(kLimit, follower);
  advance(kMinute);
  expect_near_limit(follower);
  EXPECT_EQ(trimmed(TrimCause::Kind::kDiskLimit), start("app"));
  const std::string node = std::to_string(cluster->cell(follower).self.node.value());
  EXPECT_EQ(logged("node " + node + " exceeded limits.disk", leader()), 1);
}

TEST_F(EvictionTest, LeaderWithStaleMetadataEvictsNothing) {
  serve(3);
  create("app", 0);
  append("app", 500);
  const std::size_t stale = leader();
  const NodeId id = cluster->cell(stale).self.node;
  cluster->on_deliver([id](const net::PeerMessage& message) {
    return message.group != kMetaGroup || (message.to().node != id && message.from().node != id);
  });
  advance(5 * kSecond);
  ASSERT_TRUE(set_policy("app", kNever).response.has_change_stream());
  ASSERT_EQ(leader(), stale);
  ASSERT_EQ(cluster->node(stale).host().router().table()->find("app")->evict_after_ms, 0);
  set_limit(kLimit, stale);
  advance(kRound);
  ASSERT_TRUE(limit(stale).horizon(kGroup));
  cluster->on_deliver(nullptr);
  advance(kRound);
  EXPECT_EQ(start("app"), 0U);
}

TEST_F(EvictionTest, LeaderWithStaleMetadataDoesNotApplyOldRetention) {
  serve(3);
  create("app", kNever);
  set_retention("app", 15 * kSecond);
  advance(2 * kSecond);
  append("app", 5);
  const std::size_t stale = leader();
  const NodeId id = cluster->cell(stale).self.node;
  cluster->on_deliver([id](const net::PeerMessage& message) {
    return message.group != kMetaGroup || (message.to().node != id && message.from().node != id);
  });
  advance(5 * kSecond);
  set_retention("app", kMinute);
  advance(2 * kRound);
  ASSERT_EQ(leader(), stale);
  cluster->on_deliver(nullptr);
  advance(kRound);
  EXPECT_EQ(start("app"), 0U);
  advance(kMinute);
  EXPECT_EQ(start("app"), 5U);
}

TEST_F(EvictionTest, RetentionWaitsForAFooterAndThenObeysTheCurrentSetting) {
  serve();
  create("app", kNever);
  set_retention("app", kMinute);
  advance(3 * kSecond);
  // The first segment is sealed with records of both ages.
  append("app", 5);
  advance(50 * kSecond);
  append("app", 30);
  cluster->node(0).world.hold_reads(true);
  advance(20 * kSecond);
  EXPECT_EQ(start("app"), 0U);
  set_retention("app", kHour);
  cluster->node(0).world.hold_reads(false);
  advance(kRound);
  EXPECT_EQ(start("app"), 0U);
  set_retention("app", kMinute);
  advance(kRound);
  EXPECT_EQ(start("app"), 5U);
}

TEST_F(EvictionTest, EachCauseIsReportedAtOnceAndThenHourly) {
  serve();
  const auto audited = std::make_shared<std::vector<std::string>>();
  cluster->node(0).host().resources().audit = [audited](const AutomaticDeletion& deletion) {
    audited->push_back(deletion.action + " " + deletion.name);
  };
  create("brief", kNever);
  set_retention("brief", 2 * kSecond);
  for (int i = 0; i < 3; ++i) {
    append("brief", 1);
    advance(kRound);
  }
  EXPECT_EQ(trimmed(TrimCause::Kind::kAge), 3U);
  EXPECT_EQ(logged("retention time exceeded"), 1);
  create("app", 0);
  append("app", 500);
  set_limit(kLimit);
  advance(kRound);
  EXPECT_EQ(logged("exceeded limits.disk"), 1);
  EXPECT_THAT(*audited, ::testing::ElementsAre("evict records app/0"));
  cluster->node(0).world.advance(Trimmer::kReportInterval);
  EXPECT_EQ(logged("deleted 2 records of brief/0 (offsets 1 to 2): retention time exceeded"), 1);
}

TEST_F(EvictionTest, TrimsCountOnlyOnceTheyAreAppliedAndOverlapsCountOnce) {
  serve(3);
  create("app", kNever);
  append("app", 10);
  const auto propose = [this](std::size_t node, std::uint64_t before) {
    const wire::Request request = trim_request(route("app").id.value(), 0, before);
    static_cast<void>(cluster->node(node).send(request));
  };
  const std::size_t deposed = leader();
  for (const std::uint64_t before : {3U, 5U, 4U}) propose(deposed, before);
  advance(kSecond);
  EXPECT_EQ(trimmed(TrimCause::Kind::kRequest), 5U);
  cluster->cut_off(deposed);
  propose(deposed, 9);
  advance(kRound);
  cluster->heal();
  advance(kRound);
  EXPECT_EQ(trimmed(TrimCause::Kind::kRequest), 5U);
}

// A follower with old metadata takes "kept" for protected, and so asks for all of the newer "app".
class StaleHorizonTest : public EvictionTest {
 protected:
  void serve_streams(std::optional<std::int64_t> policy_of_kept = kNever) {
    serve(3);
    create("app", 0);
    if (policy_of_kept) create("kept", *policy_of_kept);
    follower = (leader() + 1) % 3;
  }
  void freeze_metadata(std::size_t node) {
    const NodeId id = cluster->cell(node).self.node;
    cluster->on_deliver([id](const net::PeerMessage& message) {
      return message.group != kMetaGroup || (message.to().node != id && message.from().node != id);
    });
    advance(5 * kSecond);
  }
  void loosen() {
    freeze_metadata(follower);
    ASSERT_TRUE(set_policy("kept", 0).response.has_change_stream());
  }
  void restart_others() {
    advance(kRound);
    for (const std::size_t node : {(follower + 1) % 3, (follower + 2) % 3}) {
      cluster->stop(node);
      restart(node);
    }
    advance(40 * kSecond);
    ASSERT_NE(leader(), follower);
  }
  void exceed_limit() {
    append("kept", 500);
    append("app", 100);
    set_limit(kLimit, follower);
    advance(kRound);
  }
  void expect_spared_until_follower_is_current() {
    EXPECT_EQ(start("kept"), 0U);
    cluster->on_deliver(nullptr);
    advance(2 * kRound);
    expect_near_limit(follower);
  }

  std::size_t follower = 0;
};

TEST_F(StaleHorizonTest, SparesOnlyTheLoosenedStream) {
  serve_streams();
  loosen();
  exceed_limit();
  EXPECT_GT(start("app"), 0U);
  expect_spared_until_follower_is_current();
}

TEST_F(StaleHorizonTest, SparesItAfterMoreChangesThanTheLeaderRemembers) {
  serve_streams();
  loosen();
  for (int i = 0; i < 1100; ++i) create("new-" + std::to_string(i), 0);
  exceed_limit();
  expect_spared_until_follower_is_current();
}

TEST_F(StaleHorizonTest, SparesItAfterTheLeaderHasRestarted) {
  serve_streams();
  loosen();
  restart_others();
  exceed_limit();
  expect_spared_until_follower_is_current();
}

TEST_F(StaleHorizonTest, SparesItIfTheLeaderHasMissedTheStricterPolicy) {
  serve_streams(0);
  freeze_metadata(leader());
  ASSERT_TRUE(set_policy("kept", kNever).response.has_change_stream());
  advance(kSecond);
  const auto stricter = cluster->node(follower).host().router().table();
  ASSERT_TRUE(set_policy("kept", 0).response.has_change_stream());
  advance(kSecond);
  cluster->on_deliver([epoch = stricter->epoch()](net::PeerMessage& message) {
    if (auto* request = std::get_if<net::EvictionRequest>(&message.body)) request->epoch = epoch;
    return true;
  });
  advance(kRound);
  exceed_limit();
  expect_spared_until_follower_is_current();
}

TEST_F(StaleHorizonTest, SparesAStreamThatWasCreatedSince) {
  serve_streams(std::nullopt);
  freeze_metadata(follower);
  create("kept", 0);
  exceed_limit();
  EXPECT_GT(start("app"), 0U);
  expect_spared_until_follower_is_current();
}

TEST_F(StaleHorizonTest, FullFollowerUpdatesItsMetadataAndIsServed) {
  store.free_bytes_min = kSegment;
  serve_streams();
  append("kept", 500);
  follower = fill_follower();
  append("app", 100);
  ASSERT_TRUE(set_policy("kept", 0).response.has_change_stream());
  restart_others();
  ASSERT_FALSE(caught_up(follower));
  set_limit(kLimit, follower);
  advance(5 * kMinute);
  EXPECT_GT(start("kept"), 0U);
  EXPECT_TRUE(caught_up(follower));
}

TEST_F(StaleHorizonTest, RequestWithoutAnEpochIsServed) {
  serve_streams(0);
  cluster->on_deliver([](net::PeerMessage& message) {
    if (auto* request = std::get_if<net::EvictionRequest>(&message.body)) request->epoch = Epoch();
    return true;
  });
  exceed_limit();
  advance(kRound);
  expect_near_limit(follower);
}

TEST_F(EvictionTest, RequestOfNonMemberIsIgnored) {
  serve(3);
  create("app", 0);
  append("app", 500);
  cluster->on_deliver([](net::PeerMessage& message) {
    auto* const request = std::get_if<net::EvictionRequest>(&message.body);
    if (request != nullptr) request->from.incarnation = NodeIncarnation(1);
    return true;
  });
  set_limit(kLimit, (leader() + 1) % 3);
  advance(kRound);
  EXPECT_EQ(start("app"), 0U);
}

// The old section is too small to fill a segment, so its own group never gets a horizon.
TEST_F(EvictionTest, MovedShardLosesItsOlderSectionFirst) {
  serve(3, 2);
  create("app", 0);
  append("app", 3);
  const GroupId to(route("app").shards.at(0) == kGroup ? 2 : 1);
  ASSERT_FALSE(ask_meta(move_request("app", 0, to)).response.has_failure());
  advance(kRound);
  ASSERT_EQ(route("app").shards.at(0), to);
  append("app", 500);
  set_limit(kLimit);
  advance(2 * kRound);
  EXPECT_GT(start("app"), 3U);
  EXPECT_EQ(trimmed(TrimCause::Kind::kDiskLimit), start("app"));
  expect_near_limit();
}

TEST_F(EvictionTest, OnlyNewStreamsOfLogInputsGetDefaultPolicy) {
  serve(3);
  const auto create_for_logs = [this](const std::string& name) {
    wire::Request request = create_request(name);
    request.mutable_create_stream()->set_for_logs(true);
    EXPECT_TRUE(ask_meta(request).response.has_create_stream());
    return route(name).evict_after_ms;
  };
  EXPECT_EQ(create_for_logs("app"), 3'600'000);
  EXPECT_EQ(create_for_logs("unused"), kNever);
}

TEST(EvictionPolicy, CompactedAndInternalStreamsAreNeverEvictable) {
  const net::ConfigChanges compact = {{std::string(kCleanupPolicy), "compact"}};
  const net::StreamRoute app{.name = "app", .evict_after_ms = 5};
  EXPECT_EQ(update_stream(app, {.retention_ms = 1}).value().evict_after_ms, 5);
  EXPECT_EQ(update_stream(app, {.config = compact}).value().evict_after_ms, kNever);
  EXPECT_FALSE(update_stream(app, {.config = compact, .evict_after_ms = 0}));
  EXPECT_FALSE(update_stream(app, {.evict_after_ms = -2}));
  for (const std::string_view name : {kConsumersStream, kAlertsStream, kAuditStream}) {
    EXPECT_FALSE(update_stream({.name = std::string(name)}, {.evict_after_ms = 0})) << name;
  }
}

}  // namespace
}  // namespace lignum::server::testing::eviction_test
