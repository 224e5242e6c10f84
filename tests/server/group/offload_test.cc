// Tests on simulated nodes when records are offloaded. The published objects do not exist, so the
// store is down for all purposes.

#include <gtest/gtest.h>

#include <cstddef>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <utility>

#include "net/proto/backup.pb.h"
#include "net/proto/client.pb.h"
#include "net/proto/commands.pb.h"
#include "net/routing/stream_route.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "server/group/data/data_group.h"
#include "server/group/host/group_files.h"
#include "server/group/trim_cause.h"
#include "server/replica/housekeeper.h"
#include "server/state/shard/shard_state.h"
#include "storage/format/checksums.h"
#include "storage/format/feature_level.h"
#include "storage/log/log.h"
#include "tests/server/batches.h"
#include "tests/server/move_fixture.h"
#include "tests/server/sim_cluster.h"
#include "tests/server/sim_node.h"

namespace lignum::server::testing {
namespace {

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
      cluster->cell(i).backup_interval = backup_interval;
    }
    ASSERT_TRUE(cluster->start_all());
    key.stream = StreamId(cluster->make_stream(create_request("app"), GroupId(1)).value_or(0));
    greet(*cluster);
    cluster->advance(nodes == 1 ? kSecond : 40 * kSecond);
    clients = std::make_unique<InternalClients>(*cluster);
  }
  std::size_t leader(GroupId group = GroupId(1)) { return cluster->leader(group).value_or(0); }
  Errc set(const net::StreamSettings& settings) {
    wire::Request request;
    request.mutable_change_stream()->set_name("app");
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
  void on_leader(const std::function<void(DataGroup&)>& visit) {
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
  void exceed_limit() {
    cluster->node(0).host().disk_limit().set({.limit = 2 * kSegmentSize});
    clients->advance(kSettle);
  }

  SegmentStoreOptions store{.segment_bytes_min = kSegmentSize, .segment_bytes_max = kSegmentSize};
  FeatureLevel level = kTieringLevel;
  std::optional<Duration> backup_interval = 20 * kSecond;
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
  backup_interval.reset();
  expect(Errc::kInvalidArgument);
  level = kFirstFeatureLevel;
  expect(Errc::kUnsupported);
}

TEST_F(OffloadTest, RecordsLeaveOnlyIfTheyWereOldAtAPublication) {
  serve();
  set({.local_retention_ms = 30'000});
  append_and_publish(100);
  clients->advance(kMinute);
  EXPECT_FALSE(shard().has_offloaded());
  append_and_publish(5);
  append(2);
  EXPECT_EQ(shard().local_start, Offset(100));
  EXPECT_LE(cluster->status_of(0, GroupId(1)).usage.disk_bytes, 2 * kSegmentSize);

  wire::Request request;
  request.mutable_describe_stream()->set_name("app");
  const auto tier = clients->call(0, request).response.describe_stream().shards(0).tier();
  EXPECT_EQ(tier.offloaded_records(), 100U);
  EXPECT_EQ(tier.offloaded_bytes(), 100 * kRecordSize);
  EXPECT_EQ(tier.unpublished_bytes() / kRecordSize, 2U);
}

TEST_F(OffloadTest, NewLocalRetentionDoesNotTrustAnOldPublication) {
  serve();
  append_and_publish(10);
  cluster->advance(kHour);
  set({.local_retention_ms = 0});
  EXPECT_FALSE(shard().has_offloaded());
  append_and_publish(1);
  EXPECT_TRUE(shard().has_offloaded());
}

TEST_F(OffloadTest, RecordsAndPublicationsAgeAfterAClockWasAhead) {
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
  EXPECT_FALSE(shard().has_offloaded());
  append_and_publish(100);
  append(1);
  EXPECT_EQ(shard().local_start, Offset(101));
  // The backup is then overdue.
  clients->advance(kMinute);
  exceed_limit();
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
    group.replica().log().set_shard_start(key, Offset(131), group.replica().applied().index);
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

TEST_F(OffloadTest, FollowerThatLacksRecordsLeavesTheirLookupToTheLeader) {
  serve(3);
  append(10);
  const WallTime among_freed = shard().last_append + kSecond;
  append(90);
  const std::size_t follower = (leader() + 1) % 3;
  for (int i = 0; i < 3; ++i) {
    ASSERT_TRUE(cluster->node(follower).host().router().on_group(GroupId(1), [&](DataGroup& group) {
      group.replica().log().set_shard_start(key, Offset(90), group.replica().applied().index);
      group.replica().checkpoint();
    }));
    append(1);
  }
  const auto find = [this](std::size_t node, WallTime time) {
    wire::Request request;
    request.mutable_offsets()->set_stream(key.stream.value());
    request.mutable_offsets()->set_at_us(to_micros(time));
    return code_of(clients->call(node, request));
  };
  EXPECT_EQ(find(follower, among_freed), Errc::kNotLeader);
  EXPECT_EQ(find(leader(), among_freed), Errc{});
  EXPECT_EQ(find(follower, shard().last_append), Errc{});

  // A bulk request succeeds, but declines the shard.
  const auto find_in_bulk = [this](std::size_t node, WallTime time) {
    wire::Request request;
    request.mutable_bulk()->set_group(1);
    request.mutable_bulk()->add_shards()->set_stream(key.stream.value());
    request.mutable_bulk()->mutable_offsets()->set_at_us(to_micros(time));
    return clients->call(node, request).response.bulk().results().at(0);
  };
  EXPECT_EQ(find_in_bulk(follower, among_freed).outcome_case(), wire::BulkResult::OUTCOME_NOT_SET);
  EXPECT_EQ(find_in_bulk(leader(), among_freed).offsets().offset(), 10U);
  EXPECT_EQ(find_in_bulk(follower, shard().last_append).offsets().offset(), 102U);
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
  wire::Request request = create_request("young");
  request.mutable_create_stream()->set_evict_after_ms(to_millis(kMinute));
  const StreamId young(clients->call(0, request).response.create_stream().stream().id());
  clients->advance(kSecond);
  const StreamId tiered = std::exchange(key.stream, young);
  append(200);
  key.stream = tiered;
  append_and_publish(60);
  cluster->node(0).host().disk_limit().set({.limit = 8 * kSegmentSize});
  clients->advance(kSettle);
  EXPECT_TRUE(shard().has_offloaded());
  key.stream = young;
  EXPECT_EQ(shard().start, Offset(0));
  // Once they are old enough, only the excess is evicted, and not all below the earlier horizon.
  clients->advance(kMinute);
  EXPECT_GT(shard().start, Offset(0));
  EXPECT_LT(shard().start, Offset(100));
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

TEST_F(OffloadTest, OverdueBackupOffloadsOnlyEvictableRecords) {
  serve();
  set({.local_retention_ms = to_millis(kDay)});
  append_and_publish(100);
  clients->advance(kMinute);
  exceed_limit();
  EXPECT_FALSE(shard().has_offloaded());
  set({.evict_after_ms = 0, .local_retention_ms = -1});
  EXPECT_EQ(shard().local_from(), Offset(0));
  set({.local_retention_ms = to_millis(kDay)});
  EXPECT_TRUE(shard().has_offloaded());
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
}  // namespace lignum::server::testing
