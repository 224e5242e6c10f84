// Tests on simulated nodes when records are offloaded. The published objects do not exist, so no
// download succeeds, but the store grants leases unless a test says otherwise.

#include <gtest/gtest.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <utility>

#include "net/proto/backup.pb.h"
#include "net/proto/client.pb.h"
#include "net/proto/commands.pb.h"
#include "net/routing/stream_route.h"
#include "net/wire/resource_budget.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "server/base/tier_store.h"
#include "server/group/data/data_group.h"
#include "server/group/data/retention/evictor.h"
#include "server/group/data/retention/offload_lease.h"
#include "server/group/disk_limit.h"
#include "server/group/host/group_files.h"
#include "server/group/tier_cache.h"
#include "server/group/trim_cause.h"
#include "server/replica/housekeeper.h"
#include "server/state/shard/shard_layout.h"
#include "server/state/shard/shard_state.h"
#include "storage/format/checksums.h"
#include "storage/format/feature_level.h"
#include "storage/log/log_space.h"
#include "tests/server/batches.h"
#include "tests/server/move_fixture.h"
#include "tests/server/sim_cluster.h"
#include "tests/server/sim_node.h"

namespace lignum::server::testing::offload_test {
namespace {

struct StoreHealth {
  bool is_safe = true;
  // Nodes whose checks fail although the store is safe.
  std::set<std::size_t> cut_off;
  int checks = 0;
};

class CheckedStore final : public TierStore {
 public:
  CheckedStore(StoreHealth& health, std::size_t node) : health_(health), node_(node) {}
  Result<TierObject> load(GroupId /*group*/, const TierObjectRef& /*object*/) override {
    return fail(Errc::kUnavailable, "down");
  }
  Result<void> check(GroupId /*group*/, const schema::BundleRecord& /*sublist*/) override {
    ++health_.checks;
    if (!health_.is_safe) return fail(Errc::kNotFound, "the sublist is missing");
    if (health_.cut_off.contains(node_)) return fail(Errc::kUnavailable, "no route");
    return {};
  }

 private:
  StoreHealth& health_;
  const std::size_t node_;
};

class OffloadTest : public ::testing::Test {
 protected:
  static constexpr std::size_t kSegmentSize = std::size_t{256} << 10;
  static constexpr std::size_t kRecordSize = 10'000;
  static constexpr Duration kSettle = 8 * kSecond;

