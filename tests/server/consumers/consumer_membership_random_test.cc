// Random histories of one consumer group: members join, leave, time out and lose their connections,
// saves fail or take effect late, and new coordinators resume from the stored state.
// LIGNUM_STRESS=full runs many more seeds; LIGNUM_SEED runs one.
//
// Invariants:
//   - every request gets exactly one reply;
//   - a member learns only the assignment that is stored for it and its generation;
//   - only members of the newest generation commit, and only after it is assigned;
//   - a stable group loses a member if and only if its session has expired;
//   - nothing is due before deadline();
//   - when the faults end, the group becomes stable with exactly the live members.

#include <fmt/format.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <array>
#include <atomic>
#include <cstddef>
#include <cstdint>
#include <cstdlib>
#include <expected>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <tuple>
#include <utility>
#include <vector>

#include "net/proto/commands.pb.h"
#include "raft/base/random.h"
#include "raft/base/time.h"
#include "server/consumers/consumer_membership.h"

namespace lignum::server::consumer_membership_random_test {
namespace {

constexpr std::int32_t kSessionMs = 4000;
constexpr Duration kSession = kSessionMs * kMillisecond;

// How often the runs have met each case.
using Seen = std::map<std::string_view, std::uint64_t>;

class ConsumersHistory {
 public:
  ConsumersHistory(std::uint64_t seed, Seen& seen) : random_(seed), seen_(seen) {
    for (Consumer& each : consumers_) restart(each);
  }

  void run() {
    for (int i = 0; i < 150 && !::testing::Test::HasFailure(); ++i) disturb();
    calm_down();
    members_.resign();
    EXPECT_TRUE(open_.empty());
  }

 private:
  using Phase = ConsumerMembership::Phase;
  struct Consumer {
    enum class Next : std::uint8_t { kJoin, kSync, kHeartbeat, kWait, kNothing };
    Next next = Next::kJoin;
    MemberIdentity claim;
    // One letter for each.
    std::string protocols;
    std::vector<Generation::Peer> peers;
    std::shared_ptr<std::atomic<bool>> closed;
  };
  using Next = Consumer::Next;
  // The member's last contact was between `surely` and `at_most`.
  struct Heard {
    MonotonicTime surely;
    MonotonicTime at_most;
  };

  void disturb() {
    Consumer& consumer = consumers_.at(random_.below(consumers_.size()));
    const std::uint64_t dice = random_.below(100);
    if (dice < 50) {
      act(consumer);
    } else if (dice < 62) {
      end_save(random_.chance(3, 4));
    } else if (dice < 74) {
      const std::uint64_t most_us = random_.chance(1, 6) ? 6'000'000 : 400'000;
      pass(Duration(static_cast<std::int64_t>(random_.below(most_us))));
    } else if (dice < 88) {
      commit(random_.chance(1, 2) ? consumer.claim : claims_.at(random_.below(claims_.size())));
    } else if (dice < 98) {
      upset(consumer);
    } else {
      fail_over();
    }
    settle();
  }

  void upset(Consumer& consumer) {
    const std::uint64_t dice = random_.below(6);
    if (dice == 0) return restart(consumer);
    reconnect(consumer);
    if (dice == 1) consumer.next = Next::kNothing;
    if (dice == 2) consumer.protocols = random_.chance(1, 2) ? "ab" : "ba";
    if (dice == 3 && !consumer.peers.empty()) consumer.next = Next::kSync;
    if (dice != 4) return;
    MemberIdentity claim = consumer.claim;
    if (claim.instance && random_.chance(1, 2)) claim.member.clear();
    if (members_.leave(claim, now_)) ++seen_["left"];
    restart(consumer);
  }

  void reconnect(Consumer& consumer) {
    if (consumer.closed) *consumer.closed = true;
    consumer.closed = std::make_shared<std::atomic<bool>>(false);
    consumer.next = Next::kJoin;
  }

  void restart(Consumer& consumer) {
    constexpr std::array<std::string_view, 6> kLists = {"a", "ab", "ab", "ba", "ba", "b"};
    reconnect(consumer);
    consumer.claim = {};
    if (random_.chance(1, 3)) consumer.claim.instance = fmt::format("i{}", random_.below(2));
    consumer.protocols = kLists.at(random_.below(kLists.size()));
  }

