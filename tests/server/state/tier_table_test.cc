// Tests the replicated rules of tiering: the settings, publications and offloading.

#include "server/state/shard/tier_table.h"

#include <gtest/gtest.h>

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/peer/peer_message.h"
#include "net/proto/backup.pb.h"
#include "net/proto/commands.pb.h"
#include "net/routing/shard_moves.h"
#include "net/routing/stream_route.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "server/base/stream_validation.h"
#include "server/state/meta/stream_config.h"
#include "server/state/shard/dropped_shards.h"
#include "server/state/shard/retention.h"
#include "server/state/shard/shard_state.h"
#include "server/state/shard/shard_state_codec.h"
#include "storage/node/state_store.h"

namespace lignum::server::tier_table_test {
namespace {

// The shard has 100 records of 10 bytes. Record N was appended at microsecond N + 1.
class TierTableTest : public ::testing::Test {
 protected:
  static constexpr ShardKey kKey{.stream = StreamId(7), .shard = ShardNumber(0)};

  void SetUp() override {
    Shard initial;
    initial.next = Offset(100);
    saved[encode_shard_state_key(kKey)] = encode_shard_record(initial);
    ASSERT_TRUE(state.restore(saved.begin()->first, saved.begin()->second));
  }
  // Every command is followed by a restart from the checkpoint, which must equal a snapshot.
  void apply(Payload command) {
    Entry entry;
    entry.header.kind = EntryKind::kCommand;
    entry.header.append_time = wall_time(1000);
    entry.payload = std::move(command);
    ASSERT_TRUE(state.apply(entry));
    for (const auto& write : state.take_changes()) {
      saved.erase(write.key);
      if (write.value) saved[write.key] = *write.value;
    }
    using TierPairs = std::vector<std::pair<std::string, std::string>>;
    TierPairs all;
    state.for_each(
        [&](std::string_view key, std::string_view value) { all.emplace_back(key, value); });
    EXPECT_EQ(all, TierPairs(saved.begin(), saved.end()));
    state.reset();
    for (const auto& [key, value] : saved) ASSERT_TRUE(state.restore(key, value));
  }
  schema::PublishBundles run(const std::map<std::uint32_t, std::uint32_t>& ranges,
                             std::uint32_t first = 0, std::uint32_t removed = 0) const {
    schema::PublishBundles command;
    command.set_version_us(to_micros(state.tier().version()));
    command.set_first(first);
    command.set_removed(removed);
    for (const auto& [from, end] : ranges) {
      schema::BundleRecord& sublist = *command.add_sublists();
      sublist.mutable_object()->set_bytes(1);
      sublist.set_after_us(from);
      sublist.set_until_us(end);
      schema::BundleShard& part = *sublist.add_shards();
      part.set_stream(kKey.stream.value());
      part.set_first(from);
      part.set_end(end);
      part.set_bytes(std::uint64_t{10} * (end - from));
    }
    return command;
  }
  Errc publish(const schema::PublishBundles& command) {
    const auto checked = state.check_publish(command);
    const auto before = saved;
    apply(encode_publish_bundles(command));
    EXPECT_EQ(saved != before, checked.has_value());
    return checked ? Errc{} : checked.error().code();
  }
  std::uint64_t offload(std::uint32_t below) {
    apply(encode_offload_shard(kKey, Offset(below), wall_time(below)));
    return first_needed(&shard()).value();
  }
  const Shard& shard() const { return *state.find(kKey); }