  void serve(std::size_t nodes = 1) {
    clients.reset();
    cluster = std::make_unique<SimCluster>(nodes, store);
    for (std::size_t i = 0; i < nodes; ++i) {
      cluster->cell(i).groups = 1;
      cluster->cell(i).feature_level = level;
      cluster->cell(i).has_backup_url = has_backup_url;
    }
    ASSERT_TRUE(cluster->start_all());
    for (std::size_t i = 0; i < nodes; ++i) {
      cluster->node(i).host().resources().tier_cache =
          std::make_shared<TierCache>(std::make_unique<CheckedStore>(health, i),
                                      net::Budget({.name = "memory", .units = 1 << 20}), 1 << 20);
    }
    key.stream = StreamId(cluster->make_stream(create_request("app"), GroupId(1)).value_or(0));
    greet(*cluster);
    cluster->advance(nodes == 1 ? kSecond : 40 * kSecond);
    clients = std::make_unique<InternalClients>(*cluster);
  }
  std::size_t leader(GroupId group = GroupId(1)) { return cluster->leader(group).value_or(0); }
  Errc set(const net::StreamSettings& settings) {
    wire::Request request = change_request("app");
    request.mutable_change_stream()->set_now(true);
    net::encode_settings(settings, *request.mutable_change_stream());
    const Errc code = code_of(clients->call(leader(kMetaGroup), request));
    clients->advance(kSettle);
    return code;
  }
  Errc try_append() {
    return code_of(clients->call(leader(), append_request(key.stream.value(), 0),
                                 make_batch(1, std::nullopt, std::string(kRecordSize, 'x'))));
  }
  void append(int records) {
    for (int i = 0; i < records; ++i) ASSERT_EQ(try_append(), Errc{});
    clients->advance(kSettle);
  }
  void on_leader(const CopyableFunction<void(DataGroup&)>& visit) {
    ASSERT_TRUE(cluster->node(leader()).host().router().on_group(GroupId(1), visit));
    cluster->run();
  }
  Shard shard() {
    Shard found;
    on_leader([&](DataGroup& group) { found = *group.state().find(key); });
    return found;
  }
  // Adds a sublist with the new records. Returns false if the log has no space for it.
  bool try_publish(std::size_t padding = 0) {
    bool proposed = false;
    on_leader([&](DataGroup& group) {
      const auto& tier = group.state().tier();
      const Shard& current = *group.state().find(key);
      schema::PublishBundles command;
      command.set_version_us(to_micros(tier.version()));
      command.set_first(static_cast<std::uint32_t>(tier.sublists().size()));
      schema::BundleRecord& sublist = *command.add_sublists();
      sublist.mutable_object()->set_key_id(std::string(padding, 'k'));
      if (!tier.sublists().empty()) sublist.set_after_us(tier.sublists().back()->until_us());
      sublist.set_until_us(to_micros(current.last_append));
      schema::BundleShard& part = *sublist.add_shards();
      part.set_stream(key.stream.value());
      part.set_first(tier.covered_until(key, Offset()).value());
      part.set_end(current.next.value());
      part.set_last_append_us(to_micros(current.last_append));
      part.set_bytes((part.end() - part.first()) * kRecordSize);
      Entry entry;
      entry.payload = encode_publish_bundles(command);
      entry.header.kind = EntryKind::kCommand;
      entry.header.payload_bytes = static_cast<std::uint32_t>(entry.payload.size());
      entry.header.payload_crc = crc32c(entry.payload.bytes());
      const auto space = group.replica().space(entry.payload.size(), EntryUse::kFreesSpace);
      proposed = space == storage::SpaceStatus::kReady && group.replica().propose(std::move(entry));
    });
    return proposed;
  }
  void append_and_publish(int records) {
    append(records);
    ASSERT_TRUE(try_publish());
    clients->advance(kSettle);
  }
  void exceed_limit(std::size_t segments = 2, std::size_t node = 0) {
    cluster->node(node).host().disk_limit().set({.limit = segments * kSegmentSize});
    clients->advance(kSettle);
  }
  // Fills a second stream, whose shard is returned. `key` stays as it is.
  ShardKey append_evictable(int records, Duration minimum_age) {
    wire::Request request = create_request("evictable");
    request.mutable_create_stream()->set_evict_after_ms(to_millis(minimum_age));
    const auto created = clients->call(leader(kMetaGroup), request);
    const StreamId id(created.response.create_stream().stream().id());
    clients->advance(kSecond);
    const ShardKey tiered = std::exchange(key, {.stream = id, .shard = ShardNumber(0)});
    append(records);
    return std::exchange(key, tiered);
  }
  Offset start_of(ShardKey other) {
    Offset start;
    on_leader([&](DataGroup& group) { start = group.state().find(other)->start; });
    return start;
  }
  bool lists_paused_offloading() {
    wire::Request request;
    request.mutable_stat();
    return std::ranges::any_of(clients->call(0, request).response.stat().problems(),
                               [](const auto& each) { return each.code() == "offloading_paused"; });
  }