  // Does what a client would do next.
  void act(Consumer& consumer) {
    heard_[consumer.claim.member].at_most = now_;
    if (consumer.next == Next::kJoin) return join(consumer);
    if (consumer.next == Next::kSync) return sync(consumer);
    if (consumer.next != Next::kHeartbeat) return;
    const CoordinatorResult<void> beat = members_.heartbeat(consumer.claim, now_);
    if (!beat) return deny(consumer, beat.error());
    heard_[consumer.claim.member].surely = now_;
    EXPECT_EQ(consumer.claim.generation, generation_);
  }

  void deny(Consumer& consumer, CoordinatorError why) {
    if (why == CoordinatorError::kFenced) ++seen_["fenced"];
    if (why == CoordinatorError::kNoCommonProtocol) ++seen_["no common protocol"];
    if (why == CoordinatorError::kUnknownMember) consumer.claim.member.clear();
    consumer.next = why == CoordinatorError::kFenced ? Next::kNothing : Next::kJoin;
  }

  // `check` sees every success. `take` sees it only if the connection is still open.
  template <class T>
  CoordinatorCallback<T> reply_to(Consumer& consumer, const auto& check, const auto& take) {
    consumer.next = Next::kWait;
    open_.insert(++serial_);
    return [=, this, &consumer, request = serial_, closed = consumer.closed,
            member = consumer.claim.member](CoordinatorResult<T> decision) {
      EXPECT_EQ(open_.erase(request), 1U);
      heard_[member].at_most = now_;
      if (decision) check(*decision);
      if (*closed) return;
      if (!decision) return deny(consumer, decision.error());
      take(*decision);
    };
  }

  void join(Consumer& consumer) {
    JoinParams wish{.member = {}, .protocol_type = "consumer", .closed = consumer.closed};
    wish.member.set_id(consumer.claim.member);
    if (consumer.claim.instance) wish.member.set_instance(*consumer.claim.instance);
    wish.member.set_session_ms(kSessionMs);
    wish.member.set_rebalance_ms(random_.chance(1, 2) ? 2000 : 6000);
    for (const char name : consumer.protocols) {
      schema::ConsumerProtocol& protocol = *wish.member.add_protocols();
      protocol.set_name(std::string(1, name));
      protocol.set_data(fmt::format("for {}", name));
    }
    const auto check = [this, asked = consumer](const Generation& reported) {
      check_join(asked, reported);
    };
    const auto take = [this, &consumer](const Generation& reported) {
      consumer.claim.member = reported.member;
      consumer.claim.generation = reported.number;
      consumer.peers = reported.peers;
      consumer.next = Next::kSync;
      claims_.push_back(consumer.claim);
    };
    CoordinatorCallback<Generation> tell = reply_to<Generation>(consumer, check, take);
    members_.join(std::move(wish), fmt::format("m{}", serial_), now_, std::move(tell));
  }

  void check_join(const Consumer& asked, const Generation& reported) {
    EXPECT_FALSE(asked.claim.member.empty() && *asked.closed) << "no client will use this id";
    EXPECT_TRUE(asked.claim.member.empty() || asked.claim.member == reported.member);
    EXPECT_TRUE(asked.protocols.contains(reported.protocol));
    EXPECT_EQ(reported.peers.empty(), reported.member != reported.leader);
    for (const Generation::Peer& peer : reported.peers)
      EXPECT_EQ(peer.data, "for " + reported.protocol);
    EXPECT_GE(reported.number, generation_);
    if (std::exchange(generation_, reported.number) != reported.number) {
      in_generation_.clear();
      leader_ = reported.leader;
      assigned_ = false;
    }
    EXPECT_EQ(reported.leader, leader_);
    in_generation_.insert(reported.member);
    heard_[reported.member] = {.surely = now_, .at_most = now_};
  }

