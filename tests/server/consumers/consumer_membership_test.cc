// Examples of rebalances. consumer_membership_random_test.cc mixes them with faults.

#include <gtest/gtest.h>

#include <atomic>
#include <cstddef>
#include <expected>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "net/proto/commands.pb.h"
#include "raft/base/time.h"
#include "server/consumers/consumer_membership.h"

namespace lignum::server::consumer_membership_test {
namespace {

JoinParams join_request_of(const std::string& id,
                           const std::vector<std::string>& protocols = {"range"}) {
  JoinParams wish{.member = {}, .protocol_type = "consumer"};
  wish.member.set_id(id);
  wish.member.set_session_ms(10'000);
  wish.member.set_rebalance_ms(30'000);
  for (const std::string& name : protocols) wish.member.add_protocols()->set_name(name);
  return wish;
}

class MembershipTest : public ::testing::Test {
 protected:
  void join(const std::string& name, JoinParams wish = join_request_of("")) {
    joined.erase(name);
    members.join(std::move(wish), name, now, [this, name](CoordinatorResult<Generation> reported) {
      joined[name] = std::move(reported);
    });
  }
  void sync(const std::string& name, std::vector<Assignment> assignments = {}) {
    members.sync(claim(name), std::move(assignments), now,
                 [this, name](CoordinatorResult<std::string> reported) {
                   synced[name] = std::move(reported);
                 });
  }
  MemberIdentity claim(const std::string& name) {
    return {.member = name, .generation = joined.at(name).value().number};
  }
  void pass(Duration duration) { members.on_timer(now += duration); }
  // The leader "a" and the member "b".
  void make_stable() {
    join("a");
    join("b");
    pass(ConsumerMembership::kFirstJoin);
    sync("a", {{.member = "a", .data = "0"}, {.member = "b", .data = "1"}});
    ASSERT_TRUE(stored.ParseFromString(members.take_unsaved(now).value()));
    members.saved({}, now);
  }

  MonotonicTime now = monotonic_time(1);
  std::map<std::string, CoordinatorResult<Generation>> joined;
  std::map<std::string, CoordinatorResult<std::string>> synced;
  schema::ConsumerMembers stored;
  ConsumerMembership members;
};

TEST_F(MembershipTest, MembersThatStartTogetherShareOneRebalance) {
  join("a", join_request_of("", {"range", "sticky"}));
  pass(ConsumerMembership::kFirstJoin - Duration(1));
  join("b", join_request_of("", {"other", "sticky", "range"}));
  join("c", join_request_of("", {"sticky", "range"}));
  EXPECT_TRUE(joined.empty());
  pass(Duration(1));
  EXPECT_EQ(joined.at("a").value().peers.size(), 3U);
  EXPECT_EQ(joined.at("c").value().number, 1);
  EXPECT_EQ(joined.at("c").value().protocol, "sticky");
}

TEST_F(MembershipTest, AssignmentsAreSentAfterBeingStored) {
  join("a");
  join("b");
  pass(ConsumerMembership::kFirstJoin);
  sync("b", {{.member = "b", .data = "only the leader assigns"}});
  EXPECT_FALSE(members.take_unsaved(now));
  sync("a", {{.member = "a", .data = "0"}, {.member = "b", .data = "1"}});
  EXPECT_TRUE(members.take_unsaved(now));
  EXPECT_TRUE(synced.empty());
  EXPECT_EQ(members.check_commit(claim("b"), now), std::unexpected(CoordinatorError::kRebalancing));
  members.saved({}, now);
  EXPECT_EQ(synced.at("a"), "0");
  EXPECT_EQ(synced.at("b"), "1");
}

TEST_F(MembershipTest, ANewCoordinatorContinuesWithoutARebalance) {
  make_stable();
  now += kHour;
  members = ConsumerMembership(stored, now);
  pass(10 * kSecond - Duration(1));
  EXPECT_TRUE(members.heartbeat(claim("a"), now));
  sync("b");
  EXPECT_EQ(synced.at("b"), "1");
}

TEST_F(MembershipTest, NewCoordinatorDoesNotFenceUnstoredReplacement) {
  JoinParams first = join_request_of("");
  first.member.set_instance("pod");
  join("old", first);
  pass(ConsumerMembership::kFirstJoin);
  sync("old");
  ASSERT_TRUE(stored.ParseFromString(members.take_unsaved(now).value()));
  members = ConsumerMembership(stored, now);
  const MemberIdentity replacement{.member = "new", .instance = "pod", .generation = 2};
  EXPECT_EQ(members.heartbeat(replacement, now), std::unexpected(CoordinatorError::kUnknownMember));
  EXPECT_TRUE(members.heartbeat(claim("old"), now));
  EXPECT_EQ(members.heartbeat(replacement, now), std::unexpected(CoordinatorError::kFenced));
}

TEST_F(MembershipTest, ASilentMemberIsRemovedAndCannotCommit) {
  make_stable();
  const MemberIdentity old = claim("a");
  pass(10 * kSecond - Duration(1));
  EXPECT_TRUE(members.heartbeat(old, now));
  pass(Duration(1));
  EXPECT_EQ(members.heartbeat(old, now), std::unexpected(CoordinatorError::kRebalancing));
  EXPECT_EQ(members.check_commit(claim("b"), now),
            std::unexpected(CoordinatorError::kUnknownMember));
  EXPECT_TRUE(members.check_commit(old, now));
  join("a", join_request_of("a"));
  EXPECT_EQ(joined.at("a").value().peers.size(), 1U);
  EXPECT_EQ(members.check_commit(old, now), std::unexpected(CoordinatorError::kOtherGeneration));
}

TEST_F(MembershipTest, HeartbeatsCannotDelayRebalanceForever) {
  make_stable();
  join("a", join_request_of("a"));
  for (int second = 0; second < 30; ++second) {
    EXPECT_EQ(members.heartbeat(claim("b"), now), std::unexpected(CoordinatorError::kRebalancing));
    pass(kSecond);
  }
  EXPECT_EQ(joined.at("a").value().peers.size(), 1U);
  // Nor does a leader that never assigns.
  for (int second = 0; second < 30; ++second) {
    EXPECT_TRUE(members.heartbeat(claim("a"), now));
    pass(kSecond);
  }
  EXPECT_EQ(members.phase(), ConsumerMembership::Phase::kEmpty);
}

TEST_F(MembershipTest, StaticMemberFencesPreviousInstance) {
  JoinParams wish = join_request_of("");
  wish.member.set_instance("web1");
  join("old", wish);
  pass(ConsumerMembership::kFirstJoin);
  join("new", wish);
  EXPECT_EQ(joined.at("new").value().peers.size(), 1U);
  EXPECT_EQ(members.heartbeat({.member = "old", .instance = "web1", .generation = 2}, now),
            std::unexpected(CoordinatorError::kFenced));
}

TEST_F(MembershipTest, ANewMemberWithAClosedConnectionGetsNoShards) {
  JoinParams wish = join_request_of("");
  wish.closed = std::make_shared<std::atomic<bool>>(true);
  join("a", wish);
  join("b");
  pass(ConsumerMembership::kFirstJoin);
  EXPECT_FALSE(joined.at("a"));
  EXPECT_EQ(joined.at("b").value().peers.size(), 1U);
}

TEST_F(MembershipTest, RejectedJoinDoesNotTriggerRebalance) {
  make_stable();
  const auto denial = [this](JoinParams wish) {
    join("x", std::move(wish));
    return joined.at("x") ? std::nullopt : std::optional(joined.at("x").error());
  };
  EXPECT_EQ(denial(join_request_of("", {"other"})), CoordinatorError::kNoCommonProtocol);
  EXPECT_EQ(denial(join_request_of("", {})), CoordinatorError::kNoCommonProtocol);
  EXPECT_EQ(denial(join_request_of("invented")), CoordinatorError::kUnknownMember);
  JoinParams wish = join_request_of("");
  wish.protocol_type = "connect";
  EXPECT_EQ(denial(wish), CoordinatorError::kNoCommonProtocol);
  wish = join_request_of("");
  wish.member.set_session_ms(ConsumerMembership::kSessionMinMs - 1);
  EXPECT_EQ(denial(wish), CoordinatorError::kBadTimeout);
  wish = join_request_of("");
  wish.member.mutable_protocols(0)->set_data(std::string(ConsumerMembership::kBytesMax, 'x'));
  EXPECT_EQ(denial(wish), CoordinatorError::kFull);
  EXPECT_EQ(members.phase(), ConsumerMembership::Phase::kStable);
}

TEST_F(MembershipTest, RejectsOverlongProtocolType) {
  JoinParams wish = join_request_of("");
  wish.protocol_type = std::string(30'000, 'x');
  join("a", wish);
  EXPECT_TRUE(members.is_over());
}

TEST_F(MembershipTest, TheNumberOfMembersIsLimited) {
  for (std::size_t i = 0; i < ConsumerMembership::kMembersMax; ++i) join(std::to_string(i));
  EXPECT_TRUE(joined.empty());
  join("x");
  EXPECT_EQ(joined.at("x").error(), CoordinatorError::kFull);
}

}  // namespace
}  // namespace lignum::server::consumer_membership_test