  SegmentStoreOptions store{.segment_bytes_min = kSegmentSize, .segment_bytes_max = kSegmentSize};
  FeatureLevel level = kTieringLevel;
  bool has_backup_url = true;
  StoreHealth health;
  ShardKey key;
  std::unique_ptr<SimCluster> cluster;
  std::unique_ptr<InternalClients> clients;
};

TEST_F(OffloadTest, NeedsBackupLocationAndFeatureLevel) {
  const auto expect = [this](Errc code) {
    serve();
    EXPECT_EQ(set({.config = {{"remote.storage.enable", "true"}}}), code);
    EXPECT_EQ(set({.local_retention_ms = 1}), code);
    wire::Request request = create_request("new");
    net::encode_settings({.config = {{"remote.storage.enable", "true"}}},
                         *request.mutable_create_stream());
    EXPECT_EQ(code_of(clients->call(0, request)), code);
  };
  expect(Errc{});
  has_backup_url = false;
  expect(Errc::kInvalidArgument);
  level = kFirstFeatureLevel;
  expect(Errc::kUnsupported);
}

TEST_F(OffloadTest, RecordsLeaveOnlyIfTheyWereOldAtAPublication) {
  serve();
  set({.local_retention_ms = 30'000});
  append_and_publish(100);
  clients->advance(kMinute);
  EXPECT_FALSE(shard().layout().uses(ShardSource::kTier));
  EXPECT_EQ(health.checks, 0);
  append_and_publish(5);
  append(2);
  EXPECT_EQ(shard().local_start, Offset(100));
  EXPECT_LE(cluster->status_of(0, GroupId(1)).usage.disk_bytes, 2 * kSegmentSize);

  const auto tier =
      clients->call(0, describe_request("app")).response.describe_stream().shards(0).tier();
  EXPECT_EQ(tier.offloaded_records(), 100U);
  EXPECT_EQ(tier.offloaded_bytes(), 100 * kRecordSize);
  EXPECT_EQ(tier.unpublished_bytes() / kRecordSize, 2U);
}

TEST_F(OffloadTest, NothingLeavesWhileTheStoreFailsItsCheck) {
  serve();
  set({.local_retention_ms = 0});
  append_and_publish(1);
  ASSERT_EQ(shard().local_start, Offset(1));
  health.is_safe = false;
  clients->advance(OffloadLease::kTerm);
  append_and_publish(100);
  EXPECT_FALSE(lists_paused_offloading());
  // Not even the disk limit, with a policy that would allow the deletion of these records.
  set({.evict_after_ms = 0});
  exceed_limit();
  clients->advance(kMinute);
  EXPECT_EQ(shard().local_start, Offset(1));
  EXPECT_EQ(shard().start, Offset(0));
  EXPECT_TRUE(lists_paused_offloading());

  health.is_safe = true;
  clients->advance(2 * kSettle);
  EXPECT_EQ(shard().local_start, Offset(101));
  EXPECT_FALSE(lists_paused_offloading());
}

TEST_F(OffloadTest, RecordsAgeAfterAClockWasAhead) {
  serve();
  set({.local_retention_ms = 30'000});
  on_leader([](DataGroup& group) {
    Entry entry;
    entry.header.kind = EntryKind::kNoOp;
    ASSERT_TRUE(group.replica().propose_at_least(group.env().now().wall + kDay, std::move(entry)));
  });
  append_and_publish(100);
  append(1);
  clients->advance(kMinute);
  EXPECT_FALSE(shard().layout().uses(ShardSource::kTier));
  append_and_publish(100);
  append(1);
  EXPECT_EQ(shard().local_start, Offset(101));
}

TEST_F(OffloadTest, RetentionKeepsYoungOffloadedRecords) {
  serve();
  set({.retention_ms = 90'000, .local_retention_ms = 0});
  append_and_publish(50);
  clients->advance(40 * kSecond);
  append_and_publish(100);
  EXPECT_EQ(shard().start, Offset(0));
  clients->advance(40 * kSecond);
  EXPECT_EQ(shard().start, Offset(50));
}

// A replica that catches up can free offloaded records before it has the command, and a recovery
// from a lost quorum can then make it the leader.
TEST_F(OffloadTest, RetentionKeepsPublishedRecordsThatTheLogLacks) {
  serve();
  set({.retention_ms = to_millis(2 * kMinute), .local_retention_ms = to_millis(kDay)});
  append(1);
  clients->advance(3 * kMinute);
  append_and_publish(100);
  append(30);
  on_leader([this](DataGroup& group) {
    group.replica().log_cleaning().set_shard_start(key, Offset(131),
                                                   group.replica().applied().index);
  });
  for (int i = 0; i < 3; ++i) {
    on_leader([](DataGroup& group) { group.replica().checkpoint(); });
    append(1);
  }
  ASSERT_LE(cluster->status_of(0, GroupId(1)).usage.disk_bytes, 2 * kSegmentSize);
  EXPECT_EQ(shard().start, Offset(1));
  set({.local_retention_ms = 0});
  EXPECT_EQ(shard().local_start, Offset(101));
}

TEST_F(OffloadTest, SizeLimitCountsOffloadedRecordsAndIsNotUndercut) {
  serve();
  set({.local_retention_ms = 0});
  for (int i = 0; i < 4; ++i) append_and_publish(30);
  append(10);
  set({.retention_bytes = 45 * kRecordSize});
  EXPECT_EQ(shard().start, Offset(60));
  set({.retention_bytes = 5 * kRecordSize});
  EXPECT_EQ(shard().start, Offset(126));
}

TEST_F(OffloadTest, DiskLimitOffloadsPublishedRecordsAndDeletesNone) {
  for (const std::int64_t evict_after_ms : {0, -1}) {
    serve();
    set({.evict_after_ms = evict_after_ms, .local_retention_ms = to_millis(kDay)});
    exceed_limit();
    append_and_publish(100);
    append(100);
    EXPECT_EQ(shard().start, Offset(0));
    EXPECT_GT(shard().local_start, Offset(75));
    EXPECT_LE(shard().local_start, Offset(100));
  }
}

TEST_F(OffloadTest, HorizonOfAnOffloadSparesOlderRecordsBelowTheirMinimumAge) {
  serve();
  set({.local_retention_ms = to_millis(kDay)});
  const ShardKey young = append_evictable(200, kMinute);
  append_and_publish(60);
  exceed_limit(8);
  EXPECT_TRUE(shard().layout().uses(ShardSource::kTier));
  EXPECT_EQ(start_of(young), Offset(0));
  // Once they are old enough, only the excess is evicted, and not all below the earlier horizon.
  clients->advance(kMinute);
  EXPECT_GT(start_of(young), Offset(0));
  EXPECT_LT(start_of(young), Offset(100));
}

// The group of a newer section asks for this if recovered metadata has forgotten the tiering.
TEST_F(OffloadTest, EvictionOfAnOffloadedSectionFails) {
  serve();
  set({.local_retention_ms = 0});
  append_and_publish(10);
  bool refused = false;
  on_leader([&](DataGroup& group) {
    group.trim(key, Offset(10), {.kind = TrimCause::Kind::kDiskLimit},
               group.env().now().monotonic + kSettle,
               [&](const auto& outcome) { refused = !outcome; });
  });
  clients->advance(kSettle);
  EXPECT_TRUE(refused);
}

TEST_F(OffloadTest, OlderRecordsAreEvictedOnlyIfOffloadingIsNotEnough) {
  serve();
  set({.local_retention_ms = to_millis(kDay)});
  const ShardKey older = append_evictable(100, Duration::zero());
  append_and_publish(200);
  exceed_limit(10);
  EXPECT_TRUE(shard().layout().uses(ShardSource::kTier));
  EXPECT_LT(shard().local_start, Offset(200));
  EXPECT_EQ(start_of(older), Offset(0));
  exceed_limit(4);
  EXPECT_GT(shard().local_start, Offset(175));
  EXPECT_GT(start_of(older), Offset(0));
}

TEST_F(OffloadTest, EvictionWaitsForTheStoreOnlyBriefly) {
  serve();
  set({.local_retention_ms = to_millis(kDay)});
  const ShardKey older = append_evictable(100, Duration::zero());
  append_and_publish(200);
  health.is_safe = false;
  exceed_limit(10);
  EXPECT_EQ(start_of(older), Offset(0));
  clients->advance(Evictor::kOffloadPatience);
  EXPECT_GT(start_of(older), Offset(75));
  EXPECT_FALSE(shard().layout().uses(ShardSource::kTier));
}

TEST_F(OffloadTest, BriefLagOfAnotherGroupDoesNotRestartTheWait) {
  serve();
  set({.local_retention_ms = to_millis(kDay)});
  const ShardKey older = append_evictable(100, Duration::zero());
  append_and_publish(200);
  health.is_safe = false;
  exceed_limit(10);
  clients->advance(kSettle);
  // The node has no horizons until this group has a forecast, or is forgotten.
  constexpr GroupId kOther(2);
  DiskLimit& limit = cluster->node(0).host().disk_limit();
  static_cast<void>(limit.report_usage(kOther, {}, 2, cluster->now()));
  clients->advance(kSecond);
  EXPECT_FALSE(limit.horizon(GroupId(1), Remedy::kOffload).has_value());
  limit.forget(kOther);
  clients->advance(2 * kSettle);
  EXPECT_GT(start_of(older), Offset(0));
}

TEST_F(OffloadTest, StalledOffloadResumesAlthoughNothingIsEvictable) {
  serve();
  set({.local_retention_ms = to_millis(kDay)});
  append_and_publish(100);
  health.is_safe = false;
  exceed_limit();
  clients->advance(2 * Evictor::kOffloadPatience);
  EXPECT_FALSE(shard().layout().uses(ShardSource::kTier));
  health.is_safe = true;
  clients->advance(kSettle);
  EXPECT_GT(shard().local_start, Offset(75));
}

// While the node counts on an offload, none of its groups evicts.
TEST_F(OffloadTest, NodeStopsCountingOnAGroupWithoutALeader) {
  serve(3);
  set({.local_retention_ms = to_millis(kDay)});
  append_and_publish(100);
  cluster->kill(1);
  cluster->kill(2);
  DiskLimit& limit = cluster->node(0).host().disk_limit();
  limit.set({.limit = 2 * kSegmentSize});
  // At first, the replica counts as lagging.
  cluster->advance(20 * kSecond);
  EXPECT_TRUE(limit.horizon(GroupId(1), Remedy::kOffload).has_value());
  cluster->advance(Evictor::kOffloadPatience);
  EXPECT_FALSE(limit.horizon(GroupId(1), Remedy::kOffload).has_value());
  EXPECT_NE(limit.status().warning, "");
}

TEST_F(OffloadTest, OnlyTheLeadersAccessToTheStoreDecidesWhetherAFollowerEvicts) {
  for (const bool leader_is_cut_off : {false, true}) {
    SCOPED_TRACE(leader_is_cut_off);
    serve(3);
    set({.local_retention_ms = to_millis(kDay)});
    const ShardKey older = append_evictable(100, Duration::zero());
    append_and_publish(200);
    const std::size_t follower = (leader() + 1) % 3;
    health.cut_off = {leader_is_cut_off ? leader() : follower};
    exceed_limit(10, follower);
    clients->advance(2 * Evictor::kOffloadPatience);
    EXPECT_EQ(shard().layout().uses(ShardSource::kTier), !leader_is_cut_off);
    EXPECT_EQ(start_of(older) > Offset(0), leader_is_cut_off);
  }
}

TEST_F(OffloadTest, DiskLimitSparesAStreamThatStaysLocalForever) {
  serve();
  set({.local_retention_ms = to_millis(kDay)});
  append_and_publish(100);
  set({.evict_after_ms = 0, .local_retention_ms = -1});
  exceed_limit();
  EXPECT_EQ(shard().layout().log_start(), Offset(0));
}

TEST_F(OffloadTest, FullDisksTakeALargePublicationWhileProducersRetry) {
  constexpr std::size_t kLarge = 60'000;
  // Without a margin, the followers also depend on the work space.
  store.free_bytes_min = kSegmentSize / 4;
  serve(3);
  set({.local_retention_ms = to_millis(kDay)});
  for (std::size_t i = 0; i < 3; ++i) {
    const auto& disk = cluster->cell(i).disk;
    disk->set_capacity(disk->used_bytes() + 10 * kSegmentSize);
  }
  const auto fill = [this] {
    for (int i = 0; i < 1000 && try_append() == Errc{}; ++i) clients->advance(kMillisecond);
  };
  fill();
  ASSERT_FALSE(try_publish(kLarge));
  clients->advance(2 * kSecond);
  fill();
  ASSERT_TRUE(try_publish(kLarge));
  clients->advance(2 * kSettle);
  // The rest of the publication's segment is work space, too.
  EXPECT_EQ(try_append(), Errc::kNoSpace);
  set({.local_retention_ms = 0});
  clients->advance(3 * kSettle);
  EXPECT_EQ(shard().local_start, shard().next);
  append(100);
}

}  // namespace
}  // namespace lignum::server::testing::offload_test
