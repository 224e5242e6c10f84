// Examples of incremental rebalances. incremental_membership_random_test.cc mixes them with faults.

#include "server/consumers/incremental_membership.h"

#include <gtest/gtest.h>

#include <cstddef>
#include <cstdint>
#include <expected>
#include <map>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "net/proto/commands.pb.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/consumers/assignors.h"
#include "server/consumers/consumer_membership.h"
#include "tests/server/consumers/fake_streams.h"

namespace lignum::server::incremental_membership_test {
namespace {

SortedShards shards_of_first(const std::vector<std::uint32_t>& numbers) {
  SortedShards shards;
  for (const std::uint32_t each : numbers) {
    shards.push_back({.stream = StreamId(1), .shard = ShardNumber(each)});
  }
  return shards;
}

// Stream 1 has four shards. Members subscribe to all streams.
class Incremental : public ::testing::Test {
 protected:
  using Outcome = std::optional<CoordinatorResult<HeartbeatReply>>;
  static constexpr Duration kTimeout = IncrementalMembership::kSessionTimeout;

  Incremental() { streams.set(1, 4); }

  // Sends a heartbeat without storing its result.
  void send(HeartbeatParams params) {
    if (!params.matcher.table) params.matcher = streams.matcher();
    outcomes[params.member].reset();
    members.heartbeat(
        params, [this](std::size_t /*added*/) { return has_memory; }, now,
        [this, id = params.member](CoordinatorResult<HeartbeatReply> outcome) {
          if (outcome) epochs[id] = outcome->epoch;
          if (outcome && outcome->shards) told[id] = *outcome->shards;
          outcomes[id] = std::move(outcome);
        });
  }
  void store() {
    while (const auto unsaved = members.take_unsaved(now)) {
      ASSERT_TRUE(stored.ParseFromString(*unsaved));
      members.saved({}, now);
    }
  }
  CoordinatorResult<HeartbeatReply> call(const HeartbeatParams& params) {
    send(params);
    store();
    return outcomes.at(params.member).value();
  }
  static HeartbeatParams joining(const std::string& id, std::optional<std::string> instance = {}) {
    return {.member = id, .instance = std::move(instance), .rebalance_ms = 60'000, .pattern = "."};
  }
  // These return the shards that the member may consume afterwards.
  SortedShards join(const std::string& id, std::optional<std::string> instance = {}) {
    return call(joining(id, std::move(instance))).value().shards.value();
  }
  SortedShards beat(const std::string& id) {
    EXPECT_TRUE(call({.member = id, .epoch = epochs.at(id)}));
    return told[id];
  }
  SortedShards confirm(const std::string& id) {
    EXPECT_TRUE(call({.member = id, .epoch = epochs.at(id), .owned = told[id]}));
    return told[id];
  }
  // Afterwards "a" has the shards 0 and 1, and "b" has 2 and 3.
  void share(const std::optional<std::string>& instance_of_b = {}) {
    join("a"), join("b", instance_of_b), beat("a"), confirm("a");
    ASSERT_EQ(beat("b"), shards_of_first({2, 3}));
  }
  void pass(Duration duration) {
    now += duration;
    members.on_timer(now);
    store();
  }
  CoordinatorResult<void> commit(const std::string& id, std::int32_t epoch, std::uint32_t shard) {
    return members.check_commit({.member = id, .generation = epoch}, shards_of_first({shard}));
  }

  FakeStreams streams;
  MonotonicTime now = monotonic_time(1);
  bool has_memory = true;
  schema::ConsumerMembers stored;
  IncrementalMembership members{stored, kTimeout, now};
  std::map<std::string, Outcome> outcomes;
  std::map<std::string, std::int32_t> epochs;
  std::map<std::string, SortedShards> told;
};

TEST_F(Incremental, MemberLearnsItsShardsOnlyAfterTheyAreStored) {
  send(joining("a"));
  EXPECT_FALSE(outcomes["a"]);
  ASSERT_TRUE(members.take_unsaved(now));
  send(joining("b"));
  members.saved({}, now);
  EXPECT_EQ(told["a"], shards_of_first({0, 1, 2, 3}));
  EXPECT_FALSE(outcomes["b"]);
}

TEST_F(Incremental, ShardMovesOnlyAfterItsOwnerHasGivenItUp) {
  const SortedShards all = join("a");
  EXPECT_TRUE(join("b").empty());
  EXPECT_EQ(beat("a"), shards_of_first({0, 1}));
  EXPECT_TRUE(call({.member = "a", .epoch = epochs["a"], .owned = all}));
  beat("a");
  EXPECT_TRUE(beat("b").empty());
  EXPECT_EQ(outcomes["b"].value()->interval, IncrementalMembership::kReconcilingInterval);
  EXPECT_EQ(members.phase(), ConsumerMembership::Phase::kReconciling);
  confirm("a");
  EXPECT_EQ(beat("b"), shards_of_first({2, 3}));
  EXPECT_EQ(members.phase(), ConsumerMembership::Phase::kStable);
}

TEST_F(Incremental, StableHeartbeatStoresNothing) {
  share();
  send({.member = "a", .epoch = epochs["a"]});
  EXPECT_EQ(outcomes["a"].value()->shards, std::nullopt);
  EXPECT_EQ(members.take_unsaved(now), std::nullopt);
}

TEST_F(Incremental, PreviousEpochGetsTheSameReplyAndReleasesNothing) {
  join("a"), join("b");
  const std::int32_t first = epochs["a"];
  beat("a");
  const std::int32_t second = epochs["a"];
  const auto again = call({.member = "a", .epoch = first, .owned = SortedShards()});
  EXPECT_EQ(again->epoch, second);
  EXPECT_EQ(again->shards, shards_of_first({0, 1}));
  EXPECT_EQ(call(joining("a"))->epoch, second);
  EXPECT_TRUE(beat("b").empty());
  confirm("a");
  EXPECT_EQ(call({.member = "a", .epoch = first}).error(), CoordinatorError::kFencedEpoch);
  EXPECT_EQ(call({.member = "c", .epoch = first}).error(), CoordinatorError::kUnknownMember);
}

TEST_F(Incremental, SilentMemberLosesItsShardsAfterTheSessionTimeout) {
  share();
  pass(kTimeout - kSecond);
  EXPECT_EQ(beat("a"), shards_of_first({0, 1}));
  EXPECT_EQ(members.deadline(), now + kSecond);
  pass(kSecond);
  EXPECT_EQ(beat("a"), shards_of_first({0, 1, 2, 3}));
  EXPECT_EQ(commit("b", epochs["b"], 2).error(), CoordinatorError::kUnknownMember);
}

TEST_F(Incremental, MemberThatKeepsARevokedShardIsRemovedAfterTheRebalanceTimeout) {
  join("a"), join("b"), beat("a");
  pass(30 * kSecond), beat("a"), beat("b");
  pass(29 * kSecond), beat("a");
  EXPECT_TRUE(beat("b").empty());
  pass(kSecond);
  EXPECT_EQ(beat("b").size(), 4U);
}

TEST_F(Incremental, OldEpochCommitsOnlyShardsThatWereOwnedSince) {
  join("a");
  const std::int32_t first = epochs["a"];
  join("b"), beat("a");
  const std::int32_t revoking = epochs["a"];
  EXPECT_TRUE(commit("a", first, 3));
  confirm("a"), beat("b");
  EXPECT_TRUE(commit("a", first, 0));
  EXPECT_EQ(commit("a", revoking, 3).error(), CoordinatorError::kStaleEpoch);
  EXPECT_EQ(commit("a", epochs["a"] + 1, 0).error(), CoordinatorError::kStaleEpoch);
  EXPECT_EQ(commit("", -1, 0).error(), CoordinatorError::kUnknownMember);
  EXPECT_TRUE(call({.member = "b", .epoch = HeartbeatParams::kLeave}));
  EXPECT_EQ(beat("a").size(), 4U);
  EXPECT_EQ(commit("a", revoking, 3).error(), CoordinatorError::kStaleEpoch);
}

TEST_F(Incremental, StaticMemberReturnsWithoutARebalance) {
  share("static");
  const std::int32_t epoch = epochs["a"];
  EXPECT_EQ(call(joining("c", "static")).error(), CoordinatorError::kUnreleasedInstance);
  EXPECT_TRUE(call({.member = "b", .epoch = HeartbeatParams::kLeaveTemporarily}));
  EXPECT_EQ(beat("a"), shards_of_first({0, 1}));
  members = IncrementalMembership(stored, kTimeout, now);
  EXPECT_EQ(join("c", "static"), shards_of_first({2, 3}));
  beat("a");
  EXPECT_EQ(epochs["a"], epoch);
  EXPECT_EQ(call({.member = "b", .epoch = 1, .instance = "static"}).error(),
            CoordinatorError::kFenced);
  EXPECT_TRUE(members.leave({.instance = "static"}, now));
  EXPECT_EQ(beat("a").size(), 4U);
}

TEST_F(Incremental, NewStreamsAndShardsAreSharedAndDeletedOnesDropped) {
  share();
  streams.set(2, 2);
  EXPECT_EQ(beat("a").size(), 3U);
  EXPECT_EQ(beat("b").size(), 3U);
  streams.set(2, 4);
  EXPECT_EQ(beat("b").size(), 4U);
  streams.set(2, 0);
  EXPECT_EQ(beat("a"), shards_of_first({0, 1}));
  EXPECT_EQ(beat("b"), shards_of_first({2, 3}));
  EXPECT_EQ(members.phase(), ConsumerMembership::Phase::kStable);
}

TEST_F(Incremental, NewCoordinatorWithAnOlderTableMovesNothing) {
  const SubscriptionMatcher older = streams.matcher();
  streams.set(1, 6);
  streams.set(2, 2);
  join("a");
  const std::size_t bytes = members.bytes();
  members = IncrementalMembership(stored, kTimeout, now);
  EXPECT_EQ(members.bytes(), bytes);
  send({.member = "a", .epoch = epochs["a"], .owned = told["a"], .matcher = older});
  EXPECT_EQ(outcomes["a"].value()->shards->size(), 8U);
  EXPECT_EQ(members.take_unsaved(now), std::nullopt);
}

TEST_F(Incremental, MostMembersChooseTheAssignor) {
  HeartbeatParams range = joining("b");
  range.assignor = "range";
  join("a");
  EXPECT_EQ(stored.protocol(), "uniform");
  EXPECT_TRUE(call(range));
  EXPECT_EQ(stored.protocol(), "range");
}

TEST_F(Incremental, MemoryLimitRefusesNewMembersButKeepsTheOthers) {
  share();
  has_memory = false;
  EXPECT_EQ(call(joining("c")).error(), CoordinatorError::kFull);
  streams.set(2, 2);
  EXPECT_EQ(beat("a").size(), 2U);
  EXPECT_TRUE(outcomes["a"].value()->incomplete);
  has_memory = true;
  EXPECT_EQ(beat("a").size(), 3U);
  streams.set(3, IncrementalMembership::kBytesMax / IncrementalMembership::kShardBytes);
  EXPECT_EQ(beat("a").size(), 3U);
  EXPECT_EQ(call(joining("c")).error(), CoordinatorError::kFull);
}

TEST_F(Incremental, MemberThatCannotBeStoredIsRemoved) {
  share();
  send(joining("c"));
  ASSERT_TRUE(members.take_unsaved(now));
  members.saved(std::unexpected(CoordinatorError::kFull), now);
  EXPECT_EQ(outcomes["c"].value().error(), CoordinatorError::kFull);
  EXPECT_EQ(beat("a"), shards_of_first({0, 1}));
  EXPECT_EQ(beat("b"), shards_of_first({2, 3}));
}

TEST_F(Incremental, IsOverOnceTheLastLeaveIsStored) {
  join("a");
  send({.member = "a", .epoch = HeartbeatParams::kLeave});
  EXPECT_TRUE(commit("", -1, 0));
  EXPECT_FALSE(members.is_over());
  store();
  EXPECT_TRUE(members.is_over());
  EXPECT_EQ(members.bytes(), 0U);
}

}  // namespace
}  // namespace lignum::server::incremental_membership_test