  void sync(Consumer& consumer) {
    std::vector<Assignment> assignments;
    assignments.reserve(consumer.peers.size());
    for (const Generation::Peer& peer : consumer.peers) {
      assignments.push_back({.member = peer.id, .data = fmt::format("{} {}", peer.id, serial_)});
    }
    const auto check = [this, claim = consumer.claim](const std::string& reported) {
      ++seen_["assignment"];
      EXPECT_EQ(stored_.generation(), claim.generation);
      const auto kept =
          std::ranges::find(stored_.members(), claim.member, &schema::ConsumerMember::id);
      ASSERT_NE(kept, stored_.members().end());
      EXPECT_EQ(reported, kept->assignment());
      heard_[claim.member].surely = now_;
    };
    const auto take = [&consumer](const std::string& /*told*/) {
      consumer.next = Next::kHeartbeat;
    };
    members_.sync(consumer.claim, std::move(assignments), now_,
                  reply_to<std::string>(consumer, check, take));
  }

  void commit(const MemberIdentity& claim) {
    heard_[claim.member].at_most = now_;
    const Phase phase = members_.phase();
    const bool allowed = members_.check_commit(claim, now_).has_value();
    if (phase == Phase::kEmpty) {
      EXPECT_EQ(allowed, claim.generation < 0);
      return;
    }
    const bool current = claim.generation == generation_ && in_generation_.contains(claim.member);
    if (!current) ++seen_["old commit"];
    if (phase == Phase::kStable) {
      EXPECT_EQ(allowed, current);
    } else if (allowed) {
      // Members commit before they join again.
      EXPECT_TRUE(current && phase == Phase::kJoining);
    }
  }

  void store(const std::string& members) { EXPECT_TRUE(stored_.ParseFromString(members)); }

  void end_save(bool succeeds) {
    if (!saving_) return;
    // The log keeps the order.
    if (late_) store(*std::exchange(late_, std::nullopt));
    if (succeeds) store(*saving_);
    if (succeeds && stored_.generation() == generation_) assigned_ = true;
    if (!succeeds && random_.chance(1, 2)) late_ = saving_;
    if (!succeeds) ++seen_["failed save"];
    saving_.reset();
    members_.saved(
        succeeds ? CoordinatorResult<void>() : std::unexpected(CoordinatorError::kUnavailable),
        now_);
  }

  void fail_over() {
    members_.resign();
    EXPECT_TRUE(open_.empty());
    if (late_) store(*std::exchange(late_, std::nullopt));
    if (saving_ && random_.chance(1, 2)) store(*saving_);
    saving_.reset();
    members_ = ConsumerMembership(stored_, now_);
    generation_ = stored_.generation();
    leader_ = stored_.leader();
    assigned_ = true;
    in_generation_.clear();
    for (const schema::ConsumerMember& member : stored_.members()) {
      in_generation_.insert(member.id());
      heard_[member.id()] = {.surely = now_, .at_most = now_};
    }
    if (!in_generation_.empty()) ++seen_["failover with members"];
  }

  [[nodiscard]] std::set<std::string> ids() const {
    std::set<std::string> ids;
    const schema::ConsumerMembers record = members_.record();
    for (const schema::ConsumerMember& member : record.members()) ids.insert(member.id());
    return ids;
  }

  // What the owner does after each call.
  void settle() {
    if (auto unsaved = members_.take_unsaved(now_)) {
      EXPECT_FALSE(saving_);
      saving_ = std::move(unsaved);
    }
    const schema::ConsumerMembers record = members_.record();
    std::set<std::string> instances;
    std::size_t bytes = 0;
    for (const schema::ConsumerMember& member : record.members()) {
      EXPECT_TRUE(!member.has_instance() || instances.insert(member.instance()).second);
      bytes += ConsumerMembership::bytes_of(member);
    }
    EXPECT_EQ(members_.bytes(), bytes);
    EXPECT_EQ(members_.phase() == Phase::kEmpty, record.members().empty());
    if (members_.phase() == Phase::kStable) {
      EXPECT_TRUE(assigned_);
      EXPECT_EQ(record.SerializeAsString(), stored_.SerializeAsString());
    }
    if (!members_.is_over()) return;
    EXPECT_TRUE(stored_.members().empty());
    members_ = ConsumerMembership();
    generation_ = 0;
  }