  ShardState state;
  std::map<std::string, std::string> saved;
};

TEST_F(TierTableTest, EvenAnEmptyPublicationFencesOlderJobs) {
  for (int i = 0; i < 2; ++i) {
    const auto paused = run({{0, 10}});
    EXPECT_EQ(publish(run({})), Errc{});
    EXPECT_EQ(publish(paused), Errc::kOtherHistory);
  }
}

TEST_F(TierTableTest, ShardStaysClosedWhileTheTierListsItsRecords) {
  const ShardKey section = net::stored_key(kKey, 1);
  const ShardKey compacted{.stream = kKey.stream, .shard = ShardNumber(1)};
  auto old = run({{0, 10}, {10, 20}, {20, 30}});
  old.mutable_sublists(1)->mutable_shards(0)->set_shard(section.shard.value());
  old.mutable_sublists(2)->mutable_shards(0)->set_shard(
      net::compacted_log_of(compacted).shard.value());
  ASSERT_EQ(publish(old), Errc{});
  apply(encode_drop_shard(kKey));
  apply(encode_open_shard({.key = kKey}));
  apply(encode_open_shard({.key = compacted}));
  apply(encode_take_shard(section, Shard(), wall_time(1)));
  EXPECT_TRUE(state.shards().empty());
  EXPECT_EQ(publish(run({})), Errc{});
}

TEST_F(TierTableTest, OnlyAPermanentDropKeepsAnUnlistedShardClosed) {
  const ShardKey section = net::stored_key(kKey, 1);
  for (const bool permanent : {false, true}) {
    apply(encode_drop_shard(kKey, permanent));
    apply(encode_drop_shard(section, permanent));
    apply(encode_open_shard({.key = kKey}));
    apply(encode_take_shard(section, Shard(), wall_time(1)));
    EXPECT_EQ(state.shards().size(), permanent ? 0U : 2U);
  }
  apply(encode_take_shard(net::stored_key(kKey, 2), Shard(), wall_time(1)));
  EXPECT_EQ(state.shards().size(), 1U) << "a section that the group has never had";
}

TEST(DroppedShards, ForgetsTheEarliestDropEvenAfterARestart) {
  // The oldest stream is deleted last.
  const auto nth = [](std::uint64_t n) { return ShardKey{.stream = StreamId(1'000'000 - n)}; };
  constexpr std::uint64_t kLastDropped = DroppedShards::kShardsMax + 1;
  DroppedShards full;
  for (std::uint64_t n = 1; n < kLastDropped; ++n) full.add(nth(n), Index(n));
  DroppedShards loaded;
  full.for_each([&](auto key, auto value) { ASSERT_TRUE(loaded.restore(key, value)); });
  loaded.add(nth(kLastDropped), Index(kLastDropped));
  EXPECT_FALSE(loaded.contains(nth(1)));
  EXPECT_TRUE(loaded.contains(nth(2)) && loaded.contains(nth(kLastDropped)));
  std::vector<storage::StateWrite> writes;
  loaded.take_changes(writes);
  ASSERT_EQ(writes.size(), 2U);
  EXPECT_TRUE(writes[0].value && !writes[1].value);
}

TEST_F(TierTableTest, MalformedPublicationsAreIgnored) {
  ASSERT_EQ(publish(run({{0, 10}})), Errc{});
  auto nameless = run({{10, 20}}, 1);
  nameless.mutable_sublists(0)->clear_object();
  auto overlapping = run({{10, 20}}, 1);
  overlapping.mutable_sublists(0)->mutable_shards(0)->set_first(9);
  auto unsorted = run({{10, 20}}, 1);
  unsorted.mutable_sublists(0)->add_shards()->set_stream(1);
  for (const auto& command : {run({}, 2), run({}, 1, UINT32_MAX), run({{10, 20}}),
                              run({{10, 101}}, 1), nameless, overlapping, unsorted}) {
    EXPECT_EQ(publish(command), Errc::kInvalidArgument);
  }
}

TEST_F(TierTableTest, OffloadingStopsAtGapsAndDamage) {
  EXPECT_EQ(offload(1), 0U);
  ASSERT_EQ(publish(run({{0, 10}, {10, 20}, {30, 40}})), Errc{});
  EXPECT_EQ(offload(40), 0U);
  EXPECT_EQ(offload(15), 15U);
  EXPECT_EQ(offload(5), 15U);
  EXPECT_EQ(shard().last_offloaded, wall_time(15));
  auto damaged = run({{10, 30}}, 1, 1);
  damaged.mutable_sublists(0)->set_damaged(true);
  ASSERT_EQ(publish(damaged), Errc{});
  EXPECT_EQ(offload(16), 15U);
  ASSERT_EQ(publish(run({{10, 30}}, 1, 1)), Errc{});
  EXPECT_EQ(offload(40), 40U);
  EXPECT_EQ(state.tier().estimate_bytes(kKey, {.from = Offset(5), .to = Offset(35)}), 300U);
}

TEST_F(TierTableTest, OffloadedRecordsStayCoveredUntilTheyAreDeleted) {
  ASSERT_EQ(publish(run({{0, 10}, {10, 20}, {20, 30}})), Errc{});
  offload(21);
  for (const std::uint32_t i : {0U, 1U, 2U})
    EXPECT_EQ(publish(run({}, i, 1)), Errc::kInvalidArgument);
  EXPECT_EQ(publish(run({{10, 21}}, 1, 2)), Errc{});
  apply(encode_trim_shard(kKey, Offset(10)));
  EXPECT_EQ(publish(run({}, 0, 1)), Errc{});
  apply(encode_drop_shard(kKey));
  EXPECT_EQ(publish(run({}, 0, 1)), Errc{});
}

TEST_F(TierTableTest, EvictionAndCompactionExcludeOffloading) {
  ASSERT_EQ(publish(run({{0, 100}})), Errc{});
  offload(10);
  const auto evict_and_compact = [this] {
    apply(encode_trim_shard(kKey, Offset(20), {}, true));
    apply(encode_begin_compaction(kKey, {.below = Offset(50)}, Offset()));
  };
  evict_and_compact();
  EXPECT_EQ(shard().start, Offset(0));
  EXPECT_FALSE(shard().compaction);
  apply(encode_trim_shard(kKey, Offset(10)));
  evict_and_compact();
  EXPECT_EQ(offload(30), 20U);
}

TEST_F(TierTableTest, SizeIsALowerBoundAndCutsRoundDown) {
  ASSERT_EQ(publish(run({{0, 10}, {10, 30}, {30, 60}, {60, 70}})), Errc{});
  offload(40);
  const auto ranges = state.tier().ranges(kKey);
  const SizeView local{.start = Offset(40),
                       .next = Offset(100),
                       .bytes_below = [](Offset offset) { return 10 * (offset - Offset(40)); },
                       .time_at = {}};
  const net::ShardSize expected{.bytes = 901,
                                .oldest = {{.last = wall_time(10), .bytes = 1},
                                           {.last = wall_time(30), .bytes = 200},
                                           {.last = wall_time(40), .bytes = 100}}};
  EXPECT_EQ(measure_with_tier(700, local, shard(), ranges), expected);
  for (const auto& [cut, start] : std::map<int, unsigned>{{9, 0}, {10, 10}, {39, 30}, {40, 40}})
    EXPECT_EQ(offloaded_after(wall_time(cut), shard(), ranges), Offset(start));
}

TEST(TierSettingsTest, StreamStaysTieredUntilTurnedOffAndIsNeverCompacted) {
  const net::ConfigChanges compact{{"cleanup.policy", "compact"}};
  const net::ConfigChanges off{{"remote.storage.enable", "False"}};
  const auto app = update_stream({.name = "app"}, {.local_retention_ms = 5}).value();
  for (const auto& config : {compact, off}) {
    EXPECT_FALSE(update_stream(app, {.config = config}));
    EXPECT_FALSE(
        with_defaults({.config = config}, {.local_retention_ms = 5}, false).local_retention_ms);
  }
  EXPECT_EQ(with_defaults({}, {.local_retention_ms = 5}, false).local_retention_ms, 5);
  EXPECT_FALSE(is_tiered(update_stream(app, {.local_retention_ms = -2}).value()));
  EXPECT_FALSE(update_stream(app, {.local_retention_ms = -3}));
  EXPECT_FALSE(update_stream({.name = std::string(kAuditStream)}, {.local_retention_ms = 5}));
  EXPECT_EQ(update_stream(app, {.config = {{"remote.storage.enable", std::nullopt}}}).value(), app);
  EXPECT_TRUE(check_same_settings(app, {.config = {{"local.retention.ms", "5"}}}));
  EXPECT_FALSE(check_same_settings(app, {.config = {{"local.retention.ms", "6"}}}));
  const auto reset = update_stream(app, {.config = {{"local.retention.ms", std::nullopt}}});
  EXPECT_EQ(reset.value().local_retention_ms, -1);
}

TEST(TierSettingsTest, CommandsOfTheFirstReleaseKeepTheirEffect) {
  const auto app =
      apply_stream_command({.name = "app"}, {.config = {{"local.retention.ms", "5"}}}).value();
  EXPECT_FALSE(is_tiered(app));
  net::StreamSettings enable{.config = {{"remote.storage.enable", "true"}}};
  EXPECT_FALSE(apply_stream_command(app, enable));
  enable.local_retention_ms = update_stream(app, enable).value().local_retention_ms;
  EXPECT_EQ(apply_stream_command(app, enable).value(),
            (net::StreamRoute{.name = "app", .local_retention_ms = 5}));
}

}  // namespace
}  // namespace lignum::server::tier_table_test
