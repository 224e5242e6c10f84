// Tests the commands of the metadata state machine and its persisted pairs.

#include "server/state/meta/meta_state.h"
#include "server/state/meta/cluster_map.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <iterator>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <utility>
#include <variant>
#include <vector>

#include "net/routing/hash_ring.h"
#include "net/routing/routing_table.h"
#include "net/routing/stream_route.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/random.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "raft/membership.h"
#include "server/access/access_table.h"
#include "server/base/stream_validation.h"
#include "server/state/meta/placement.h"
#include "storage/format/feature_level.h"
#include "storage/text/encoding.h"
#include "tests/server/entries.h"

namespace lignum::server::meta_state_test {
namespace {

using testing::at;
using testing::batch_entry;
using testing::command_entry;
using testing::corruption;
using testing::Pairs;
using testing::pairs_of;
using testing::restore_all;

class MetaStateTest : public ::testing::Test {
 protected:
  const MetaOutcome& apply(Payload command) {
    const auto applied = state.apply(command_entry(at(++last), std::move(command)));
    EXPECT_TRUE(applied) << applied.error().message();
    return state.last_outcome();
  }
  void init() {
    ClusterId cluster{};
    cluster[0] = std::byte{9};
    const auto& outcome =
        apply(encode_init_cluster({.cluster = cluster,
                                   .node = {.node = NodeId(1), .incarnation = NodeIncarnation(2)},
                                   .data_groups = {GroupId(1), GroupId(2), GroupId(3)}}));
    EXPECT_TRUE(std::holds_alternative<ClusterInitialized>(outcome));
  }
  StreamCreated create(const std::string& name, std::uint32_t shards = 4) {
    const auto& outcome = apply(encode_create_stream(name, {.shards = shards}));
    const auto* created = std::get_if<StreamCreated>(&outcome);
    EXPECT_NE(created, nullptr);
    return created == nullptr ? StreamCreated{} : *created;
  }
  Errc refused(Payload command) {
    const auto& outcome = apply(std::move(command));
    const auto* error = std::get_if<Error>(&outcome);
    return error == nullptr ? Errc{} : error->code();
  }
  [[nodiscard]] Epoch epoch() const { return state.table()->epoch(); }