  // Advances time, firing the timer at each deadline and just before it.
  void pass(Duration duration) {
    const MonotonicTime end = now_ + duration;
    for (int rings = 0; rings < 100; ++rings) {
      const MonotonicTime due =
          std::min(members_.deadline().value_or(end + Duration(1)), end + Duration(1));
      if (due > now_) {
        now_ = due - Duration(1);
        expect_nothing_due();
      }
      if (due > end) return;
      now_ = std::max(now_, due);
      ring();
    }
    ADD_FAILURE() << "the timer does not come to rest";
  }

  void expect_nothing_due() {
    const auto state = [this] {
      return std::tuple(members_.phase(), members_.bytes(), open_.size());
    };
    const auto before = state();
    members_.on_timer(now_);
    EXPECT_EQ(state(), before);
    EXPECT_FALSE(members_.take_unsaved(now_));
    if (members_.phase() != Phase::kStable) return;
    for (const std::string& id : in_generation_) EXPECT_LT(now_, heard_[id].at_most + kSession);
  }

  void ring() {
    const std::set<std::string> before =
        members_.phase() == Phase::kStable ? ids() : std::set<std::string>();
    members_.on_timer(now_);
    const std::set<std::string> after = ids();
    for (const std::string& id : before) {
      if (after.contains(id)) continue;
      EXPECT_GE(now_, heard_[id].surely + kSession);
      ++seen_["silent member"];
    }
    settle();
  }

  void calm_down() {
    for (Consumer& each : consumers_) {
      if (each.protocols.contains('a')) continue;
      reconnect(each);
      each.next = Next::kNothing;
    }
    // Allow time for a dead member to be included, to time out, and for the resulting rebalance.
    for (int round = 0; round < 40; ++round) {
      for (Consumer& each : consumers_) {
        if (each.next != Next::kNothing) act(each);
        settle();
        end_save(true);
        settle();
      }
      pass(kSecond / 2);
    }
    std::set<std::string> alive;
    for (const Consumer& each : consumers_) {
      if (each.next == Next::kNothing) continue;
      EXPECT_EQ(each.next, Next::kHeartbeat);
      EXPECT_EQ(each.claim.generation, stored_.generation());
      alive.insert(each.claim.member);
    }
    EXPECT_EQ(ids(), alive);
    EXPECT_EQ(members_.phase(), alive.empty() ? Phase::kEmpty : Phase::kStable);
  }

  Random random_;
  Seen& seen_;
  MonotonicTime now_{kSecond};
  std::uint64_t serial_ = 0;
  std::array<Consumer, 4> consumers_;
  // Every identity that a consumer has ever had.
  std::vector<MemberIdentity> claims_ = {MemberIdentity()};
  // Requests without a reply.
  std::set<std::uint64_t> open_;
  std::map<std::string, Heard> heard_;
  // The newest generation that this coordinator has announced or loaded.
  std::int32_t generation_ = 0;
  std::string leader_;
  std::set<std::string> in_generation_;
  bool assigned_ = false;
  schema::ConsumerMembers stored_;
  std::optional<std::string> saving_;
  // Reported as failed, but in the log.
  std::optional<std::string> late_;
  ConsumerMembership members_;
};

TEST(MembershipHistory, PreservesInvariantsAndStabilizes) {
  const char* const stress = std::getenv("LIGNUM_STRESS");
  const char* const only = std::getenv("LIGNUM_SEED");
  const std::uint64_t runs =
      stress != nullptr && std::string_view(stress) == "full" ? 100'000 : 500;
  const std::uint64_t first = only == nullptr ? 1 : std::stoull(only);
  Seen seen;
  for (std::uint64_t seed = first; seed <= (only == nullptr ? runs : first); ++seed) {
    ConsumersHistory(seed, seen).run();
    ASSERT_FALSE(HasFailure()) << "LIGNUM_SEED=" << seed;
  }
  if (only != nullptr) return;
  for (const auto& [what, times] : seen) fmt::print("{}: {}\n", what, times);
  EXPECT_EQ(seen.size(), 8U) << "the runs do not reach all cases";
}

}  // namespace
}  // namespace lignum::server::consumer_membership_random_test