  MetaState state;
  std::uint64_t last = 0;
};

// These are the bytes that version 1.0.0 writes.
TEST(StreamCommands, KeepTheirEncoding) {
  const auto bytes = [](const Payload& command) {
    return encode_hex({reinterpret_cast<const char*>(command.bytes().data()), command.size()});
  };
  const net::StreamSettings all{.shards = 2,
                                .retention_ms = 3,
                                .retention_bytes = 4,
                                .config = {{"b", "c"}, {"d", std::nullopt}},
                                .evict_after_ms = 0};
  const net::StreamSettings never{.shards = 1, .evict_after_ms = -1};
  EXPECT_EQ(bytes(encode_create_stream("a", all, "u", 5)),
            "121e0a0161100218032004280532060a016212016332030a01643a0175e00300");
  EXPECT_EQ(bytes(encode_create_stream("a", never)),
            "121b0a0161100118ffffffffffffffffff0120ffffffffffffffffff01");
  EXPECT_EQ(bytes(encode_change_stream("a", all)),
            "2a1a0a01611003180422060a016212016322030a0164e00300f00602");
  EXPECT_EQ(bytes(encode_change_stream("a", never)), "2a120a0161e003ffffffffffffffffff01f00601");
  EXPECT_EQ(bytes(encode_change_stream("a", {})), "2a030a0161");
}

TEST_F(MetaStateTest, IsEmptyBeforeItsFirstCommand) {
  EXPECT_TRUE(state.table()->too_old_for(StreamId(kIdsPerStream))) << "others may know it";
  EXPECT_EQ(state.cluster(), std::nullopt);
  EXPECT_EQ(epoch(), Epoch(0));
  EXPECT_EQ(refused(encode_create_stream("app", {.shards = 1})), Errc::kUnavailable);
}

TEST_F(MetaStateTest, ClusterIsInitializedOnce) {
  init();
  EXPECT_EQ(epoch(), Epoch(1));
  ClusterId other{};
  other[0] = std::byte{1};
  const auto& again =
      apply(encode_init_cluster({.cluster = other, .node = {}, .data_groups = {GroupId(7)}}));
  EXPECT_TRUE(std::holds_alternative<ClusterInitialized>(again));
  EXPECT_EQ(state.cluster()->at(0), std::byte{9});
  EXPECT_EQ(state.data_groups().size(), 3U);
  EXPECT_EQ(epoch(), Epoch(1));
}

TEST_F(MetaStateTest, StreamGetsNextIdAndHashRingPlacement) {
  init();
  const StreamCreated app = create("app", 8);
  EXPECT_EQ(app.id, StreamId(kIdsPerStream));
  EXPECT_FALSE(app.existed);
  EXPECT_EQ(epoch(), Epoch(2));
  const net::RoutingTable& table = *state.table();
  const net::StreamRoute* stream = table.find("app");
  ASSERT_NE(stream, nullptr);
  EXPECT_EQ(stream->created, WallTime(static_cast<std::int64_t>(last) * kMillisecond));
  const net::HashRing ring(state.data_groups());
  for (std::uint32_t shard = 0; shard < 8; ++shard) {
    EXPECT_EQ(stream->shards.at(shard),
              ring.group_of({.stream = StreamId(1), .shard = ShardNumber(shard)}));
  }
}

TEST_F(MetaStateTest, ConsecutiveLayoutUsesEveryGroupBeforeAnyTwice) {
  init();
  const net::HashRing ring(state.data_groups());
  // The ring alone puts all shards of the third stream into one group.
  for (std::uint64_t number = 1; number <= 5; ++number) {
    const std::string name = "s" + std::to_string(number);
    apply(encode_create_stream(name, {.shards = 2}, {}, 0, false, PlacementRule::kConsecutive));
    apply(encode_change_stream(name, {.shards = 6}, PlacementRule::kConsecutive));
    const net::StreamRoute stream = *state.table()->find(name);
    std::vector<GroupId> groups = stream.shards;
    groups.insert(groups.end(), stream.planned_shards.begin(), stream.planned_shards.end());
    ASSERT_EQ(groups.size(), 6U);
    EXPECT_EQ(groups[0], ring.group_of({.stream = StreamId(number), .shard = ShardNumber(0)}));
    for (std::size_t shard = 1; shard < groups.size(); ++shard) {
      EXPECT_EQ(groups[shard].value(), groups[shard - 1].value() % 3 + 1) << name;
    }
  }
}

TEST_F(MetaStateTest, DivertSurvivesOtherChangesAndARestore) {
  init();
  for (const char* name : {"app", "orders"})
    apply(encode_create_stream(name, {.shards = 4, .divert_pushes = true}));
  apply(encode_change_stream("app", {.retention_ms = 5000}));
  apply(encode_change_stream("orders", {.divert_pushes = false}));
  MetaState other;
  ASSERT_TRUE(restore_all(other, pairs_of(state)));
  EXPECT_TRUE(other.table()->find("app")->divert_pushes);
  EXPECT_FALSE(other.table()->find("orders")->divert_pushes);
}

TEST_F(MetaStateTest, StreamKeepsTheOriginOfItsFirstCreation) {
  init();
  create("app");
  for (const char* name : {"app", "orders"}) {
    apply(encode_create_stream(name, {.shards = 4}, "", 0, /*from_kafka=*/true));
    apply(encode_change_stream(name, {.retention_ms = 5000}));
  }
  MetaState other;
  ASSERT_TRUE(restore_all(other, pairs_of(state)));
  EXPECT_FALSE(other.table()->find("app")->from_kafka);
  EXPECT_TRUE(other.table()->find("orders")->from_kafka);
}

TEST_F(MetaStateTest, CreatingTwiceIsTheSameStreamOrAConflict) {
  init();
  create("app");
  const Epoch before = epoch();
  EXPECT_TRUE(create("app").existed);
  EXPECT_EQ(refused(encode_create_stream("app", {.shards = 5})), Errc::kAlreadyExists);
  EXPECT_EQ(refused(encode_create_stream("app", {.shards = 4, .retention_ms = 1})),
            Errc::kAlreadyExists);
  EXPECT_EQ(epoch(), before);
}

TEST_F(MetaStateTest, RetentionOfAStreamCanChange) {
  init();
  const StreamId id = create("app").id;
  const auto before = state.table();
  const Epoch epoch_before = epoch();
  const auto& outcome =
      apply(encode_change_stream("app", {.retention_ms = 5000, .retention_bytes = std::nullopt}));
  ASSERT_TRUE(std::holds_alternative<StreamChanged>(outcome));
  apply(encode_change_stream("app", {.retention_ms = std::nullopt, .retention_bytes = 7000}));
  MetaState other;
  ASSERT_TRUE(restore_all(other, pairs_of(state)));
  for (const MetaState* each : {&state, &other}) {
    EXPECT_EQ(each->table()->find(id)->retention_ms, 5000);
    EXPECT_EQ(each->table()->find(id)->retention_bytes, 7000);
  }
  EXPECT_GT(epoch(), epoch_before);
  EXPECT_EQ(before->find(id)->retention_ms, -1) << "a table that is in use stays as it is";
  EXPECT_EQ(
      refused(encode_change_stream("app", {.retention_ms = -2, .retention_bytes = std::nullopt})),
      Errc::kInvalidArgument);
  EXPECT_EQ(
      refused(encode_change_stream("web", {.retention_ms = 1, .retention_bytes = std::nullopt})),
      Errc::kNotFound);
}

TEST_F(MetaStateTest, AStreamIdIsNeverUsedAgain) {
  init();
  std::set<StreamId> seen;
  for (int round = 0; round < 5; ++round) {
    EXPECT_TRUE(seen.insert(create("app").id).second);
    // Also not over a restart.
    const Pairs pairs = pairs_of(state);
    state.reset();
    ASSERT_TRUE(restore_all(state, pairs));
    const auto& outcome = apply(encode_delete_stream("app"));
    EXPECT_TRUE(std::holds_alternative<StreamDeleted>(outcome));
    EXPECT_EQ(state.table()->find("app"), nullptr);
  }
  EXPECT_EQ(refused(encode_delete_stream("app")), Errc::kNotFound);
}

TEST_F(MetaStateTest, ChangeRaisesEpochAndKeepsOldTableIntact) {
  init();
  create("a");
  const auto before = state.table();
  EXPECT_EQ(state.table(), before) << "one snapshot while nothing changes";
  create("b");
  const auto after = state.table();
  EXPECT_EQ(after->epoch(), before->epoch().next());
  EXPECT_EQ(before->find("b"), nullptr);
  EXPECT_NE(after->find("b"), nullptr);
  apply(encode_allocate_producers(1000));
  EXPECT_EQ(state.table(), after);
}

TEST_F(MetaStateTest, ProducerIdsAreHandedOutOnce) {
  init();
  const auto allocate = [this](std::uint32_t count) {
    const auto& outcome = apply(encode_allocate_producers(count));
    const auto* block = std::get_if<ProducersAllocated>(&outcome);
    EXPECT_NE(block, nullptr);
    return block == nullptr ? ProducerId(0) : block->first;
  };
  const auto after = [](std::int64_t producers) {
    return ProducerId(1 + producers * kIdsPerProducer);
  };
  EXPECT_EQ(allocate(1000), after(0));
  EXPECT_EQ(allocate(7), after(1000));
  const Pairs pairs = pairs_of(state);
  state.reset();
  ASSERT_TRUE(restore_all(state, pairs));
  EXPECT_EQ(allocate(1000), after(1007));
  EXPECT_EQ(refused(encode_allocate_producers(0)), Errc::kInvalidArgument);
  EXPECT_EQ(refused(encode_allocate_producers(2'000'000)), Errc::kInvalidArgument);
  EXPECT_EQ(allocate(1), after(2007));
  EXPECT_EQ(state.next_producer(), after(2008));
}

// Entries that handed out ids may be lost with a quorum; other groups still know the ids.
TEST_F(MetaStateTest, ARecoveryFromALostQuorumHandsOutOtherIds) {
  init();
  const StreamId stream = create("app").id;
  apply(encode_allocate_producers(10));
  const ProducerId producer = state.next_producer();
  raft::Membership membership{.voters = {{.node = NodeId(1), .incarnation = NodeIncarnation(2)}}};
  const auto recovered = [&](std::uint64_t number) {
    membership.recovery = number;
    Entry entry = command_entry(at(++last), raft::encode(membership));
    entry.header.kind = EntryKind::kMembership;
    ASSERT_TRUE(state.apply(entry));
  };
  recovered(0);
  EXPECT_EQ(state.next_producer(), producer) << "any other change of members";
  recovered(1);
  EXPECT_GT(state.next_producer().value(), producer.value() + 1'000'000 * kIdsPerProducer);
  const StreamId next = create("later").id;
  EXPECT_GT(next.value(), stream.value() + 1'000'000 * kIdsPerStream);

  MetaState other;
  ASSERT_TRUE(restore_all(other, pairs_of(state)));
  std::swap(state, other);
  recovered(1);
  EXPECT_EQ(create("last").id.value(), next.value() + kIdsPerStream) << "once for each recovery";
  recovered(3);
  EXPECT_GT(create("third").id.value(), next.value() + (std::uint64_t{2} << 44))
      << "the second, too";
}

TEST_F(MetaStateTest, ApplyChecksNamesAndCountsAgain) {
  init();
  for (const std::string_view name : {"", ".", "..", "a/b", "a b", "\x1b[31m"}) {
    EXPECT_EQ(refused(encode_create_stream(std::string(name), {.shards = 1})),
              Errc::kInvalidArgument);
  }
  EXPECT_EQ(refused(encode_create_stream("app", {.shards = 0})), Errc::kInvalidArgument);
  EXPECT_EQ(refused(encode_create_stream("app", {.shards = kShardsPerStreamMax + 1})),
            Errc::kInvalidArgument);
  EXPECT_TRUE(state.table()->streams().empty());
}

TEST_F(MetaStateTest, InvalidCommandIsCorruption) {
  init();
  const auto corrupt = [this](const Entry& entry) {
    const auto applied = state.apply(entry);
    return applied ? Errc{} : applied.error().code();
  };
  EXPECT_EQ(corrupt(command_entry(at(9), Payload())), Errc::kCorrupt);
  EXPECT_EQ(corrupt(command_entry(at(9), Payload(std::vector<std::byte>(5, std::byte{0xFF})))),
            Errc::kCorrupt);
  EXPECT_EQ(corrupt(batch_entry(at(9), {.shard = {}, .base = Offset(0)})), Errc::kCorrupt);
  Entry no_op;
  no_op.header.kind = EntryKind::kNoOp;
  EXPECT_EQ(corrupt(no_op), Errc{});
}

// If this were an ordinary failed command, a replica that knows the body would diverge.
TEST_F(MetaStateTest, UnknownRuleCommandHaltsTheReplica) {
  init();
  // Field 65, the RuleCommand, contains only the unknown field 15.
  const std::vector<std::byte> bytes = {std::byte{0x8A}, std::byte{0x04}, std::byte{2},
                                        std::byte{0x78}, std::byte{1}};
  const auto applied = state.apply(command_entry(at(9), Payload::copy_of(bytes)));
  ASSERT_FALSE(applied);
  EXPECT_EQ(applied.error().code(), Errc::kCorrupt);
}

std::vector<net::StreamRoute> routes_of(const net::RoutingTable& table) {
  std::vector<net::StreamRoute> routes;
  for (const net::StreamRoute* stream : table.streams()) routes.push_back(*stream);
  return routes;
}

TEST_F(MetaStateTest, IncrementalChangesMatchFullState) {
  Pairs kept;
  Random random(21, "meta");
  init();
  for (int round = 0; round < 3000; ++round) {
    const std::string name = "s" + std::to_string(random.below(12));
    if (random.chance(1, 10)) {
      apply(encode_allocate_producers(1 + static_cast<std::uint32_t>(random.below(9))));
    } else if (random.chance(1, 3)) {
      apply(encode_delete_stream(name));
    } else {
      apply(
          encode_create_stream(name, {.shards = 1 + static_cast<std::uint32_t>(random.below(3))}));
    }
    if (!random.chance(1, 7)) continue;
    testing::save_changes(state, kept);
    ASSERT_EQ(kept, pairs_of(state));
    if (!random.chance(1, 5)) continue;
    const auto before = state.table();
    state.reset();
    ASSERT_TRUE(restore_all(state, kept));
    EXPECT_EQ(state.table()->epoch(), before->epoch());
    EXPECT_EQ(routes_of(*state.table()), routes_of(*before));
    EXPECT_TRUE(std::ranges::all_of(before->streams(), [&](const net::StreamRoute* stream) {
      return state.table()->find(stream->name)->id == stream->id;
    }));
    EXPECT_EQ(state.table()->groups(), before->groups());
  }
}

TEST_F(MetaStateTest, InconsistentPairIsCorruption) {
  init();
  create("a");
  create("b");
  const Pairs pairs = pairs_of(state);
  ASSERT_EQ(pairs.size(), 7U) << "the cluster, four groups, two streams";
  const auto judge = [](const Pairs& changed) {
    MetaState other;
    const auto restored = restore_all(other, changed);
    return restored ? Errc{} : restored.error().code();
  };
  Pairs headless = pairs;
  headless.erase("c");
  EXPECT_EQ(judge(headless), Errc::kCorrupt) << "streams without a cluster record";
  Pairs twins = pairs;
  twins.rbegin()->second = std::next(pairs.rbegin())->second;
  EXPECT_EQ(judge(twins), Errc::kCorrupt) << "one name for two streams";
  EXPECT_EQ(judge(pairs), Errc{});
}

TEST_F(MetaStateTest, CorruptPairsAreRejectedOrHarmless) {
  init();
  create("alpha");
  create("beta");
  const Pairs pairs = pairs_of(state);
  Random random(22, "damage");
  int refusals = 0;
  constexpr int kRounds = 20'000;
  for (int round = 0; round < kRounds; ++round) {
    Pairs changed = pairs;
    auto victim =
        std::next(changed.begin(), static_cast<std::ptrdiff_t>(random.below(pairs.size())));
    corruption(victim->second, random);
    MetaState other;
    const auto restored = restore_all(other, changed);
    if (!restored) {
      EXPECT_EQ(restored.error().code(), Errc::kCorrupt);
      ++refusals;
      continue;
    }
    for (const Payload& command : {encode_create_stream("gamma", {.shards = 2}),
                                   encode_delete_stream("alpha"), encode_allocate_producers(5)}) {
      EXPECT_TRUE(other.apply(command_entry(at(50), command)));
    }
    EXPECT_NE(other.table(), nullptr);
    EXPECT_FALSE(pairs_of(other).empty());
  }
  EXPECT_GT(refusals, kRounds / 10);
}

// Command lines would parse a leading dash as a flag, and some names are reserved. Existing log
// entries with such names stay valid, because an entry must mean the same on every replica and
// version.
TEST(StreamName, NewNameRejectsLeadingDashAndInternalName) {
  for (const std::string_view name :
       {"-", "-x", "--yes", "__consumer_offsets", "__lignum", "__lignum_usage"}) {
    EXPECT_TRUE(check_stream_name(name)) << name;
    const auto checked = check_new_stream_name(name);
    ASSERT_FALSE(checked) << name;
    EXPECT_EQ(checked.error().code(), Errc::kInvalidArgument);
  }
  EXPECT_FALSE(check_new_stream_name("a b"));
}

TEST(StreamName, FollowsKafkaTopicRules) {
  EXPECT_TRUE(check_stream_name("a"));
  EXPECT_TRUE(check_stream_name("Web.front-end_2"));
  EXPECT_TRUE(check_stream_name("..."));
  EXPECT_TRUE(check_stream_name(std::string(249, 'x')));
  EXPECT_TRUE(check_new_stream_name("a-"));
  EXPECT_TRUE(check_new_stream_name("__debezium-heartbeat.shop"));
  for (const std::string& name :
       {std::string(), std::string("."), std::string(".."), std::string(250, 'x'),
        std::string("../etc"), std::string("a\0b", 3), std::string("\xc3\xa9"), std::string("a b"),
        std::string("\x1b[2J")}) {
    const auto checked = check_stream_name(name);
    ASSERT_FALSE(checked);
    EXPECT_EQ(checked.error().code(), Errc::kInvalidArgument);
    for (const char character : checked.error().message()) {
      EXPECT_GE(character, ' ') << "a message a terminal could take for a command";
    }
  }
}

TEST_F(MetaStateTest, NodesJoinAndTheSameIncarnationGetsTheSameIdAgain) {
  init();
  const auto join = [this](std::uint64_t incarnation, std::optional<NodeId> replaces = {}) {
    const auto* added =
        std::get_if<NodeAdded>(&apply(encode_add_node(NodeIncarnation(incarnation), replaces)));
    return added == nullptr ? NodeId(0) : added->id;
  };
  EXPECT_EQ(join(20), NodeId(2));
  EXPECT_EQ(join(20), NodeId(2));
  EXPECT_EQ(join(30), NodeId(3));
  // The node replaces a lost one, whose ID is never reused.
  EXPECT_EQ(join(40, NodeId(3)), NodeId(4));
  ASSERT_TRUE(std::holds_alternative<MapChanged>(apply(encode_remove_node(NodeId(4)))));
  EXPECT_EQ(join(50), NodeId(5));

  apply(encode_set_address({.replica = {.node = NodeId(5), .incarnation = NodeIncarnation(50)},
                            .address = "host:1",
                            .start = 3,
                            .boot_id = 4}));
  MetaState restored;
  ASSERT_TRUE(restore_all(restored, pairs_of(state)));
  const auto table = restored.table();
  ASSERT_EQ(table->nodes().size(), 3U);
  EXPECT_EQ(table->nodes()[2],
            (net::NodeRoute{.replica = {.node = NodeId(5), .incarnation = NodeIncarnation(50)},
                            .address = "host:1",
                            .start = 3,
                            .boot_id = 4}));
  EXPECT_EQ(pairs_of(restored), pairs_of(state));
}

TEST_F(MetaStateTest, RotatedTokenStaysRetired) {
  init();
  EXPECT_EQ(refused(encode_set_token("")), Errc::kInvalidArgument);
  EXPECT_EQ(state.token_state("first"), TokenState::kNew);
  apply(encode_set_token("first"));
  apply(encode_set_token("second"));
  apply(encode_set_token("second"));
  EXPECT_EQ(refused(encode_set_token("first")), Errc::kInvalidArgument);
  MetaState restored;
  ASSERT_TRUE(restore_all(restored, pairs_of(state)));
  EXPECT_EQ(restored.token_state("first"), TokenState::kRetired);
  EXPECT_EQ(restored.token_state("second"), TokenState::kCurrent);
}

TEST_F(MetaStateTest, FeatureLevelRisesOnlyIfLastHelloOfEveryMemberSupportsIt) {
  init();
  apply(encode_add_node(NodeIncarnation(20), std::nullopt));
  const auto hear = [this](std::uint32_t node, std::uint64_t incarnation, FeatureLevel supported) {
    apply(encode_set_address(
        {.replica = {.node = NodeId(node), .incarnation = NodeIncarnation(incarnation)},
         .address = "host:1",
         .max_feature_level = supported}));
  };
  const auto raise = [this](FeatureLevel level) {
    apply(encode_raise_feature_level(level));
    return state.table()->feature_level();
  };
  hear(1, 2, kTestFeatureLevel);
  EXPECT_EQ(raise(kTestFeatureLevel), kFirstFeatureLevel) << "node 2 has sent no hello";
  hear(2, 20, kTestFeatureLevel);
  hear(1, 2, kMaxFeatureLevel);
  EXPECT_EQ(raise(kTestFeatureLevel), kFirstFeatureLevel) << "node 1 was rolled back";
  hear(1, 2, kTestFeatureLevel);
  EXPECT_EQ(raise(kTestFeatureLevel), kTestFeatureLevel);
  EXPECT_EQ(raise(kFirstFeatureLevel), kTestFeatureLevel) << "it never falls";
  MetaState restored;
  ASSERT_TRUE(restore_all(restored, pairs_of(state)));
  EXPECT_EQ(restored.table()->feature_level(), kTestFeatureLevel);
  EXPECT_EQ(restored.map().nodes(), state.map().nodes());
}

}  // namespace
}  // namespace lignum::server::meta_state_test
